"""A forwarded program whose message comes twice is run once."""

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.limits import PAXOS_REPEAT_MS
from anel.paxos import forward as repeats
from anel.paxos.messages import Run, pack_run
from anel.programs.program import Language
from tests.unit.coordinator.cluster import SERIAL_TABLE, Cluster, node_id
from tests.unit.paxos.toy import SUFFIX, cluster, prefix, run


def forwarded(made: Cluster, request: int) -> None:
    """Deliver the message that asks the proposer of a partition to count."""
    serial = ConsistencyLevel.SERIAL
    whole = prefix(made)
    asked = Run(
        request, 1, whole[:16], serial, serial, Language.RESP, True, whole, (SUFFIX,), b"incr"
    )
    proposer, other, _ = made.replicas(b"cart", 3)
    made.nodes[proposer].proposers.on_run(node_id(other), pack_run(asked))
    made.run()


def count(made: Cluster) -> bytes:
    """Read what was counted."""
    answers = run(made, 0, b"get")
    made.run()
    assert isinstance(answers[0], bytes)
    return answers[0]


def test_a_message_that_comes_twice_counts_once() -> None:
    made = cluster()
    forwarded(made, 7)
    forwarded(made, 7)
    forwarded(made, 8)
    assert count(made) == b"2"


def test_a_message_that_was_refused_is_not_run_when_it_comes_again() -> None:
    made = cluster()
    for node in made.nodes:
        node.ring.move_to(2)
    forwarded(made, 7)  # Of another epoch: who asked tries again, with another id.
    for node in made.nodes:
        node.ring.move_to(1)
    forwarded(made, 7)
    assert count(made) == b"0"


def test_what_came_long_ago_is_forgotten() -> None:
    made = cluster()
    came = repeats.DuplicateFilter(made.nodes[0].env)
    assert came.is_first(node_id(1), 7)
    assert not came.is_first(node_id(1), 7)
    assert came.is_first(node_id(2), 7)
    made.advance(PAXOS_REPEAT_MS + 1)
    assert came.is_first(node_id(1), 7)


def test_too_many_of_late_are_not_run_and_none_is_forgotten(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(repeats, "PAXOS_REPEATS_MAX", 1)
    made = cluster()
    for request in (7, 8, 7):
        forwarded(made, request)
    assert count(made) == b"1"


def test_a_proposer_that_does_not_know_the_table_yet_is_passed_over() -> None:
    made = cluster()
    proposer, other, _ = made.replicas(b"cart", 3)
    known = made.nodes[proposer].schema.tables.pop(SERIAL_TABLE.id)
    answers = run(made, other, b"incr")
    made.advance(500)
    assert answers == [b"1"]
    made.nodes[proposer].schema.tables[SERIAL_TABLE.id] = known
