"""A keyspace is placed anew while a request looks its replicas up: it asks the later ones."""

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.data.replication import simple
from anel.data.schema.schema import Keyspace
from anel.env import Callback
from anel.internode.messages import MessageType
from anel.ring.token_map import Placement
from tests.unit.coordinator.cluster import TABLE, Cluster, Node


def place_anew_while_locating(node: Node, copies: int) -> None:
    """Let the next look-up take so long that the keyspace has other copies by then."""
    ring, schema = node.coordinator.services.ring, node.schema
    locate = ring.locate

    def slowly(token: int, replication: Placement, then: Callback) -> None:
        ring.locate = locate  # type: ignore[method-assign]
        first_copy = schema.keyspaces["shop"].first_copy
        schema.keyspaces["shop"] = Keyspace("shop", simple(copies), first_copy, (TABLE,))
        locate(token, replication, then)

    ring.locate = slowly  # type: ignore[method-assign]


def test_a_write_goes_to_the_later_replicas() -> None:
    cluster = Cluster(nodes=5, chord=True)
    place_anew_while_locating(cluster.nodes[0], 5)
    outcome = cluster.nodes[0].put(b"soap")
    cluster.run()
    assert outcome == [None]
    assert [node.has() for node in cluster.nodes] == [b"soap"] * 5


def test_a_write_in_first_copy_mode_goes_to_the_later_replicas() -> None:
    cluster = Cluster(nodes=5, chord=True, first_copy=True)
    place_anew_while_locating(cluster.nodes[0], 5)
    outcome = cluster.nodes[0].put(b"soap")
    cluster.run()
    assert outcome == [None]
    assert [node.has() for node in cluster.nodes] == [b"soap"] * 5


def test_a_read_asks_the_later_replicas() -> None:
    cluster = Cluster(nodes=5, chord=True)
    cluster.nodes[0].put(b"soap")
    cluster.run()
    place_anew_while_locating(cluster.nodes[0], 5)
    outcome = cluster.nodes[0].get(ConsistencyLevel.ALL)
    cluster.run()
    assert outcome == [b"soap"]
    asked = {to for _, to, message in cluster.sent if message[0] == MessageType.READ_ROW}
    assert asked == {1, 2, 3, 4}


def keep_waiting_for_the_clock(cluster: Cluster) -> Node:
    """Have what a node writes wait until `place_anew` has done its work."""
    node = cluster.nodes[0]
    node.ceiling_is_durable = False
    node.clock.last_us = node.clock.ceiling_us + 1
    return node


def place_anew(cluster: Cluster, copies: int) -> None:
    """Give the keyspace other copies, then let writes that wait for the clock go on."""
    for node in cluster.nodes:
        node.schema.keyspaces["shop"] = Keyspace("shop", simple(copies), False, (TABLE,))
    cluster.nodes[0].clock.ceiling_is_durable(1 << 60)
    cluster.run()


def test_a_write_that_waited_for_the_clock_goes_to_the_later_replicas() -> None:
    cluster = Cluster(nodes=5)
    outcome = keep_waiting_for_the_clock(cluster).put(b"soap")
    place_anew(cluster, 5)
    assert outcome == [None]
    assert [node.has() for node in cluster.nodes] == [b"soap"] * 5


@pytest.mark.parametrize("logged", [True, False])
def test_a_batch_that_waited_for_the_clock_goes_there_too(logged: bool) -> None:
    cluster = Cluster(nodes=5)
    node = keep_waiting_for_the_clock(cluster)
    outcome = node.put_batch({b"cart": b"soap", b"other": b"rope"}, logged=logged)
    place_anew(cluster, 5)
    assert outcome == [None]
    assert [node.has() for node in cluster.nodes] == [b"soap"] * 5
