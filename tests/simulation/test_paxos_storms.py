"""Storms of Paxos rounds: what the nodes are told could have come from one copy of the ring's log.

`ANEL_STORM_SEEDS=100-199 pytest tests/simulation/test_paxos_storms.py` plays other seeds.
"""

import logging
from collections import Counter
from collections.abc import Iterator

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.data.log_entry import EntryKind, LogEntry, decode_entry, encode_entry
from anel.data.schema.schema_state import Stamp
from anel.errors import ChangeUnknown, OutcomeUnknown, Overloaded
from anel.metadata.log_program import Head, LogOutcome, LogResult
from tests.simulation.acceptor_storm import (
    MARK,
    STORMS,
    AcceptorStorm,
    Call,
    denied_entries,
    miscounted_proposals,
    stale_answers,
    with_everything,
    with_new_voters,
)
from tests.simulation.seeds import seeds

ENTRY = encode_entry(LogEntry(MARK, Stamp(1, bytes(16)), "mark", b"1"))


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


@pytest.mark.parametrize("seed", seeds(3))
@pytest.mark.parametrize("name", STORMS)
def test_a_storm_leaves_one_log(name: str, seed: int) -> None:
    assert STORMS[name](seed) == []


def test_storms_meet_what_they_are_for() -> None:
    """Without contention, takeover and lost answers a good verdict would say nothing."""
    met: Counter[str] = Counter()
    for seed in range(2):
        storm = AcceptorStorm(seed, with_everything)
        storm.play()
        met += storm.counts()
    for name in ("retries", "finished_others", "found_again", "unknown", "forwarded"):
        assert met[name] > 4, (name, met)
    for name in ("fast_accepts", "reads_through_proposer", "applied", "not_applied"):
        assert met[name] > 50, (name, met)


def test_the_voters_change_in_the_storm_that_is_for_that() -> None:
    for seed in range(5):  # In some, the faults let no join end.
        storm = AcceptorStorm(seed, with_new_voters)
        assert storm.play() == []
        kinds = [decode_entry(entry).kind for entry in storm.entries.values()]
        if EntryKind.CONFIGURATION in kinds:
            break
    assert MARK in kinds[kinds.index(EntryKind.CONFIGURATION) :]


def test_a_seed_replays_exactly() -> None:
    storms = [AcceptorStorm(seed, STORMS["with_losses"]) for seed in (3, 3, 4)]
    for storm in storms:
        storm.play()
    one, again, other = (storm.world.digest for storm in storms)
    assert one == again != other


def shown(
    last: int, verdict: LogOutcome = LogOutcome.DONE, *, is_sealed: bool = False
) -> LogResult:
    return LogResult(verdict, Head(last, b"", 0, is_sealed=is_sealed))


def test_the_judge_sees_an_answer_that_lacks_what_was_shown_before_it() -> None:
    first = Call(b"", 1, 3, shown(2))
    assert stale_answers([first, Call(b"", 4, 5, shown(1))])
    assert not stale_answers([first, Call(b"", 2, 5, shown(1))])
    assert not stale_answers([first, Call(b"", 4, 5, shown(1, is_sealed=True))])


def test_the_judge_sees_an_entry_that_was_denied() -> None:
    denials = [
        Call(ENTRY, 1, 2, shown(1, LogOutcome.BEHIND)),
        Call(ENTRY, 3, 4, Overloaded("")),
    ]
    unknown = OutcomeUnknown(ConsistencyLevel.SERIAL, 2, 0)
    assert denied_entries(denials, {1: ENTRY})
    assert not denied_entries([*denials, Call(ENTRY, 5, 6, unknown)], {1: ENTRY})


@pytest.mark.parametrize(
    ("told", "allowed"),
    [
        ([None], [1]),
        ([Overloaded("")], [0]),
        ([ChangeUnknown(ConsistencyLevel.SERIAL, 2, 0)], [0, 1]),
        ([], [0, 1]),
    ],
)
def test_the_judge_counts_a_proposals_entries(told: list, allowed: list[int]) -> None:
    for times in range(3):
        entries = dict.fromkeys(range(times), ENTRY)
        assert bool(miscounted_proposals({b"1": told}, entries)) == (times not in allowed)
