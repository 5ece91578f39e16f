"""Schedules of Paxos rounds that random seeds seldom meet, and the bugs that only they show.

Four nodes, three of them voters of the ring's log; the fourth, "outer", proposes as well, for any
node may. Every case is judged as a history, with the bug and without.
"""

import logging
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest

from anel.metadata.log_program import LogOutcome
from anel.paxos.acceptor import Acceptor
from anel.paxos.acceptor_state import AcceptorState
from anel.paxos.messages import Accept
from tests.simulation.acceptor_storm import FORKED, Call, WatchedLog

Patch = pytest.MonkeyPatch
A, B, C, OUTER = range(4)


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


class Case(WatchedLog):
    """A ring in which a test decides who reaches whom."""

    def __init__(self) -> None:
        super().__init__(4, duel=True)
        self.world.run(1_000)
        self.voters = self.node(A).log.position.configuration
        assert self.voters.nodes == tuple(self.ids[:OUTER])

    def part(self, *pairs: tuple[int, int], cut: bool = True) -> None:
        for one, other in pairs:
            self.world.cut(self.ids[one], self.ids[other], cut=cut)
            self.world.cut(self.ids[other], self.ids[one], cut=cut)

    def answered(self, call: Call, within_ms: float = 8_000) -> Call:
        assert self.world.run(within_ms, lambda: bool(call.ended))
        self.world.run(0)  # Its node applies the answer.
        return call

    def state(self, index: int) -> AcceptorState:
        return self.node(index).acceptor.state(self.voters.prefix)

    def run_until_promised(self, *indexes: int) -> None:
        assert self.world.run(
            1_000, lambda: all(self.state(index).promised is not None for index in indexes)
        )


# The piggybacked promise.


def piggybacked_promise_not_synced(patch: Patch) -> None:
    """An accept's promise of the next ballot is kept in memory alone."""
    accept, state, put = Acceptor.accept, Acceptor.state, Acceptor._put

    def lossy_accept(self: Acceptor, asked: Accept, done: Any) -> None:
        self.__dict__["is_accepting"] = True
        accept(self, asked, done)
        self.__dict__["is_accepting"] = False

    def lossy_put(
        self: Acceptor, prefix: bytes, kept: AcceptorState, records: Any = ()
    ) -> None:
        promised: dict[bytes, bytes] = self.__dict__.setdefault("promised", {})
        if self.__dict__.get("is_accepting") and kept.promised is not None:
            promised[prefix] = kept.promised
            kept = replace(kept, promised=kept.accepted)
        put(self, prefix, kept, records)

    def lossy_state(self: Acceptor, prefix: bytes) -> AcceptorState:
        found = state(self, prefix)
        promised = self.__dict__.get("promised", {}).get(prefix)
        if promised is not None and found.promised is not None:
            found.promised = max(found.promised, promised)
        return found

    patch.setattr(Acceptor, "accept", lossy_accept)
    patch.setattr(Acceptor, "_put", lossy_put)
    patch.setattr(Acceptor, "state", lossy_state)


def two_appends_after_one_entry() -> tuple[Case, list[Call]]:
    """The outer proposer's next ballot is far ahead; c's comes between, where a lost that."""
    case = Case()
    case.part((C, A), (C, B), (C, OUTER))
    first = case.append(OUTER)
    case.run_until_promised(A, B)
    case.ring.skew(OUTER, 480_000)
    case.answered(first)  # By a and b.
    case.node(C).log.apply(first.answer.head.last, first.entry)
    case.ring.crash(A)
    case.part((A, B), (A, OUTER))
    case.ring.start(A)
    case.part((C, A), cut=False)
    assert case.world.run(1_000, lambda: case.ids[A] in case.ring.machines[C].env.links)
    second = case.answered(case.append(C))  # By a and c.
    case.world.heal()
    third = case.answered(case.append(OUTER))  # The outer one's lead is still its own.
    return case, [first, second, third]


def test_two_appends_never_take_the_same_index() -> None:
    case, calls = two_appends_after_one_entry()
    assert [call.verdict for call in calls] == [LogOutcome.DONE] * 2 + [LogOutcome.BEHIND]
    assert case.settle() == []


def test_a_piggybacked_promise_that_is_not_synced_is_caught(monkeypatch: Patch) -> None:
    piggybacked_promise_not_synced(monkeypatch)
    case, calls = two_appends_after_one_entry()
    assert [call.verdict for call in calls] == [LogOutcome.DONE] * 3
    assert FORKED in case.complaints()[0]


def test_a_case_plays_out_the_same_again() -> None:
    (one, _), (again, _) = two_appends_after_one_entry(), two_appends_after_one_entry()
    assert one.world.digest == again.world.digest


# What an accept carries.


def two_entries_one_after_the_other(monkeypatch: Patch) -> tuple[list[bytes], list[bytes]]:
    """No commit arrives; the second round is accepted where the first was missed.

    Returns:
        The entries that were appended, and those that a read then found.
    """
    monkeypatch.setattr(Acceptor, "commit", lambda self, commit: None)
    case = Case()
    case.part((OUTER, C))
    first = case.answered(case.append(OUTER))  # By a and b.
    case.part((OUTER, C), cut=False)
    case.part((OUTER, B))
    second = case.answered(case.append(OUTER))  # By a and c.
    assert first.verdict == second.verdict == LogOutcome.DONE
    case.ring.crash(A)
    case.ring.crash(OUTER)
    return [first.entry, second.entry], case.answered(case.read_log(B)).answer.entries


def test_an_accept_brings_what_was_chosen_before_it(monkeypatch: Patch) -> None:
    appended, found = two_entries_one_after_the_other(monkeypatch)
    assert found == appended


def test_a_predecessor_that_is_not_carried_is_caught(monkeypatch: Patch) -> None:
    monkeypatch.setattr(Acceptor, "_learn_before", lambda self, accept, state: ())
    appended, found = two_entries_one_after_the_other(monkeypatch)
    assert appended[0] not in found
