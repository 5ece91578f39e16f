"""Under test: docs/reference/python.md: its examples run, its table and defaults are so."""

import re
from pathlib import Path

import pytest

from anel.client import arguments, asynchronous
from anel.client.contacts import PORT_DEFAULT
from anel.client.synchronous import Client
from anel.errors import OutcomeUnknown
from anel.testing import cluster
from tests.unit.client.served import hangs_up, listening, ring_of

PAGE = Path(__file__).resolve().parents[2] / "docs/reference/python.md"
EXAMPLES = re.findall(r"```python\n(.*?)```", PAGE.read_text(), re.DOTALL)
CONTACTS = ("127.0.0.1:6379", "127.0.0.1:6380")
ROW = re.compile(r"^\| `(\w+)\((.+)\)` \| (.+) \| (.+) \|$", re.MULTILINE)


def run(example: str, contacts: list[str]) -> None:
    """Run an example at other addresses than those that it names."""
    for named, contact in zip(CONTACTS, contacts, strict=True):
        assert named in example
        example = example.replace(named, contact)
    exec(compile(example, str(PAGE), "exec"), {"__name__": "example"})


@pytest.mark.parametrize("example", EXAMPLES)
def test_an_example_runs(example: str) -> None:
    if ".bucket(" in example:  # Buckets need the HTTP door as well.
        with cluster(2, store="memory") as ring:
            run(example, ["{}:{}".format(*node.address()) for node in ring.nodes])
        return
    with ring_of(2) as (_, contacts):
        run(example, contacts)


def test_a_put_of_a_unique_value_can_be_repeated() -> None:
    with ring_of(1) as (_, contacts), listening(hangs_up) as dying:
        with Client(dying, *contacts) as ring, pytest.raises(OutcomeUnknown):
            ring.put("job:7", b"mine")
        with Client(*contacts) as ring:
            assert ring.put("job:7", b"mine") is None
            assert ring.put("job:7", b"mine") == b"mine"


@pytest.mark.parametrize("held", [None, b"w"])
def test_the_table_tells_what_is_returned_and_what_is_there_then(held: bytes | None) -> None:
    rows = ROW.findall(PAGE.read_text())
    assert [name for name, *_ in rows] == ["set", "put", "update", "get", "delete"]
    with ring_of(1) as (_, contacts), Client(*contacts) as ring:
        for name, words, *cells in rows:
            ring.delete("k")
            if held is not None:
                ring.put("k", held)
            told = cells[held is not None]
            returned = getattr(ring, name)(*words.split(", "))
            assert returned == (b"w" if "returns w" in told else None), (name, told)
            then = b"v" if "stores v" in told else None if "removes w" in told else held
            assert ring.get("k") == then, (name, told)


def test_the_defaults_are_those_of_the_code() -> None:
    page = PAGE.read_text()
    assert f"`timeout_ms` ({arguments.TIMEOUT_MS_DEFAULT:,} unless set)" in page
    assert f"without any contact `127.0.0.1:{PORT_DEFAULT}`" in page
    assert f"at most {asynchronous.CALLS_MAX} calls" in page
