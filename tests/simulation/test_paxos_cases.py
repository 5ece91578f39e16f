"""Schedules of conditional writes that random seeds seldom meet, and the bugs only they show.

Four nodes, three of them replicas of one partition; the fourth, "outer", proposes as well, for
any node may. Every case is judged as a history, with the bug and without.
"""

import logging
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

import pytest

from anel.doors.resp.layout import prefix_of_tag
from anel.doors.resp.programs.payload import one_command
from anel.node.node import Node
from anel.paxos.acceptor import Acceptor
from anel.paxos.acceptor_state import AcceptorState
from anel.paxos.messages import Accept, Ask
from anel.rounds.pruning import Pruning
from anel.simulation.checkers.linearizability import check
from anel.simulation.checkers.sequential import Action, Add, Get, Outcome
from anel.simulation.ring import Machine, Parts, SimulatedRing, table_of
from anel.simulation.workloads.conditional_actions import QueuedCommand, Together
from anel.simulation.workloads.conditional_clients import (
    ConditionalClients,
    Request,
    Result,
    Workload,
    partition_of,
)
from anel.simulation.world import MS, World

Patch = pytest.MonkeyPatch
COUNTER = partition_of(0, Workload.COUNT)
GROUP = partition_of(0, Workload.GROUP)


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def propose_here(node: Node) -> None:
    node.proposers.pass_on = node.proposers.propose  # type: ignore[method-assign]


class Case:
    """A ring in which a test decides who reaches whom."""

    def __init__(self, partition: Any = COUNTER) -> None:
        self.ring = SimulatedRing(
            World(1), 4, parts=Parts(prepare=propose_here), agreement="rounds"
        )
        self.world = self.ring.world
        self.ring.start_all()
        self.world.run(1_000)
        self.partition = partition
        self.clients = ConditionalClients(self.ring)
        self.a, self.b, self.c = self.ring.replicas(partition.tag)
        self.outer = next(
            m for m in self.ring.machines if m not in self.ring.replicas(partition.tag)
        )

    def cut(self, *pairs: tuple[Machine, Machine], cut: bool = True) -> None:
        for one, other in pairs:
            for ends in ((one, other), (other, one)):
                self.world.cut(*(end.settings.node for end in ends), cut=cut)

    def ask(self, machine: Machine, action: Action) -> Request:
        return self.clients.ask(machine, self.partition, action)

    def answered(self, machine: Machine, action: Action, within_ms: float = 2_000) -> Request:
        self.world.run(1)  # Surely after what was answered before.
        request = self.ask(machine, action)
        self.world.run(within_ms, lambda: request.result is not Result.NOTHING)
        return request

    def acceptor(self, machine: Machine) -> Acceptor:
        assert machine.node is not None
        return machine.node.acceptor

    def prefix(self) -> bytes:
        assert self.a.node is not None or self.b.node is not None
        node = self.ring.living()[0].node
        assert node is not None
        return prefix_of_tag(table_of(node).id, self.partition.tag)

    def run_until_promised(self, *machines: Machine) -> None:
        prefix = self.prefix()
        states = [self.acceptor(machine).state for machine in machines]
        assert self.world.run(
            1_000, lambda: all(state(prefix).promised is not None for state in states)
        )

    @property
    def is_linearizable(self) -> bool:
        history = self.clients.operations(self.partition)
        return check(history, initial=self.partition.initial).outcome is Outcome.LINEARIZABLE


# The piggybacked promise.


