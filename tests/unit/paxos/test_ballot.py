"""Ballots order by time, then by node, as bytes."""

from anel.env import NodeId
from anel.paxos.ballot import (
    NO_BALLOT,
    SIZE,
    STEP_US,
    ballot_at,
    node_of,
    time_of,
)

ONE, TWO = NodeId(b"1" * 16), NodeId(b"2" * 16)


def test_a_ballot_is_later_than_the_time_it_was_made_of() -> None:
    ballot = ballot_at(1_000, ONE)
    assert len(ballot) == SIZE
    assert time_of(ballot) == 1_024
    assert time_of(ballot_at(1_024, ONE)) == 1_024 + STEP_US
    assert node_of(ballot) == ONE


def test_ballots_compare_as_bytes_by_time_and_then_by_node() -> None:
    assert NO_BALLOT < ballot_at(-5, ONE) < ballot_at(70, ONE) < ballot_at(70, TWO)
    assert ballot_at(70, TWO) < ballot_at(140, ONE)
