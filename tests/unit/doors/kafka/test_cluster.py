"""Which brokers clients are told of, and which of them lead."""

from types import SimpleNamespace

import pytest

from anel.doors.kafka.cluster import Cluster
from anel.doors.kit.backend import NodePlace
from anel.limits import KAFKA_DEAD_BROKER_LISTED_MS
from tests.kit.nodes import address_of, node_id


def cluster_of(down, down_ms=KAFKA_DEAD_BROKER_LISTED_MS, nodes=3, closed=(), ring_epoch=1):
    """Return node 0's view; nodes 1, 2 and 0 hold every partition, and `closed` are no brokers."""
    places = [
        NodePlace(node_id(n), address_of(n), 0, n not in down, n == 0, n, down_ms * (n in down))
        for n in range(nodes)
    ]
    backend = SimpleNamespace(
        places=lambda door: [each for each in places if each.number not in closed],
        out_places=lambda door: [],
        liveness=lambda: {each.node: each.is_up for each in places},
        schema=SimpleNamespace(keyspace=lambda name: SimpleNamespace(replication=3)),
        leaders=lambda keyspace, token: [node_id(n) for n in (1, 2, 0)],
        replicas=lambda keyspace, token: [node_id(n) for n in (2, 0, 1)],
        ring_id=b"ring",
        ring_epoch=ring_epoch,
    )
    return Cluster(backend, address_of(0))


@pytest.mark.parametrize(
    ("down_ms", "listed"), [(0, [0, 1, 2]), (KAFKA_DEAD_BROKER_LISTED_MS, [0, 2])]
)
def test_a_dead_broker_leads_nothing_and_is_listed_for_a_while(down_ms, listed):
    cluster = cluster_of({1}, down_ms)
    assert [broker.id for broker in cluster.listed] == listed
    assert cluster.leader(b"group").id == 2


def test_a_node_that_is_cut_off_sends_clients_to_the_others():
    cluster = cluster_of({1, 2})
    assert cluster.is_cut_off
    assert [broker.id for broker in cluster.listed] == [0, 1, 2]
    assert cluster.leader(b"group").id == cluster.controller.id == 1


def test_nodes_without_the_port_count_towards_a_majority():
    assert cluster_of({1, 2}, closed={1}).leader(b"group").id == 2
    assert cluster_of({1}, closed={2}).leader(b"group").id == 0


def test_a_partition_is_led_from_the_side_that_has_most_of_its_replicas():
    cluster = cluster_of({1, 2, 3}, nodes=7)
    assert not cluster.is_cut_off
    assert cluster.leader(b"group").id == 1


def test_the_fingerprint_changes_with_whatever_can_move_a_leader():
    views = [
        cluster_of(()),
        cluster_of({1}),
        cluster_of((), closed={1}),
        cluster_of((), ring_epoch=2),
    ]
    assert len({each.fingerprint for each in views}) == len(views)
    assert cluster_of({1}, 0).fingerprint == cluster_of({1}).fingerprint
