"""A write at ONE or LOCAL_ONE waits for a second copy while one can be had (CORRECTNESS 10)."""

import pytest

from anel.coordinator.services import RETRY_MS
from anel.data.consistency import ConsistencyLevel
from anel.data.replication import by_datacenter
from anel.errors import WriteTimeout
from anel.internode.messages import MessageType
from anel.limits import WRITE_TIMEOUT_MS
from tests.unit.coordinator.cluster import Cluster

ANY, ONE, LOCAL_ONE = ConsistencyLevel.ANY, ConsistencyLevel.ONE, ConsistencyLevel.LOCAL_ONE
WAIT_MS = WRITE_TIMEOUT_MS // 4
VALUES = {b"apple": b"red", b"plum": b"blue"}

WRITES = {
    "write": lambda node, level: node.put(b"soap", level),
    "write without a timestamp": lambda node, level: node.put(
        b"soap", level, server_stamped=True
    ),
    "unlogged batch": lambda node, level: node.put_batch(VALUES, level, logged=False),
    "logged batch": lambda node, level: node.put_batch(VALUES, level),
}


def with_paused_peers():
    cluster = Cluster()
    for node in cluster.nodes[1:]:
        node.disk.pause()
    return cluster


@pytest.mark.parametrize("level", [ONE, LOCAL_ONE])
@pytest.mark.parametrize("kind", WRITES)
def test_the_reply_comes_with_the_second_copy(kind, level):
    cluster = Cluster()
    for node in cluster.nodes[1:]:
        node.mute(MessageType.MUTATE)
    outcome = WRITES[kind](cluster.nodes[0], level)
    cluster.advance(WAIT_MS - 1)
    assert outcome == []
    cluster.nodes[1].hear(MessageType.MUTATE)
    cluster.repeat(MessageType.MUTATE)
    assert outcome == [None]


def test_any_is_answered_at_the_first_copy():
    assert with_paused_peers().nodes[0].put(b"soap", ANY) == [None]


def test_one_copy_suffices_after_a_quarter_of_the_timeout_and_hints_follow_at_its_end():
    cluster = with_paused_peers()
    node = cluster.nodes[0]
    outcome = node.put(b"soap", ONE)
    began = node.requests.oldest
    later = node.put(b"salt", ConsistencyLevel.ALL)
    cluster.advance(WAIT_MS)
    assert (outcome, later) == ([None], [])
    assert node.requests.oldest == began  # A purge still waits for it.
    cluster.advance(WRITE_TIMEOUT_MS - WAIT_MS - 1)
    assert not node.hints.targets
    cluster.advance(1)
    assert sorted(node.hints.targets) == [1, 1, 2, 2]
    assert outcome == [None]
    assert len(node.requests) == 0


@pytest.mark.parametrize("is_stored", [True, False])
def test_the_first_copy_has_the_whole_timeout(is_stored):
    cluster = with_paused_peers()
    cluster.nodes[0].disk.pause()
    outcome = cluster.nodes[0].put(b"soap", ONE)
    cluster.advance(WRITE_TIMEOUT_MS - 1)
    assert outcome == []
    if is_stored:
        cluster.nodes[1].disk.resume()
    cluster.advance(1)
    assert outcome == [None] if is_stored else isinstance(outcome[0], WriteTimeout)


@pytest.mark.parametrize("trouble", ["dead", "degraded", "cut", "refusing"])
def test_replicas_that_cannot_take_a_copy_are_not_awaited(trouble):
    cluster = with_paused_peers()
    if trouble in ("dead", "degraded"):
        getattr(cluster, trouble).extend([1, 2])
    outcome = cluster.nodes[0].put(b"soap", ONE)
    for number in (1, 2):
        cluster.nodes[number].replica.is_stalled = trouble == "refusing"
        if trouble == "cut":
            cluster.cut(0, number)
    cluster.run()
    assert outcome == [None]


@pytest.mark.parametrize(("level", "waits"), [(ONE, True), (LOCAL_ONE, False)])
def test_only_one_waits_for_another_datacenter(level, waits):
    places = [("north", "r1"), ("south", "r1")]
    cluster = Cluster(2, by_datacenter({"north": 1, "south": 1}), places=places)
    outcome = cluster.nodes[0].put(b"soap", level)
    assert outcome == ([] if waits else [None])
    cluster.run()
    assert outcome == [None]


def test_a_node_that_is_out_learns_the_ring_and_writes_to_the_present_replicas():
    cluster = Cluster()
    returned = cluster.nodes[0]
    for node in cluster.nodes[1:]:
        node.ring.move_to(2)
    outcome = returned.put(b"soap", LOCAL_ONE)
    cluster.run()
    assert outcome == []
    assert returned.ring.pulled
    returned.ring.move_to(2)
    cluster.advance(RETRY_MS)
    assert outcome == [None]
    assert [node.has() for node in cluster.nodes] == [b"soap"] * 3
