"""Under test: anel.node.health.detour: the ring works around a half-sick node, and keeps one."""

import pytest

from anel.errors import OutcomeUnknown, Overloaded, WriteTimeout
from anel.limits import LOG_PROPOSE_MS, WRITE_TIMEOUT_MS
from anel.simulation.checkers.sequential import Put
from anel.simulation.workloads.conditional_clients import Result
from tests.kit.redis_doors import Doors
from tests.kit.ring import WAIT_MS
from tests.unit.doors.resp.state.test_sentinel import primary_of
from tests.unit.runtime.admin.test_admin import ObservedRing


def detoured(ring):
    return [each.index for each in ring.ring.living() if each.node.health.detour.reason]


def test_a_node_with_a_hung_disk_sends_its_clients_away_and_returns_without_them():
    ring = ObservedRing()
    ring.ring.hang_disk(0)
    assert ring.world.run(WAIT_MS, lambda: detoured(ring) == [0])
    assert ring.add(10, through=1) == [Result.ANSWER] * 10
    ring.ring.mend_disk(0)
    assert ring.world.run(WAIT_MS, lambda: not detoured(ring))


def test_a_node_that_is_cut_from_a_leader_sends_its_clients_away():
    ring = ObservedRing(5)
    ring.cut((0, 1), (1, 0))
    assert ring.world.run(WAIT_MS, lambda: detoured(ring) == [0, 1])
    assert ring.add(20, through=2) == [Result.ANSWER] * 20
    ring.world.heal()
    assert ring.world.run(WAIT_MS, lambda: not detoured(ring))


@pytest.mark.parametrize("fault", ["all disks hang", "two of five are dead"])
def test_what_troubles_all_nodes_alike_moves_no_client(fault):
    ring = ObservedRing(5)
    for index in range(5) if fault == "all disks hang" else (3, 4):
        (ring.ring.hang_disk if fault == "all disks hang" else ring.ring.crash)(index)
    assert set(ring.add(10)) != {Result.ANSWER}
    ring.world.run(20_000)  # An idle disk is tried only now and then.
    assert not ring.world.run(10_000, lambda: bool(detoured(ring)))


def test_one_machine_keeps_its_clients_when_each_has_a_sick_process():
    ring = ObservedRing(4)
    for index in range(4):
        ring.node(index).membership.update(machine=f"db{index // 2}", process=index % 2)
    ring.ring.hang_disk(0)
    assert ring.world.run(WAIT_MS, lambda: detoured(ring) == [0])
    ring.ring.hang_disk(2)
    assert ring.world.run(WAIT_MS, lambda: len(ring.node(0).membership.stalled) == 2)
    ring.world.run(2_000)
    assert not detoured(ring)


def test_sentinels_name_another_primary_and_the_sick_one_closes_its_connections():
    ring = Doors()
    for index in range(3):
        ring.node(index).membership.update(resp=f"db{index}:6379")
    ring.world.run(5_000)
    sick = primary_of(ring)
    client = ring.connect(sick)
    ring.ring.hang_disk(ring.indexes[sick])
    assert ring.world.run(WAIT_MS, lambda: client.is_closed)
    ring.world.run(1_000)
    assert sick not in {primary_of(ring, through) for through in range(3)}


def create(ring, through, name, within_ms):
    schema = ring.node(through).schema
    return ring.outcome(lambda done: schema.create_keyspace(name, 1, done=done), within_ms)


@pytest.mark.parametrize("sick", range(3))
def test_a_schema_change_through_any_node_does_not_wait_for_a_stalled_one(sick):
    ring = ObservedRing()
    ring.ring.hang_disk(sick)
    ring.world.run(25_000)
    for through in range(3):
        assert create(ring, through, f"shop{through}", within_ms=200) is None


@pytest.mark.parametrize("nodes", [1, 3])
def test_a_schema_change_is_answered_when_its_nodes_disk_has_only_just_stopped(nodes):
    ring = ObservedRing(nodes)
    ring.ring.hang_disk(0)
    outcome = create(ring, 0, "shop", within_ms=LOG_PROPOSE_MS + 2 * WRITE_TIMEOUT_MS)
    assert (outcome is None) == (nodes > 1)


@pytest.mark.parametrize("nodes", [1, 3])
def test_every_write_through_a_hung_disk_is_answered_by_its_deadline(nodes):
    ring = ObservedRing(nodes)
    ring.write(b"k")
    ring.ring.hang_disk(0)
    # The first is stored, the next waits for the clock, and the last finds the disk stalled.
    for _ in range(3):
        ring.clients.write(ring.ring.machines[0], b"k", timestamp=ring.node(0).clock.now())
        ring.world.run(WRITE_TIMEOUT_MS + (1 if nodes == 1 else 100))  # For the peer.
        assert not ring.node(0).coordinator.in_flight
    failed = ring.measured("anel_requests_failed_total")
    assert (failed[WriteTimeout.code], failed[Overloaded.code]) == (
        (1, 2) if nodes == 1 else (0, 0)
    )


def test_a_set_on_the_only_copy_has_an_unknown_outcome_if_its_fsync_hangs():
    ring = ObservedRing(1)
    ring.add(1)
    ring.ring.hang_disk(0)
    assert ring.result(0, Put(1)) is Result.UNKNOWN
    assert ring.measured("anel_requests_failed_total")[OutcomeUnknown.code] == 1