def piggybacked_promise_not_synced(patch: Patch) -> None:
    """An accept's promise of the next ballot is kept in memory alone."""
    accept, state, put = Acceptor.accept, Acceptor.state, Acceptor._put

    def lossy_accept(self: Acceptor, asked: Accept, done: Any, **read: Any) -> None:
        self.__dict__["is_accepting"] = True
        accept(self, asked, done, **read)
        self.__dict__["is_accepting"] = False

    def lossy_put(self: Acceptor, prefix: bytes, kept: AcceptorState, mutation: Any) -> None:
        promised: dict[bytes, bytes] = self.__dict__.setdefault("promised", {})
        if self.__dict__.get("is_accepting") and kept.promised is not None:
            promised[prefix] = kept.promised
            kept = replace(kept, promised=kept.accepted)
        put(self, prefix, kept, mutation)

    def lossy_state(self: Acceptor, prefix: bytes) -> AcceptorState:
        found = state(self, prefix)
        promised = self.__dict__.get("promised", {}).get(prefix)
        if promised is not None and found.promised is not None:
            found.promised = max(found.promised, promised)
        return found

    patch.setattr(Acceptor, "accept", lossy_accept)
    patch.setattr(Acceptor, "_put", lossy_put)
    patch.setattr(Acceptor, "state", lossy_state)


def two_increments() -> Case:
    """The outer proposer's next ballot is far ahead; c's comes between, where a lost that."""
    case = Case()
    a, b, c, outer = case.a, case.b, case.c, case.outer
    case.cut((c, a), (c, b), (c, outer))
    first = case.ask(outer, Add(1))
    case.run_until_promised(a, b)
    case.ring.skew(outer.index, 480_000)
    case.world.run(1_000, lambda: first.result is not Result.NOTHING)  # By a and b.
    case.ring.crash(a.index)
    case.cut((a, b), (a, outer))
    case.ring.start(a.index)
    case.cut((c, a), cut=False)
    case.world.run(1_000, lambda: a.serves)
    case.answered(c, Add(1), 1_500)  # By a and c.
    case.cut((c, a), (c, b), (c, outer), (a, b), (a, outer), cut=False)
    case.answered(outer, Add(1))  # The outer one's lead is still its own.
    return case


def test_two_increments_never_return_the_same_sum() -> None:
    assert two_increments().is_linearizable


def test_a_piggybacked_promise_that_is_not_synced_is_caught(monkeypatch: Patch) -> None:
    piggybacked_promise_not_synced(monkeypatch)
    case = two_increments()
    assert [request.answer for request in case.clients.requests] == [1, 2, 2]
    assert not case.is_linearizable


# What an accept carries.


def two_keys_one_after_the_other(monkeypatch: Patch) -> Case:
    """No commit arrives; the second round is accepted where the first was missed."""
    monkeypatch.setattr(Acceptor, "commit", lambda self, ask, done: None)
    case = Case(GROUP)
    a, b, c, outer = case.a, case.b, case.c, case.outer
    case.cut((outer, c))
    case.answered(outer, Together((QueuedCommand(b"set", 0, b"1"),)))  # By a and b.
    case.cut((outer, c), cut=False)
    case.cut((outer, b))
    case.answered(outer, Together((QueuedCommand(b"set", 1, b"2"),)))  # By a and c.
    case.ring.crash(a.index)
    case.answered(b, Together((QueuedCommand(b"get", 0), QueuedCommand(b"get", 1))))
    return case


def test_an_accept_brings_what_was_chosen_before_it(monkeypatch: Patch) -> None:
    case = two_keys_one_after_the_other(monkeypatch)
    assert [request.result for request in case.clients.requests] == [Result.ANSWER] * 3
    assert case.is_linearizable


def test_a_predecessor_that_is_not_carried_is_caught(monkeypatch: Patch) -> None:
    monkeypatch.setattr(Acceptor, "_learn_before", lambda self, accept, state: ())
    assert not two_keys_one_after_the_other(monkeypatch).is_linearizable


# Pruning.


def late_accept_after_pruning() -> Case:
    """A proposer was promised, and its accept arrives when the others have forgotten it."""
    case = Case()
    a, b, c, outer = case.a, case.b, case.c, case.outer
    case.cut((outer, c))
    prefix = case.prefix()
    first = case.ask(outer, Add(1))
    case.run_until_promised(a, b)
    until_ns = case.world.now_ns + 150 * MS
    for machine in (a, b):
        case.world.clog(outer.settings.node, machine.settings.node, until_ns)
    case.world.run(20)
    case.answered(c, Add(1), 100)
    case.world.run(20)
    for machine in (a, b, c):
        acceptor = case.acceptor(machine)
        assert machine.node is not None
        chosen = acceptor.state(prefix).committed
        assert acceptor.prune([Ask(machine.node.ring.epoch, chosen, prefix)]) == [True]
    assert case.world.now_ns < until_ns
    case.world.run(2_500, lambda: first.result is not Result.NOTHING)
    case.answered(b, Get())
    return case


