"""A hidden batch is reissued as a whole, and spreads no timestamp of the future (CORRECTNESS 9)."""

import pytest

from anel.coordinator.batches.batch_reissue import PEER_LEAD_US
from anel.data import row
from anel.errors import WriteTimeout
from anel.internode.messages import REPLY, MessageType
from anel.limits import REISSUES_MAX, WRITE_TIMEOUT_MS
from tests.unit.coordinator.cluster import START_US, SUFFIX, Cluster, node_id

VALUES = {b"a": b"1", b"k": b"2", b"z": b"3"}
FUTURE_US = START_US + 3_600_000_000
RINGS = {
    "three copies": Cluster,
    "one node": lambda: Cluster(1, 1),
    "first copy": lambda: Cluster(first_copy=True),
}


@pytest.fixture(params=RINGS)
def cluster(request):
    return RINGS[request.param]()


def timestamps(cluster):
    """Return the timestamp of each partition, once every node has the batch's values."""
    found = set()
    for node in cluster.nodes:
        assert {key: node.has(key=key) for key in VALUES} == VALUES
        stored = (node.store.get(cluster.prefix(key) + SUFFIX) for key in VALUES)
        found.add(tuple(map(row.stamp_of, stored)))
    (only,) = found
    return only


def plant(cluster, key, timestamp):
    for node in cluster.nodes:
        node.plant(b"other", timestamp, key=key)


def overtaken_batch(cluster, **options):
    """Start a batch whose partition `a` has a write that the coordinator stamps just after it."""
    clock = cluster.nodes[0].clock
    later = clock.now() + 10
    plant(cluster, b"a", later)
    cluster.nodes[0].disk.pause()
    outcome = cluster.nodes[0].put_batch(VALUES, **options)
    clock.advance_to(later)
    cluster.nodes[0].disk.resume()
    return outcome


def deliver_one(cluster):
    source, target, message = cluster.wire.popleft()
    cluster.nodes[target].receive(node_id(source), message)


def deliver_until(cluster, holds):
    while not holds():
        deliver_one(cluster)


@pytest.mark.parametrize("logged", [True, False])
def test_a_batch_that_is_hidden_in_one_partition_keeps_one_timestamp(cluster, logged):
    outcome = overtaken_batch(cluster, logged=logged)
    cluster.run()
    assert outcome == [None]
    assert len(set(timestamps(cluster))) == 1
    assert cluster.nodes[0].coordinator.counters.reissues == len(VALUES)
    assert not any(len(node.batches) for node in cluster.nodes)
    assert cluster.nodes[0].coordinator.in_flight == 0


@pytest.mark.parametrize("logged", [True, False])
@pytest.mark.parametrize("is_overtaken", [True, False])
def test_a_cell_in_the_future_lifts_only_its_own_partition(cluster, logged, is_overtaken):
    plant(cluster, b"z", FUTURE_US)
    if is_overtaken:
        outcome = overtaken_batch(cluster, logged=logged)
    else:
        outcome = cluster.nodes[0].put_batch(VALUES, logged=logged)
    cluster.run()
    assert outcome == [None]
    first, second, dated = timestamps(cluster)
    assert first == second <= cluster.nodes[0].clock.last_us < FUTURE_US == dated - 1
    assert cluster.nodes[0].coordinator.counters.reissues == (3 if is_overtaken else 1)


def test_a_batch_waits_for_its_clock_to_pass_what_a_fast_peer_has_left(cluster):
    """That peer's batch may still be replayed in the other partitions."""
    ahead = cluster.nodes[0].clock.now() + PEER_LEAD_US // 2
    plant(cluster, b"a", ahead)
    outcome = cluster.nodes[0].put_batch(VALUES)
    cluster.run()
    assert outcome == []
    cluster.advance(PEER_LEAD_US // 1000)
    assert outcome == [None]
    (timestamp,) = set(timestamps(cluster))
    assert ahead < timestamp <= cluster.nodes[0].env.wall_us()


def test_a_reissue_is_logged_before_any_of_it_is_written():
    cluster = Cluster()
    outcome = overtaken_batch(cluster)
    deliver_until(cluster, lambda: cluster.nodes[0].coordinator.counters.reissues)
    written = cluster.count(MessageType.MUTATE)
    deliver_until(cluster, lambda: cluster.count(MessageType.MUTATE) > written)
    assert cluster.count(MessageType.BATCH_STORE | REPLY) == 4
    assert outcome == []


@pytest.mark.parametrize("trouble", ["replicas are down", "logs are full", "logs are silent"])
def test_a_failed_reissue_does_not_say_that_nothing_was_done(trouble):
    cluster = Cluster()
    outcome = overtaken_batch(cluster)
    deliver_until(cluster, lambda: cluster.count(MessageType.MUTATE))
    if trouble == "replicas are down":
        cluster.dead = [1, 2]
    for node in cluster.nodes[1:]:
        if trouble == "logs are full":
            node.batches.bytes_max = 0
        elif trouble == "logs are silent":
            node.mute(MessageType.BATCH_STORE)
    cluster.advance(WRITE_TIMEOUT_MS + 1)
    (failure,) = outcome
    assert isinstance(failure, WriteTimeout)
    assert failure.write_type == "BATCH"
    assert cluster.nodes[1].has(key=b"k") == VALUES[b"k"]
    assert cluster.nodes[0].coordinator.in_flight == 0


def test_a_batch_that_is_always_overtaken_ends():
    cluster = Cluster()
    coordinator = cluster.nodes[0]
    outcome = coordinator.put_batch(VALUES)
    while not outcome:
        plant(cluster, b"a", coordinator.clock.now())
        deliver_one(cluster)
    assert outcome == [None]
    assert coordinator.coordinator.counters.reissues == REISSUES_MAX * len(VALUES)
