"""Under test: anel.cli.admin.lookup tells the way that requests take."""

from pathlib import Path
from typing import Any

import pytest

from anel.cli.admin.lookup import Place, lookup
from anel.cli.contact import Contact
from anel.supervisors.data_folder import FORMAT, DataFolder
from anel.supervisors.failures import NothingRuns
from tests.kit.contact import FixedContact

PLACE = Place(("cart",), "redis.data")


def contact_of(hops: list[dict[str, Any]]) -> FixedContact:
    nodes = [{"id": "a" * 32, "name": "a" * 8}, {"id": "b" * 32, "node": 5}]
    known = {"table": "redis.data", "key": "cart", "token": "5", "replicas": []}
    found = known | {"hops": hops, "route": None}
    return FixedContact({"/status": {"nodes": nodes}, "/lookup": found})


@pytest.mark.parametrize(
    ("hops", "told"),
    [
        ([], ["no lookup needed"]),
        ([("a", 300)], ["aaaaaaaa", "1 hop ", "300 us"]),
        ([("a", 300), ("b", 20)], ["aaaaaaaa", "node 5", "2 hops", "320 us"]),
    ],
)
def test_the_hops_of_a_request_by_chord_are_shown(
    hops: list[tuple[str, int]], told: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    contact = contact_of([{"node": node * 32, "microseconds": us} for node, us in hops])
    lookup(contact, DataFolder("nowhere"), PLACE, trace=True, as_json=False)
    text = capsys.readouterr().out
    assert all(words in text for words in told)


def test_a_key_drives_no_terminal(capsys: pytest.CaptureFixture[str]) -> None:
    contact = contact_of([])
    contact.answers["/lookup"] |= {"key": "a\n\x1b[2J", "hops": None}
    lookup(contact, DataFolder("nowhere"), PLACE, trace=False, as_json=False)
    assert capsys.readouterr().out.startswith("  key    a\\n\\x1b[2J\n")


def test_a_look_up_begins_at_the_node_of_that_number_though_others_have_left(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder = DataFolder(str(tmp_path))
    nodes = [
        {"node": number, "node_id": f"{number}", "http": f"h:{number}"} for number in (0, 3)
    ]
    folder.write({"format": FORMAT, "cluster_name": "c", "nodes": nodes})
    asked = []
    monkeypatch.setattr(
        Contact,
        "get",
        lambda self, *_, **__: asked.append(self.addresses) or contact_of([]).get("/lookup"),
    )
    lookup(contact_of([]), folder, PLACE._replace(start=3), trace=True, as_json=True)
    assert asked == [["h:3"]]
    with pytest.raises(NothingRuns, match="no node 1"):
        lookup(contact_of([]), folder, PLACE._replace(start=1), trace=True, as_json=True)


@pytest.mark.parametrize(
    ("key", "ring", "is_hinted"),
    [
        ("26", {"bits": 5}, True),
        ("32", {"bits": 5}, False),
        ("²", {"bits": 5}, False),
        ("cart", {"bits": 5}, False),
        ("26", {}, False),
    ],
)
def test_a_number_on_a_text_books_ring_hints_at_its_point(
    key: str,
    ring: dict[str, Any],
    is_hinted: bool,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
) -> None:
    folder = DataFolder(str(tmp_path))
    folder.write({"format": FORMAT, "nodes": [], **ring})
    lookup(contact_of([]), folder, Place((key,), ""), trace=True, as_json=False)
    hint = f"anel lookup --id 26 --trace --data {tmp_path}"
    assert (hint in capsys.readouterr().out) is is_hinted


@pytest.mark.parametrize(("ring", "is_told"), [({"bits": 5}, True), ({}, False)])
def test_a_text_books_ring_tells_at_which_point_a_key_lies(
    ring: dict[str, Any],
    is_told: bool,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
) -> None:
    folder = DataFolder(str(tmp_path))
    folder.write({"format": FORMAT, "nodes": [], **ring})
    lookup(contact_of([]), folder, PLACE, trace=False, as_json=False)
    # Token 5 lies just past the middle of all tokens.
    assert ("point  16 of 0 to 31" in capsys.readouterr().out) is is_told
