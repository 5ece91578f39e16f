"""Which brokers clients are told of, and which of them lead."""

from types import SimpleNamespace

import pytest

from anel.doors.kafka.cluster import Cluster
from anel.doors.kit.backend import NodePlace
from anel.limits import KAFKA_DEAD_BROKER_LISTED_MS
from tests.kit.nodes import address_of, node_id


@pytest.mark.parametrize(
    ("down_ms", "listed"), [(0, [0, 1, 2]), (KAFKA_DEAD_BROKER_LISTED_MS, [0, 2])]
)
def test_a_dead_broker_leads_nothing_and_is_listed_for_a_while(down_ms, listed):
    places = [NodePlace(node_id(n), address_of(n), 0, True, n == 0, n) for n in range(3)]
    places[1] = places[1]._replace(is_up=False, down_ms=down_ms)
    backend = SimpleNamespace(
        places=lambda door: places,
        schema=SimpleNamespace(keyspace=lambda name: name),
        replicas=lambda keyspace, token: [node_id(n) for n in (1, 2, 0)],
    )
    cluster = Cluster(backend, address_of(0))
    assert [broker.id for broker in cluster.listed] == listed
    assert cluster.leader(b"group").id == 2
