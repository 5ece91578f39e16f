"""Storms of changes of the schema: one log, in one order, on every node, whoever dies.

`ANEL_SEED=7 pytest tests/simulation/test_ring_log.py` plays one seed and prints its verdict.
"""

import logging
import os
import sys
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import pytest
from msgspec.structs import replace

from anel.data.log_entry import Position
from anel.errors import AnelError, RequestRefused, Unavailable
from anel.metadata import log_program
from anel.metadata.log import RingLog
from anel.metadata.log_gossip import LogGossip, LogReport
from anel.metadata.log_program import Head, LogOutcome, LogRequest
from anel.metadata.log_store import LogStore
from tests.kit.log_storm import LogStorm, play_log
from tests.kit.ring import WholeRing
from tests.process.kit.evidence import by_length

SEEDS = 16
Patch = pytest.MonkeyPatch


@pytest.fixture
def patch(monkeypatch: Patch) -> Patch:
    return monkeypatch


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


@pytest.mark.parametrize("part", range(by_length(2, 4)))
def test_storms_of_changes_leave_one_log_and_one_schema(part: int) -> None:
    chosen = os.environ.get("ANEL_SEED")
    seeds = [int(chosen)] if chosen else range(part, SEEDS, 4)
    storms = [LogStorm(seed) for seed in seeds]
    verdicts = [storm.run() for storm in storms]
    if chosen:
        sys.stdout.writelines(f"{verdict}\n" for verdict in verdicts)
    bad = [str(verdict) for verdict in verdicts if verdict.complaints]
    assert not bad, "\n".join(bad)
    acknowledged = sum(asked.is_acknowledged for storm in storms for asked in storm.asked)
    refused = sum(
        isinstance(asked.outcome, RequestRefused) for storm in storms for asked in storm.asked
    )
    assert min(acknowledged, refused) >= 5 * len(storms), "too little happened"


def test_a_seed_replays_exactly() -> None:
    one, again, other = play_log(3), play_log(3), play_log(4)
    assert one.digest == again.digest
    assert one.digest != other.digest


# Planted bugs.


def applied_before_it_is_decided(patch: Patch) -> None:
    real = RingLog._make

    def make(self: RingLog, proposal: Any, position: Position) -> RequestRefused | None:
        refusal = real(self, proposal, position)
        if refusal is None and proposal.entry is not None:
            self._applier(proposal.kind).apply(proposal.entry.body)
        return refusal

    patch.setattr(RingLog, "_make", make)


def an_entry_is_skipped(patch: Patch) -> None:
    patch.setattr(RingLog, "_is_next", lambda _, index, position: index > position.index)
    real = LogGossip.hear

    def hear(self: LogGossip, told: LogReport) -> None:
        if len(told.entries) > 1 and not told.is_whole:
            told = replace(told, entries=told.entries[1:], first=told.first + 1)
        real(self, told)

    patch.setattr(LogGossip, "hear", hear)


def an_entry_leaves_no_trace(patch: Patch) -> None:
    class Nothing:
        def apply(self, body: bytes) -> None: ...

    real = RingLog._applier

    def applier(self: RingLog, kind: int) -> Any:
        position = self.position
        assert position is not None
        return Nothing() if position.index % 7 == 3 else real(self, kind)

    patch.setattr(RingLog, "_applier", applier)


def decided_on_a_stale_state(patch: Patch) -> None:
    def judge(asked: LogRequest, head: Head) -> LogOutcome:
        return (
            LogOutcome.DONE if asked.snapshot or head.last - head.base < 9 else LogOutcome.FULL
        )

    patch.setattr(log_program, "_judge", judge)


def what_was_missed_is_applied_but_not_looked_at(patch: Patch) -> None:
    def attempt(self: RingLog, proposal: Any) -> None:
        if proposal.known >= 0 and self.position is not None:
            proposal.known = self.position.index  # The entry stays as it was made.
        real(self, proposal)

    real = RingLog._attempt
    patch.setattr(RingLog, "_attempt", attempt)


def acknowledged_when_it_was_sent(patch: Patch) -> None:
    def run(self: RingLog, program: Any, done: Callable[[bytes | AnelError], None]) -> None:
        real(self, program, done)
        current = self._current
        if program.writes and current is not None and not current.is_decided:
            told, current.done = current.done, lambda _: None
            told(None)

    real = RingLog._run
    patch.setattr(RingLog, "_run", run)


def position_lost_at_a_restart(patch: Patch) -> None:
    real = LogStore.load

    def load(self: LogStore, draw: bytes) -> None:
        real(self, draw)
        if self.position is not None and self.position.index > 2:
            known = self.position
            self.position = Position(
                known.index + 1, known.digest, known.at, known.configurations
            )

    patch.setattr(LogStore, "load", load)


class Plant(NamedTuple):
    """How one bug is looked for: which it is, and in how many seeds it must be caught."""

    bug: Callable[[Patch], None]
    within: int = 8


BUGS = (
    Plant(applied_before_it_is_decided),
    Plant(an_entry_is_skipped),
    Plant(an_entry_leaves_no_trace),
    Plant(decided_on_a_stale_state),
    Plant(what_was_missed_is_applied_but_not_looked_at),
    Plant(acknowledged_when_it_was_sent),
    Plant(position_lost_at_a_restart),
)


def is_caught(seed: int) -> bool:
    try:
        return bool(play_log(seed).complaints)
    except AssertionError:
        return True  # A broken invariant of the product is a catch as well.


@pytest.mark.parametrize("plant", BUGS, ids=lambda plant: plant.bug.__name__)
def test_a_planted_bug_is_caught(plant: Plant, monkeypatch: Patch) -> None:
    plant.bug(monkeypatch)
    assert any(is_caught(seed) for seed in range(plant.within)), (
        f"{plant.within} seeds did not notice: {plant.bug.__name__}"
    )


# Cases that storms rarely meet.


class Three(WholeRing):
    """Three nodes, and what their clients were told."""

    def __init__(self, seed: int) -> None:
        super().__init__(3, seed=seed, rows=0, settle_ms=0)
        self.outcomes: list[AnelError | None] = []

    def make(self, number: int, name: str) -> None:
        """Create a keyspace and wait for what is said of it."""
        self.outcomes.append(self.create(number, name))


def test_a_change_whose_answers_are_lost_is_not_said_to_be_undone(patch: Patch) -> None:
    assert not is_said_to_be_undone()
    real = RingLog._failed

    def failed(self: RingLog, proposal: Any, error: AnelError) -> None:
        real(self, proposal, error)
        proposal.may_have_happened = False

    patch.setattr(RingLog, "_failed", failed)
    assert is_said_to_be_undone()


def is_said_to_be_undone() -> bool:
    """Let the others accept, and the proposer hear nothing of it."""
    three = Three(5)
    three.make(0, "a")
    three.cut((1, 0), (2, 0))
    three.make(0, "b")
    three.world.heal()
    three.world.run(10_000)
    is_there = three.node(2).schema.keyspace("b") is not None
    return is_there and isinstance(three.outcomes[1], Unavailable)
