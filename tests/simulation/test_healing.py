"""A ring copies a dead node's rows by itself, gives nothing up, and refuses where it would do harm."""

import logging
from collections.abc import Iterator
from dataclasses import replace

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.data.replication import by_datacenter
from anel.env import short
from anel.limits import MIB
from anel.node.disk_space import DiskSpace, Space
from anel.ring.obstacle import Cause
from anel.ring.ring_view import Location
from anel.simulation.checkers.sequential import Add
from anel.simulation.ring import PLAIN, Parts, view_of
from anel.simulation.workloads.conditional_clients import (
    ConditionalClients,
    Result,
    Workload,
    partition_of,
)
from anel.simulation.workloads.cql_clients import CqlClients
from anel.simulation.world import World
from anel.storage.sorted_map import SortedMap
from tests.kit.ring import WAIT_MS, WholeRing, hold_up_changes

HEAL_S = 10
HEAL_MS = HEAL_S * 1_000
COUNTERS = [partition_of(number, Workload.COUNT) for number in range(8)]


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


class HealingRing(WholeRing):
    """A ring that heals soon, with plain rows and counters."""

    def __init__(self, nodes, *, layout=None, settings=None, **more):
        self.settings = {"heal_after_s": HEAL_S, **(settings or {})}

        def prepare(node):
            node.settings = replace(node.settings, **self.settings)

        view = layout and view_of(World(11), nodes, **layout)
        super().__init__(nodes, rows=20, view=view, parts=Parts(prepare=prepare), **more)
        self.asked = ConditionalClients(self.ring)
        self.counted = 0
        self.counts()

    def counts(self):
        """Add one to every counter, and check that none has lost a count."""
        machine = self.ring.living()[0]
        asked = [self.asked.ask(machine, counter, Add(1)) for counter in COUNTERS]
        assert self.world.run(
            WAIT_MS, lambda: all(each.result is not Result.NOTHING for each in asked)
        )
        self.counted += 1
        assert [each.answer for each in asked] == [self.counted] * len(COUNTERS)

    @property
    def first(self):
        return self.ring.living()[0].node

    def out(self):
        """Return the machines that are out, or None while the ring changes."""
        if not self.members():
            return None
        return {self.ids.index(node) for node in self.first.ring.view.out}

    def has_out(self, *indexes, within_ms=2 * WAIT_MS):
        assert self.world.run(within_ms, lambda: self.out() == set(indexes)), (
            self.out(),
            self.first.healing.obstacle,
            self.first.ring_changes.waiting_for,
        )

    def is_whole(self):
        """Check that all values are there, and have all their copies on live nodes."""
        self.counts()
        assert self.has_all()
        for key in self.keys:
            replicas = self.ring.replicas(key, PLAIN)
            assert [each.serves for each in replicas] == [True] * 3
        assert self.world.run(WAIT_MS, lambda: not self.ring.hints())

    def cql(self, statement):
        answers = []
        clients = CqlClients(self.ring, ConsistencyLevel.QUORUM)
        clients.run(self.ring.living()[0], statement, answers.append)
        assert self.world.run(WAIT_MS, lambda: answers)
        assert not isinstance(answers[0], Exception), answers

    def stays(self, reason):
        """Check that nothing moves, for this reason."""
        epoch = self.first.ring.epoch
        self.world.run(3 * HEAL_MS)
        assert self.first.ring.epoch == epoch
        assert reason in str(self.first.healing.outlook().obstacle)


def in_sites(names):
    return {"locations": [Location(name, "rack1") for name in names], "is_chain": True}


@pytest.mark.parametrize("is_chain", [False, True])
def test_three_of_six_die_one_after_another_and_the_first_returns(is_chain):
    town = HealingRing(6, layout={"is_chain": is_chain})
    for dead in ([5], [5, 4], [5, 4, 3]):
        town.ring.crash(dead[-1])
        town.has_out(*dead)
        town.is_whole()
    town.ring.start(5)
    town.has_out(4, 3)
    assert town.first.ring.view.member(town.ids[5]).tokens
    town.is_whole()
    town.ring.dismiss(3)
    town.ring.dismiss(4)
    assert town.world.run(WAIT_MS, lambda: not town.ring.differences())


