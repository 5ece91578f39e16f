"""Under test: every name in `interface.txt` is still there, or the changelog has its removal."""

from pathlib import Path

import pytest

from tests.formats.make_interface import broken, interface
from tests.formats.make_json_fields import UNPLAYED, commands, missing, paths_in
from tests.formats.removed_names import REMOVED, REMOVED_PARAMETERS, still_promised

HERE = Path(__file__).parent


@pytest.fixture(scope="module")
def present() -> list[str]:
    return interface()


def test_every_recorded_name_is_still_there(present: list[str]) -> None:
    recorded = (HERE / "interface.txt").read_text().splitlines()
    assert broken(still_promised(recorded), present) == []


def test_no_name_is_excused_that_is_still_there(present: list[str]) -> None:
    assert still_promised(present) == present


def test_the_changelog_names_every_removal() -> None:
    changelog = (HERE.parents[1] / "CHANGELOG.md").read_text("utf-8")
    assert [words for words in (*REMOVED, *REMOVED_PARAMETERS) if words not in changelog] == []


@pytest.mark.parametrize(
    "name",
    [
        "command anel status --json",
        "setting listen.resp",
        "http GET /healthz",
        "metric anel_ready gauge",
        "error X2 Unavailable",
        "python LocalNode.state",
        "fixture anel_ring",
    ],
)
def test_a_missing_name_is_noticed(name: str, present: list[str]) -> None:
    assert broken(present, [line for line in present if line != name]) == [name]


@pytest.mark.parametrize(
    ("old", "new", "works"),
    [
        ("f(a, b=...)", "f(a, b=..., c=..., *, d=...)", True),
        ("f(a, *, b=...)", "f(a, b=...)", True),
        ("f(a, b=...)", "f(a, *, b=...)", False),
        ("f(a, b=...)", "f(b, a=...)", False),
        ("f(a, b=...)", "f(a, b)", False),
        ("f(a)", "f(a, *, b)", False),
        ("f(a)", "f(key)", False),
        ("f(*a)", "f(*a, b=...)", True),
        ("f(a, *b)", "f(a, *b)", True),
        ("f(**a)", "f()", False),
        ("f", "f()", False),
    ],
)
def test_a_call_that_would_fail_is_noticed(old: str, new: str, works: bool) -> None:
    assert (broken([old], [new]) == []) is works


def test_the_json_of_every_command_is_recorded_or_has_a_reason_not_to_be(present):
    with_json = {
        line.removeprefix("command anel ").removesuffix(" --json")
        for line in present
        if line.endswith(" --json")
    }
    assert with_json == {name.partition(" --")[0] for name, _ in commands()} | UNPLAYED.keys()


@pytest.mark.parametrize(
    ("answer", "gone"),
    [
        ({"nodes": [{"id": 1, "new": 2}]}, []),
        ({"nodes": []}, []),
        ({"nodes": [{"name": 1}]}, [".nodes[].id"]),
        ({"nodes": {"id": 1}}, [".nodes[].id"]),
        ({"node": []}, [".nodes", ".nodes[].id"]),
    ],
)
def test_a_missing_json_field_is_noticed(answer, gone):
    assert missing([".nodes", ".nodes[].id"], list(paths_in(answer))) == gone
