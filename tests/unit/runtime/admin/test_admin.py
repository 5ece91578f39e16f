"""Under test: anel.runtime.admin.admin: what a node reports of a ring of Raft groups is true."""

import pytest

from anel.runtime.admin.admin import NodeAdmin
from anel.runtime.admin.measures import node_measures
from anel.runtime.admin.readiness import Readiness
from anel.runtime.admin.ring_orders import change_ring
from anel.simulation.checkers.sequential import Add, Get, Put
from anel.simulation.doors import backend_of
from anel.simulation.workloads.conditional_clients import (
    ConditionalClients,
    Result,
    Workload,
    partition_of,
)
from tests.kit.ring import WAIT_MS, WholeRing
from tests.kit.rounds_ring import RoundsRing


class ObservedRing(WholeRing):
    def __init__(self, nodes=3, view=None):
        super().__init__(nodes, rows=0, replication=min(nodes, 3), view=view)
        self.counters = ConditionalClients(self.ring)

    def result(self, number, action, through=0):
        key = partition_of(number, Workload.COUNT)
        request = self.counters.ask(self.ring.machines[through], key, action)
        assert self.world.run(WAIT_MS, lambda: request.result is not Result.NOTHING)
        return request.result

    def add(self, count, through=0):
        """Increment so many keys, one after the other, and return the results."""
        return [self.result(number, Add(1), through) for number in range(count)]

    def measured(self, metric, index=0):
        measures = node_measures(self.node(index))
        return {label: value for name, label, value in measures if name == metric}

    def status(self, index):
        return NodeAdmin(
            self.node(index),
            backend_of(self.node(index)),
            "test",
            is_ready=lambda: True,
            waits_for=str,
            lag_ms=float,
            own_measures=tuple,
        ).status()

    def debt(self):
        living = self.ring.living()
        return sum(self.measured("anel_debt_writes", each.index)[""] for each in living)

    def name(self, index):
        return f"node {self.ids[index].hex()[:8]}"


@pytest.fixture
def lagging():
    """A ring whose node 1 is down, and lacks 50 of 60 writes."""
    ring = ObservedRing()
    ring.add(10)
    ring.world.run(500)
    assert ring.world.run(WAIT_MS, lambda: (ring.debt(), ring.status(0).behind) == (0, []))
    ring.ring.crash(1)
    assert ring.add(50) == [Result.ANSWER] * 50
    ring.world.run(500)
    return ring


def test_writes_that_a_dead_node_lacks_are_reported_until_it_has_them(lagging):
    for _ in range(2):  # Also after the log has been truncated.
        assert lagging.debt() == 50
        for index in (0, 2):
            status = lagging.status(index)
            assert (
                f"{lagging.name(1)} lacks committed writes of its Raft groups" in status.behind
            )
        lagging.world.run(15_000)
    lagging.ring.start(1)
    assert lagging.world.run(WAIT_MS, lambda: not lagging.node(0).groups.lacks())
    lagging.world.run(10_000)
    assert (lagging.debt(), lagging.status(0).behind) == (0, [])


def test_the_last_living_member_still_counts_them(lagging):
    lagging.ring.crash(0)
    lagging.world.run(5_000)
    assert lagging.debt() == 50


def test_after_a_restart_nobody_claims_that_an_absent_node_has_everything(lagging):
    for index in (0, 2):
        lagging.ring.crash(index)
        lagging.ring.start(index)
    lagging.world.run(5_000)
    assert any("lack" in line and "Raft groups" in line for line in lagging.status(0).behind)


def test_a_log_that_lost_its_majority_is_named_with_its_remedy():
    ring = ObservedRing()
    ring.add(1)
    for index in (0, 1):
        ring.ring.crash(index)
    for index in (0, 1):
        ring.ring.lose_disk(index)
    for index in (0, 1):
        node = ring.node(index)
        assert ring.world.run(WAIT_MS, lambda node=node: bool(node.refill.waiting_for))
    for index in (0, 1):
        ring.node(index).refill.accept_loss()
        ring.node(index).groups.accept_loss()
    ring.world.run(15_000)
    assert ring.add(1, through=2) != [Result.ANSWER]
    readiness = [Readiness(ring.node(index), lambda: True) for index in range(3)]
    for index in range(3):
        status = ring.status(index)
        assert "Redis commands" in status.problems[0]
        assert status.keyspaces[0].levels["QUORUM"] == 0
        assert "anel ring --begin-log-anew" in status.next_step
        assert "anel ring --begin-log-anew" in readiness[index].lacks()

    ring.ask(lambda done: ring.node(2).log_recovery.begin([], done))
    assert ring.world.run(WAIT_MS, lambda: not any(each.lacks() for each in readiness))
    ring.world.run(10_000)
    assert ring.add(1, through=2) == [Result.ANSWER]
    status = ring.status(0)
    assert (status.problems, status.next_step, status.behind) == ([], "", [])


@pytest.mark.parametrize("nodes", [1, 3])
def test_every_request_is_counted_once_whatever_serves_it(nodes):
    ring = ObservedRing(nodes)
    before = ring.measured("anel_requests_total")
    ring.add(5)
    for number in range(5):
        ring.result(number, Put(1))
        ring.result(number, Get())
    after = ring.measured("anel_requests_total")
    assert {kind: after[kind] - before[kind] for kind in ("writes", "reads")} == {
        "writes": 10,
        "reads": 5,
    }
    assert not any(ring.measured("anel_requests_failed_total").values())


def test_every_failure_is_counted_once_whatever_serves_it():
    ring = ObservedRing()
    ring.cut((0, 1), (0, 2), (1, 0), (2, 0))
    assert Result.ANSWER not in ring.add(6)  # First they time out, then they are refused.
    assert sum(ring.measured("anel_requests_failed_total").values()) == 6


def test_the_progress_of_a_join_follows_the_rows_of_raft_groups():
    ring = ObservedRing()
    ring.add(100)
    newcomer = ring.ring.add()
    seen = []

    def is_over():
        if ring.measured("anel_ring_changing", newcomer)[""]:
            seen.append(ring.measured("anel_ring_change_percent", newcomer)[""])
        return ring.members() == {0, 1, 2, 3}

    assert ring.world.run(WAIT_MS, is_over)
    assert seen == sorted(seen)
    assert (seen[0], seen[-1]) == (0, 100)
    assert len(set(seen)) > 4


def test_a_node_that_routes_by_chord_looks_up_the_replicas_of_raft_groups():
    ring = ObservedRing(8)
    ring.ring.routing = "chord"
    ring.ring.crash(0)
    ring.ring.start(0)
    ring.world.run(3_000)
    assert ring.add(20) == [Result.ANSWER] * 20
    assert ring.status(0).chord.lookups > 0


def test_during_a_leave_the_next_step_is_to_let_it_end():
    town = ObservedRing(4)
    change_ring(town.node(0), "leave", town.node(3).settings.node.hex(), lambda _: None)
    assert town.world.run(WAIT_MS, lambda: town.node(0).ring.view.change is not None)
    assert town.status(0).next_step == "keep all nodes running until the ring change has ended"


def test_nothing_is_said_to_work_before_the_switch_to_raft_groups():
    status = ObservedRing.status(RoundsRing(), 0)
    assert not status.is_ready
    assert {keyspace.works for keyspace in status.keyspaces} == {"nothing"}
