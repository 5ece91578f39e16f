"""A hidden batch is restamped as a whole, and spreads no timestamp of the future (CORRECTNESS 9)."""

import gc
import weakref

import pytest

from anel.coordinator import lifts
from anel.coordinator.stamping import PEER_LEAD_US
from anel.data import row
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import decode, one_row
from anel.internode.messages import MUTATE, MessageType
from tests.unit.coordinator.cluster import START_US, SUFFIX, TABLE, Cluster, node_id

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


def overtaken_batch(cluster, logged=True):
    """Start a batch whose partition `a` has a write that the coordinator stamps just after it."""
    clock = cluster.nodes[0].clock
    later = clock.now() + 10
    plant(cluster, b"a", later)
    now = clock.last_us
    changes = [
        (TABLE, one_row(now, cluster.prefix(key), SUFFIX, cluster.nodes[0].row(value, now)))
        for key, value in VALUES.items()
    ]
    clock.advance_to(later)
    outcome = []
    cluster.nodes[0].coordinator.batch(
        changes, ConsistencyLevel.QUORUM, outcome.append, server_stamped=True, logged=logged
    )
    return outcome


def deliver_one(cluster):
    source, target, message = cluster.wire.popleft()
    cluster.nodes[target].receive(node_id(source), message)


@pytest.mark.parametrize("logged", [True, False])
def test_a_batch_that_is_hidden_in_one_partition_keeps_one_timestamp(cluster, logged):
    outcome = overtaken_batch(cluster, logged=logged)
    cluster.run()
    assert outcome == [None]
    assert len(set(timestamps(cluster))) == 1
    assert cluster.nodes[0].coordinator.counters.restamps == len(VALUES)
    assert not any(len(node.batches) for node in cluster.nodes)
    assert cluster.nodes[0].coordinator.in_flight == 0


@pytest.mark.parametrize("logged", [True, False])
@pytest.mark.parametrize("is_overtaken", [True, False])
def test_a_cell_in_the_future_lifts_only_its_own_partition(cluster, logged, is_overtaken):
    plant(cluster, b"z", FUTURE_US)
    if is_overtaken:
        outcome = overtaken_batch(cluster, logged=logged)
    else:
        outcome = cluster.nodes[0].put_batch(VALUES, logged=logged, server_stamped=True)
    cluster.run()
    assert outcome == [None]
    first, second, dated = timestamps(cluster)
    assert first == second <= cluster.nodes[0].clock.last_us < FUTURE_US
    assert FUTURE_US < dated <= FUTURE_US + len(cluster.nodes)


def test_a_batch_waits_for_its_clock_to_pass_what_a_fast_peer_has_left(cluster):
    """That peer's batch may still be replayed in the other partitions."""
    ahead = cluster.nodes[0].clock.now() + PEER_LEAD_US // 2
    plant(cluster, b"a", ahead)
    outcome = cluster.nodes[0].put_batch(VALUES, server_stamped=True)
    cluster.run()
    assert outcome == []
    cluster.advance(PEER_LEAD_US // 1000)
    assert outcome == [None]
    (timestamp,) = set(timestamps(cluster))
    assert ahead < timestamp <= cluster.nodes[0].env.wall_us()


@pytest.mark.parametrize("coordinators", [(0, 1, 2), (0, 0, 0), (1, 2, 1, 2)])
def test_concurrent_batches_beside_a_cell_in_the_future_do_not_tie(coordinators):
    cluster = Cluster()
    plant(cluster, b"z", FUTURE_US)
    outcomes = [cluster.nodes[at].put_batch(VALUES, server_stamped=True) for at in coordinators]
    cluster.run()
    assert outcomes == [[None]] * len(coordinators)
    written = [
        sent[MUTATE.size :] for *_, sent in cluster.sent if sent[0] == MessageType.MUTATE
    ]
    stamps = {row.stamp_of(decode(each).records[0][1]) for each in written}
    assert sum(stamp > FUTURE_US for stamp in stamps) == len(coordinators)


def test_a_node_uses_no_lift_twice_and_remembers_only_the_latest(monkeypatch):
    monkeypatch.setattr(lifts, "_USED_MAX", 8)
    own = Cluster().nodes[1].coordinator.services.lifts
    found = [own.above(7, dominant) for dominant in (300, 299, 303, 300, 306)]
    assert found == [301, 304, 307, 310, 313]
    assert [own.above(token, 300) for token in range(8, 16)] == [301] * 8
    assert own.above(7, 300) == 301


@pytest.mark.parametrize("is_batch", [False, True])
def test_no_purge_passes_between_the_probes_and_the_writes(is_batch):
    cluster = Cluster()
    node = cluster.nodes[0]
    if is_batch:
        outcome = node.put_batch(VALUES, server_stamped=True)
    else:
        outcome = node.put(b"1", server_stamped=True)
    last = node.requests.last
    while not outcome:
        assert node.requests.oldest <= last
        deliver_one(cluster)
    cluster.run()
    assert node.requests.oldest > node.requests.last


def test_a_stamped_write_is_freed_without_the_garbage_collector(cluster):
    """Large mutations are few objects, so hundreds of MiB would wait for a collection."""

    def done(failure):
        outcomes.append(failure)

    outcomes, is_alive, node = [], weakref.ref(done), cluster.nodes[0]
    now = node.clock.now()
    changes = [(TABLE, one_row(now, cluster.prefix(b"a"), SUFFIX, node.row(b"1", now)))]
    gc.disable()
    try:
        node.coordinator.batch(
            changes, ConsistencyLevel.QUORUM, done, server_stamped=True, logged=False
        )
        del done
        cluster.run()
        assert (outcomes, is_alive()) == ([None], None)
    finally:
        gc.enable()