def test_nothing_moves_before_the_time_is_up():
    town = HealingRing(5)
    town.ring.crash(4)
    town.world.run(HEAL_MS)
    outlook = town.first.healing.outlook()
    assert (outlook.nodes, outlook.obstacle) == ((town.ids[4],), None)
    assert 0 < outlook.in_s < HEAL_S
    town.ring.start(4)
    town.world.run(2 * HEAL_MS)
    assert town.first.ring.epoch == 1


def test_a_proposal_is_dropped_if_the_node_returns_while_it_waits_for_the_log(monkeypatch):
    town = HealingRing(5)
    log, waiting = town.first.log, []
    monkeypatch.setattr(log, "propose", lambda *proposal: waiting.append(proposal))
    town.ring.crash(4)
    assert town.world.run(WAIT_MS, lambda: bool(waiting))
    town.ring.start(4)
    assert town.world.run(WAIT_MS, lambda: town.first.membership.is_alive(town.ids[4]))
    monkeypatch.undo()
    log.propose(*waiting[0])
    town.world.run(HEAL_MS)
    assert town.first.ring.epoch == 1


def test_a_node_that_was_cut_off_hands_over_what_it_alone_has_and_blames_nobody():
    town = HealingRing(5)
    town.ring.hints_bytes_max = 0
    town.ring.crash(4)
    town.ring.start(4)
    town.world.run(2_000)
    town.cut(*((4, each) for each in range(4)), *((each, 4) for each in range(4)))
    for key in town.keys:
        if town.ring.machines[4] in town.ring.replicas(key, PLAIN):
            town.write(key, ConsistencyLevel.ONE, through=4)
    assert town.world.run(WAIT_MS, lambda: town.node(0).ring.view.out == (town.ids[4],))
    assert not town.has_all()
    town.world.heal()
    town.has_out()
    assert town.world.run(WAIT_MS, lambda: not town.ring.differences())
    assert town.world.run(
        WAIT_MS, lambda: all(m.node.unowned_rows.is_clean for m in town.ring.machines)
    )
    town.is_whole()
    assert town.first.ring_changes.begun == 2


def test_the_purge_waits_for_a_node_that_is_out_until_it_is_removed():
    town = HealingRing(5)
    town.ring.crash(4)
    town.has_out(4)
    for machine in town.ring.living():
        machine.node.purging.interval_s, machine.node.purging.settle_us = 1, 0
    purging = town.first.purging
    assert town.world.run(WAIT_MS, lambda: short(town.ids[4]) in purging.waiting_for)
    assert not purging.rounds
    town.ask(lambda done: town.first.change_requests.remove(town.ids[4], done))
    town.becomes(0, 1, 2, 3)
    assert town.out() == set()
    assert town.world.run(WAIT_MS, lambda: purging.rounds > 0)


def test_a_setting_forgets_a_node_that_stays_out():
    town = HealingRing(5, settings={"forget_after_s": 3 * HEAL_S})
    town.ring.crash(4)
    town.has_out(4)
    town.becomes(0, 1, 2, 3)
    town.is_whole()


def test_a_damaged_store_is_refilled_while_a_node_is_out():
    town = HealingRing(5)
    town.ring.crash(4)
    town.has_out(4)
    town.ring.lose_disk(1)
    assert town.world.run(WAIT_MS, lambda: not town.ring.machines[1].store.recovering)
    town.is_whole()


def test_a_node_that_is_out_can_leave_instead_of_coming_back_in():
    town = HealingRing(5)
    town.ring.crash(4)
    town.has_out(4)
    town.settings["heal_after_s"] = 3_600
    town.ring.start(4)
    assert town.world.run(WAIT_MS, lambda: town.ids[4] in town.first.membership.live_peers())
    town.ask(lambda done: town.first.change_requests.leave(town.ids[4], done))
    town.becomes(0, 1, 2, 3)


