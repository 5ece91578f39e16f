"""Under test: anel.node.health.stand_in, and reads beside a replica whose disk hangs."""

import pytest

from anel.coordinator.services import HOLDER_TIMEOUT_MS, SPECULATE_MS
from anel.data.consistency import ConsistencyLevel
from anel.errors import (
    ClientsFailure,
    Overloaded,
    ReplicaFailure,
    Unavailable,
    WriteFailed,
    WriteTimeout,
)
from anel.internode.messages import REPLY, MessageType
from anel.node.health.stand_in import _Outcome
from tests.kit.ring import QUORUM, WAIT_MS
from tests.simulation.scenarios.bugs.plain_ring import KEY, PlainRing

ONE, ALL = ConsistencyLevel.ONE, ConsistencyLevel.ALL


def with_stalled(*indexes):
    ring = PlainRing()
    for index in indexes:
        ring.ring.hang_disk(index)
    nodes = [ring.node(index) for index in range(3)]
    assert ring.world.run(
        WAIT_MS, lambda: all(len(node.membership.stalled) == len(indexes) for node in nodes)
    )
    return ring


def timed_get(ring, level, through):
    start_ns = ring.world.now_ns
    return ring.get(level=level, through=through), (ring.world.now_ns - start_ns) / 1e6


@pytest.mark.parametrize("level", [ONE, QUORUM], ids=str)
def test_a_node_whose_disk_hangs_writes_and_every_node_reads_that_at_once(level):
    ring = with_stalled(0)
    ring.write(level=level, through=0)
    for through in range(3):
        value, took_ms = timed_get(ring, level, through)
        assert value == b"v2"
        assert took_ms < SPECULATE_MS
    ring.ring.mend_disk(0)  # The peer has kept a hint.
    assert ring.world.run(WAIT_MS, lambda: ring.ring.held(ring.ring.machines[0], KEY) == b"v2")


@pytest.mark.parametrize("logged", [True, False])
def test_a_batch_is_passed_on_whole(logged):
    ring = with_stalled(0)
    node, sent = ring.node(0), []
    write = node.coordinator.write
    node.coordinator.write = lambda table, change, *_, **__: sent.append((table, change))
    for key in (b"a", b"b"):
        ring.begin_write(key)
    node.coordinator.write = write
    options = {"server_stamped": True, "logged": logged}
    assert (
        ring.outcome(lambda done: node.coordinator.batch(sent, QUORUM, done, **options)) is None
    )
    assert node.stand_in.passed == 1
    assert [ring.get(key, through=1) for key in (b"a", b"b")] == [b"v2", b"v3"]


def test_a_write_is_refused_if_no_peer_has_a_working_disk():
    ring = with_stalled(0, 1, 2)
    write = ring.begin_write()
    assert ring.world.run(10, lambda: write.refused)


def test_a_write_whose_peer_falls_silent_has_an_unknown_outcome():
    ring = with_stalled(0)
    ring.loses = lambda _, __, message: message[0] == MessageType.PASS_WRITE | REPLY
    write = ring.begin_write()
    ring.await_outcome(write)
    assert (write.acknowledged, write.refused) == (False, False)


@pytest.mark.parametrize(
    "failure",
    [
        Overloaded("busy"),
        WriteTimeout(QUORUM, 2, 1, write_type="BATCH"),
        WriteFailed("full", ALL, 3, 2, failures=[ReplicaFailure("db0")], write_type="BATCH"),
        WriteFailed("large", ONE, failures=[ClientsFailure("db1", 1)]),
    ],
    ids=str,
)
def test_the_client_gets_the_peers_error(failure):
    told = _Outcome.of(failure).failure()
    assert (type(told), vars(told)) == (type(failure), vars(failure))


def test_a_level_above_the_replication_stays_the_clients_fault():
    failure = Unavailable(ConsistencyLevel.THREE, 3, 2)
    failure.is_clients_fault = True
    assert _Outcome.of(failure).failure().is_clients_fault


@pytest.mark.parametrize("is_noticed", [True, False])
@pytest.mark.parametrize(("through", "slow"), [(0, 1), (0, 2), (1, 2), (2, 1)])
def test_a_slow_replica_takes_the_repair_that_a_hung_one_cannot(is_noticed, through, slow):
    ring = with_stalled(0) if is_noticed else PlainRing()
    ring.ring.hang_disk(0)
    ring.loses = lambda _, to, message: (to, message[0]) == (0, MessageType.MUTATE)
    ring.write(through=1)
    ring.loses = lambda by, _, message: (by, message[0]) == (slow, MessageType.READ_ROW | REPLY)
    assert ring.get(through=through) == b"v2"


def test_a_hung_replica_still_confirms_a_row_when_another_is_silent():
    ring = with_stalled(0)
    ring.loses = lambda by, _, __: by == 2
    assert ring.get(through=1) == b"v1"


def test_a_read_at_one_leaves_the_own_disk_before_its_hang_is_noticed():
    ring = PlainRing()
    ring.ring.hang_disk(0)
    ring.write(through=1)
    value, took_ms = timed_get(ring, ONE, through=0)
    assert value == b"v2"
    assert took_ms < HOLDER_TIMEOUT_MS + 2 * SPECULATE_MS
