"""A ring switches from rounds to Raft groups at the worst moment, with and without planted bugs.

Each case ends with a read through the groups, and is judged as a history.
"""

import logging
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.env import NodeId
from anel.internode.messages import MessageType
from anel.node.node import Node
from anel.raft.ranges.ownership import Group
from anel.ring.ring import META, Ring
from anel.ring.ring_view import Location, RingView
from anel.rounds.migration import RoundsMigration
from anel.simulation.checkers.linearizability import check
from anel.simulation.checkers.sequential import Action, Add, Get, Outcome
from anel.simulation.ring import Machine, Parts, SimulatedRing, view_of
from anel.simulation.workloads.conditional_clients import (
    ConditionalClients,
    Request,
    Result,
    Workload,
    partition_of,
)
from anel.simulation.workloads.cql_clients import CqlClients
from anel.simulation.world import SimEnv, World

Patch = pytest.MonkeyPatch
COUNTER = partition_of(0, Workload.COUNT)
SWITCH_MS_MAX = 60_000


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def propose_here(node: Node) -> None:
    node.proposers.pass_on = node.proposers.propose  # type: ignore[method-assign]


class Case:
    """Three replicas of a counter, whose first one will lead its group."""

    def __init__(self, seed: int = 1) -> None:
        self.ring = SimulatedRing(
            World(seed), 3, parts=Parts(prepare=propose_here), agreement="rounds"
        )
        self.ring.anti_entropy = False
        self.world = self.ring.world
        self.ring.start_all()
        self.world.run(1_000)
        self.clients = ConditionalClients(self.ring)
        self.a, self.b, self.c = self.ring.replicas(COUNTER.tag)

    def cut(self, one: Machine, others: Sequence[Machine], *, cut: bool = True) -> None:
        for other in others:
            for ends in ((one, other), (other, one)):
                self.world.cut(*(end.settings.node for end in ends), cut=cut)

    def answered(self, machine: Machine, action: Action, within_ms: float = 30_000) -> Request:
        self.world.run(1)  # Surely after what was answered before.
        request = self.clients.ask(machine, COUNTER, action)
        self.world.run(within_ms, lambda: request.result is not Result.NOTHING)
        return request

    def switch(self, machine: Machine) -> None:
        """Have the ring switch, which `machine` has learned when this returns."""
        assert machine.node is not None
        machine.node.switch_to_groups(lambda _: None)
        assert self.world.run(SWITCH_MS_MAX, partial(self.knows, machine))

    def knows(self, machine: Machine) -> bool:
        return machine.node is not None and machine.node.groups.is_on

    def is_opening(self) -> bool:
        """Return whether the first replica has logged that its group takes the ranges over."""
        assert self.a.node is not None
        return any(
            member.log.opening and member.lead for member in self.a.node.groups.members.values()
        )

    def has_switched(self, *machines: Machine) -> bool:
        return all(
            self.knows(each) and each.node is not None and not each.node.ring.view.is_switching
            for each in machines or self.ring.machines
        )

    def judge(self) -> bool:
        """Read through every node once all have switched; return whether the history is right."""
        assert self.world.run(SWITCH_MS_MAX, self.has_switched)
        for machine in (self.a, self.b, self.c):
            assert self.answered(machine, Get()).result is Result.ANSWER
        history = self.clients.operations(COUNTER)
        return check(history, initial=COUNTER.initial).outcome is Outcome.LINEARIZABLE


def chosen_and_never_committed(_: int) -> bool:
    """All acceptors have accepted a value; that it was chosen gets lost."""
    case = Case()
    for machine in case.ring.machines:
        assert machine.node is not None
        machine.node.handlers[MessageType.PAXOS_COMMIT] = lambda *_: None
        machine.node.acceptor.commit = lambda *_: None  # type: ignore[method-assign]
    assert case.answered(case.b, Add(1)).result is Result.ANSWER
    case.switch(case.a)
    return case.judge()


def chosen_without_the_leader(_: int) -> bool:
    """The others have what was chosen while the first replica was cut off."""
    case = Case()
    case.cut(case.a, [case.b, case.c])
    assert case.answered(case.b, Add(1)).result is Result.ANSWER
    case.cut(case.a, [case.b, case.c], cut=False)
    case.switch(case.b)
    return case.judge()


def killed_after_its_answer(seed: int) -> bool:
    """One that told the leader what it had returns, and meets another that knows of nothing."""
    case = Case(seed)
    a, b, c = case.a, case.b, case.c
    assert case.answered(a, Add(1)).result is Result.ANSWER
    case.cut(c, [a, b])
    case.switch(a)
    assert case.world.run(SWITCH_MS_MAX, case.is_opening)
    case.ring.crash(b.index)
    case.cut(a, [b])
    case.cut(c, [b], cut=False)
    case.ring.start(b.index)
    assert case.world.run(5_000, lambda: b.serves)
    case.answered(b, Add(1), within_ms=3_000)
    case.cut(a, [b, c], cut=False)
    return case.judge()