def test_each_recent_return_makes_the_next_wait_longer():
    town = HealingRing(5)
    waits = []
    for _ in range(3):
        town.ring.crash(4)
        town.has_out(4)
        town.ring.start(4)
        assert town.world.run(WAIT_MS, lambda: town.node(4).healing.returns_in_s is not None)
        waits.append(town.node(4).healing.returns_in_s)
        town.has_out()
    assert waits == [1, 4, 16]
    town.is_whole()


def test_suspended_healing_begins_when_its_time_has_come():
    town = HealingRing(5)
    until_ms = town.ring.now_ms() + 5 * HEAL_MS
    town.ask(lambda done: town.first.healing.suspend(until_ms, done))
    town.ring.crash(4)
    town.stays("healing is suspended")
    town.has_out(4)
    assert town.ring.now_ms() > until_ms


@pytest.mark.parametrize("victim", [0, 2])
def test_a_leave_finishes_although_a_member_dies_meanwhile(victim, monkeypatch):
    town = HealingRing(6, settings={"heal_after_s": 45})  # Longer than a change's timeout.
    hold_up_changes(monkeypatch)
    town.leave(4)
    assert town.world.run(WAIT_MS, lambda: town.first.ring.view.change is not None)
    town.ring.crash(victim)
    monkeypatch.undo()
    town.has_out(victim)
    town.becomes(*{0, 1, 2, 3, 5})
    town.is_whole()


def test_a_node_that_returns_while_it_goes_out_comes_back_in(monkeypatch):
    town = HealingRing(5)
    hold_up_changes(monkeypatch)
    town.ring.crash(4)
    assert town.world.run(WAIT_MS, lambda: town.first.ring.view.change is not None)
    town.ring.start(4)
    town.world.run(3_000)
    monkeypatch.undo()
    assert town.world.run(WAIT_MS, lambda: town.first.ring_changes.ended == 2)
    town.has_out()
    town.is_whole()


def test_a_return_makes_room_for_a_dead_node_that_could_not_go():
    town = HealingRing(4)
    town.ring.crash(3)
    town.has_out(3)
    town.world.run(3_000)
    town.ring.crash(2)
    town.stays("too few nodes are left for 3 copies")
    town.ring.start(3)
    town.has_out(2)
    town.is_whole()


@pytest.mark.parametrize(
    ("nodes", "more", "dead", "reason"),
    [
        (3, {}, [2], "too few nodes are left for 3 copies of keyspace"),
        (5, {"replication": 1}, [4], "keyspace"),
        (5, {}, [3, 4], "more than a third of the machines are down"),
        (6, {}, [4, 5], "keyspace"),
        (5, {"settings": {"heal_after_s": 0}}, [4], "healing is turned off"),
        (6, {"layout": in_sites("aabbcc")}, [4, 5], "all nodes of datacenter c are down"),
        (
            6,
            {"layout": {"machines": "xxyyzz", "is_chain": True}},
            [4, 5],
            "would be in 2 machines, not in 3",
        ),
    ],
)
def test_nothing_moves_where_it_would_do_harm(nodes, more, dead, reason):
    town = HealingRing(nodes, **more)
    forecast = town.first.healing.forecast(town.ids[dead[0]])
    for index in dead:
        town.ring.crash(index)
    town.stays(reason)
    if len(dead) == 1:
        assert town.first.healing.outlook().obstacle == forecast


def test_a_keyspace_holds_up_healing_only_once_it_has_a_table():
    town = HealingRing(5)
    schema = town.first.schema
    town.ask(lambda done: schema.create_keyspace("scratch", 1, done=done))
    town.ask(lambda done: schema.create_keyspace("wide", 5, done=done))
    assert [town.first.healing.forecast(each) for each in town.ids] == [None] * 5
    town.ring.crash(4)
    town.has_out(4)
    town.is_whole()
    town.cql("CREATE TABLE scratch.t (k int PRIMARY KEY)")
    for key in range(20):  # No range of the new table is left to the node that is out.
        town.cql(f"INSERT INTO scratch.t (k) VALUES ({key})")
    obstacle = town.first.healing.forecast(town.ids[3])
    assert (obstacle.cause, obstacle.keyspace) == (Cause.QUORUM_WRITES, "scratch")