def test_an_accept_of_before_the_pruning_is_refused() -> None:
    case = late_accept_after_pruning()
    assert [request.answer for request in case.clients.requests] == [2, 1, 2]
    assert case.is_linearizable


def test_pruning_without_a_floor_is_caught(monkeypatch: Patch) -> None:
    monkeypatch.setattr(Acceptor, "_raise_floor", lambda self, promised: None)
    assert not late_accept_after_pruning().is_linearizable


def pruned_while_one_was_away() -> Case:
    """One replica misses a round; the others are left in peace; then one of these dies."""
    case = Case()
    a, b, c, outer = case.a, case.b, case.c, case.outer
    case.cut((outer, c))
    case.answered(outer, Add(1))  # By a and b.
    case.world.run(20)
    case.cut((outer, c), cut=False)
    case.world.run(20_000)
    assert case.acceptor(b).pruned > 0  # By a, the first.
    case.ring.crash(a.index)
    case.answered(b, Add(1), 5_000)
    return case


def test_what_one_replica_missed_is_not_forgotten_by_the_others() -> None:
    case = pruned_while_one_was_away()
    assert [request.answer for request in case.clients.requests] == [1, 2]


def test_pruning_on_local_knowledge_is_caught(monkeypatch: Patch) -> None:
    monkeypatch.setattr(Pruning, "_is_agreed", lambda self, tops, chosen: True)
    case = pruned_while_one_was_away()
    # Nobody has what it missed any more: its rows would have a hole, so it refuses.
    assert case.clients.requests[-1].result is not Result.ANSWER


CASES: tuple[Callable[[], Case], ...] = (two_increments, late_accept_after_pruning)


@pytest.mark.parametrize("case", CASES)
def test_a_case_plays_out_the_same_again(case: Callable[[], Case]) -> None:
    assert case().world.digest == case().world.digest


# Conditions that end by themselves.


def condition_that_expired_between_two_attempts() -> tuple[list[bytes], list[bytes]]:
    """An attempt reaches one acceptor; when it is made again, what it asked for has expired.

    Returns:
        What the compare-and-set was answered, and what two reads then saw.
    """
    case = Case()
    a, b, c, outer = case.a, case.b, case.c, case.outer
    key = case.partition.keys[0]

    def command(machine: Machine, *words: bytes, writes: bool = True) -> list[bytes]:
        answers: list[Any] = []
        payload = one_command(words, protocol=2, is_read=not writes)
        case.clients.submit(machine, case.partition, payload, answers.append, writes=writes)
        return answers

    held = command(outer, b"set", key, b"5", b"PX", b"700")
    assert case.world.run(1_000, lambda: held == [b"+OK\r\n"])
    for machine in (b, c):
        case.world.cut(outer.settings.node, machine.settings.node)
    answer = command(outer, b"set", key, b"6", b"IFEQ", b"5")
    case.world.run(100)
    case.cut((a, b), (a, c), (a, outer))
    case.cut((outer, b), (outer, c), cut=False)
    case.world.run(2_500, lambda: bool(answer))
    case.cut((a, b), (a, c), cut=False)
    case.cut((outer, a), (outer, b), (outer, c), (b, c))
    reads = []
    for machine in (a, b):
        read = command(machine, b"get", key, writes=False)
        case.world.run(8_000, lambda read=read: bool(read))  # type: ignore[misc]
        reads += read
    return answer, reads


def test_what_was_answered_as_not_applied_is_not_applied_later() -> None:
    answer, reads = condition_that_expired_between_two_attempts()
    assert answer == [b"$-1\r\n"]
    assert reads == [b"$-1\r\n"] * 2