def away_all_the_time(seed: int) -> bool:
    """One replica is dead from before the switch until after its end."""
    case = Case(seed)
    assert case.answered(case.a, Add(1)).result is Result.ANSWER
    case.ring.crash(case.c.index)
    case.switch(case.b)
    assert case.world.run(SWITCH_MS_MAX, lambda: case.has_switched(case.a, case.b))
    assert case.answered(case.b, Add(1)).result is Result.ANSWER
    case.ring.start(case.c.index)
    return case.judge()


def a_node_joins_meanwhile(seed: int) -> bool:
    """One that asks to join while ranges pass to the groups is let in afterwards."""
    case = Case(seed)
    assert case.answered(case.a, Add(1)).result is Result.ANSWER
    case.switch(case.a)
    newcomer = case.ring.machines[case.ring.add()]
    assert case.world.run(SWITCH_MS_MAX, lambda: newcomer.serves)
    assert case.answered(newcomer, Add(1)).result is Result.ANSWER
    return case.judge()


def accepted_values_are_ignored(patch: Patch) -> None:
    patch.setattr(RoundsMigration, "_maybe_chosen", lambda *_: [])


def rows_stay_where_they_are(patch: Patch) -> None:
    async def take_rows(*_: Any) -> bool:
        return True

    patch.setattr(RoundsMigration, "_take_rows", take_rows)


def the_leader_asks_nobody(patch: Patch) -> None:
    learn = RoundsMigration._learn

    async def alone(self: RoundsMigration, group: Group, *given: Any) -> Any:
        return await learn(
            self, Group(group.id, group.members[:1], group.incarnations[:1]), *given
        )

    patch.setattr(RoundsMigration, "_learn", alone)


def the_switch_is_not_written(patch: Patch) -> None:
    adopt = Ring.adopt

    def forgetful(self: Ring, view: RingView) -> bool:
        kept = self._store.get_meta(META)
        is_taken = adopt(self, view)
        if view.is_switching:
            self._store.put_meta(META, kept)
        return is_taken

    patch.setattr(Ring, "adopt", forgetful)


CASES: list[tuple[Callable[[int], bool], Callable[[Patch], None]]] = [
    (chosen_and_never_committed, accepted_values_are_ignored),
    (chosen_without_the_leader, rows_stay_where_they_are),
    (chosen_without_the_leader, the_leader_asks_nobody),
    (killed_after_its_answer, the_switch_is_not_written),
]


@pytest.mark.parametrize(
    "case",
    [*dict.fromkeys(case for case, _ in CASES), away_all_the_time, a_node_joins_meanwhile],
)
def test_nothing_is_lost(case: Callable[[int], bool]) -> None:
    assert case(1)


@pytest.mark.parametrize(("case", "plant"), CASES)
def test_a_planted_bug_is_caught(
    monkeypatch: Patch, case: Callable[[int], bool], plant: Callable[[Patch], None]
) -> None:
    plant(monkeypatch)
    assert not all(case(seed) for seed in range(1, 5))


def test_a_majority_in_each_datacenter_tells_of_rounds_that_one_decided() -> None:
    """LOCAL_SERIAL rounds of a plain table had the replicas of one datacenter as acceptors."""
    world = World(1)
    view = view_of(world, 6, locations=[Location("here"), Location("there")] * 3)
    ring = SimulatedRing(world, 6, view=view, agreement="rounds")
    ring.start_all()
    world.run(2_000)
    clients = CqlClients(ring, ConsistencyLevel.QUORUM)
    copies = "{'class': 'NetworkTopologyStrategy', 'here': 3, 'there': 3}"
    for text in (
        f"CREATE KEYSPACE shop WITH replication = {copies}",
        "CREATE TABLE shop.stock (item int PRIMARY KEY, count int)",
    ):
        answers: list[object] = []
        clients.run(ring.machines[0], text, answers.append)
        assert world.run(10_000, lambda answers=answers: bool(answers))
    node = ring.machines[0].node
    assert node is not None
    table = node.schema.table("shop", "stock")
    assert table is not None
    told = {each.node: {each.node} for each in view.members}
    transmit = world.transmit

    def pass_on(source: SimEnv, peer: NodeId, message: bytes) -> None:
        if message[0] == MessageType.GROUP_ROUNDS and table.id in message:
            told[source.node_id].add(peer)
        transmit(source, peer, message)

    world.transmit = pass_on  # type: ignore[method-assign]
    node.switch_to_groups(lambda _: None)

    def has_switched() -> bool:
        nodes = [machine.node for machine in ring.machines if machine.node]
        return all(each.groups.is_on and not each.ring.view.is_switching for each in nodes)

    assert world.run(SWITCH_MS_MAX, has_switched)
    places = {each.node: each.location.datacenter for each in view.members}
    leaders = [nodes for nodes in told.values() if len(nodes) > 1]
    assert leaders
    for nodes in leaders:
        found = [places[each] for each in nodes]
        assert min(found.count("here"), found.count("there")) >= 2