def test_one_copy_in_each_site_heals_only_without_local_writes():
    town = HealingRing(6, layout=in_sites("aabbcc"))
    everywhere = by_datacenter({"a": 1, "b": 1, "c": 1})
    town.ask(lambda done: town.first.change_requests.place("redis", everywhere, done))
    town.becomes(*range(6))
    town.ring.crash(5)
    town.has_out(5)
    town.is_whole()
    town.ask(lambda done: town.first.change_requests.place(PLAIN, everywhere, done))
    town.has_out(5)
    town.ring.crash(3)
    town.stays(f"may have some writes at LOCAL_QUORUM to keyspace {PLAIN}")


def test_a_leaver_that_has_died_holds_up_no_refill_and_no_other_leaver(monkeypatch):
    town = HealingRing(6, settings={"heal_after_s": 3_600})
    hold_up_changes(monkeypatch)
    town.leave(5)
    assert town.world.run(WAIT_MS, lambda: town.first.ring.view.change is not None)
    town.ring.crash(5)
    for key in town.keys:
        town.write(key, through=4)
    assert town.world.run(WAIT_MS, lambda: town.node(4).hints.count > 0)
    monkeypatch.undo()
    town.has_out()
    town.ring.lose_disk(1)
    assert town.world.run(WAIT_MS, lambda: not town.ring.machines[1].store.recovering)
    town.leave(4)
    town.becomes(0, 1, 2, 3, 5)
    town.is_whole()
    town.ring.start(5)
    town.becomes(0, 1, 2, 3)


@pytest.mark.parametrize("is_chain", [False, True])
def test_a_join_finishes_although_a_node_dies_again_while_it_comes_back_in(
    is_chain, monkeypatch
):
    town = HealingRing(5, layout={"is_chain": is_chain})
    town.ring.crash(4)
    town.has_out(4)
    hold_up_changes(monkeypatch)
    town.ring.start(4)
    assert town.world.run(WAIT_MS, lambda: town.first.ring.view.change is not None)
    newcomer = town.ring.add()
    assert town.world.run(WAIT_MS, lambda: town.ids[newcomer] in town.first.ring.members)
    town.ring.crash(4)
    monkeypatch.undo()
    town.has_out(4)
    assert town.first.ring.view.member(town.ids[newcomer]).tokens
    town.is_whole()


def test_an_old_copy_of_the_disk_of_a_node_that_is_out_brings_no_deleted_row_back():
    town = HealingRing(5)
    nodes = [machine.node for machine in town.ring.machines]

    def purge():
        rounds = [node.purging.rounds for node in nodes]
        for node in nodes:
            node.purging.interval_s, node.purging.settle_us = 1, 0
        assert town.world.run(
            WAIT_MS,
            lambda: all(a.purging.rounds >= b + 2 for a, b in zip(nodes, rounds, strict=True)),
        )
        for node in nodes:
            node.purging.interval_s = 0

    purge()
    store, copies = town.ring.machines[4].store, (SortedMap(), SortedMap())
    for copy, space in zip(copies, (store._records, store._states), strict=True):
        for key, value in space.values.items():
            copy.put(key, value)
    for key in town.keys:
        town.clients.write(town.ring.machines[0], key, ConsistencyLevel.ALL, delete=True)
    town.world.run(6_000)
    purge()
    town.ring.crash(4)
    town.has_out(4)
    town.ring.machines[4].store.adopt(*copies, set())
    town.ring.start(4)
    town.has_out()
    town.world.run(5_000)
    assert [town.read(key, ConsistencyLevel.ALL) for key in town.keys] == [None] * len(
        town.keys
    )


def test_a_node_that_is_out_takes_no_share_for_which_it_has_no_room(monkeypatch):
    town = HealingRing(5)
    town.ring.crash(4)
    town.has_out(4)

    def space(_, node):
        is_small = node == town.ids[4]
        return Space(
            0, 0 if is_small else 90 * MIB, MIB if is_small else 900 * MIB, 0, 0, -1, 0
        )

    monkeypatch.setattr(DiskSpace, "of", space)
    town.ring.start(4)
    assert town.world.run(WAIT_MS, lambda: "has room for" in town.node(4).healing.obstacle)
    assert town.first.ring.view.out == (town.ids[4],)
