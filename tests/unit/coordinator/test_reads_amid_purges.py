"""Replicas purge one after the other, and a read must not give the first ones their garbage back."""

import pytest

from anel.coordinator.read_executor import ReadExecutor
from anel.data import row
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import PARTITION_DELETION, one_row
from tests.unit.coordinator.cluster import START_US, SUFFIX, TABLE, Cluster
from tests.unit.coordinator.test_page import delete, live_keys, walk

ALL = ConsistencyLevel.ALL
DELETED_US = START_US - 10


def purged_on_one_node(instant: int) -> Cluster:
    """Return a ring of which only node 2 lacks a deleted row and a deleted partition."""
    cluster = Cluster()
    deletion = row.encode([row.row_deletion(DELETED_US, DELETED_US)])
    for number in (0, 1):
        node = cluster.nodes[number]
        node.store.apply(one_row(DELETED_US, cluster.prefix(b"cart"), SUFFIX, deletion))
        node.plant(b"v", DELETED_US - 1, key=b"covered")
        delete(cluster, number, b"covered", PARTITION_DELETION, DELETED_US)
    cluster.nodes[0].replica.bounds.ready_for = instant
    return cluster


def rows_of_node_2(cluster: Cluster) -> int:
    return cluster.nodes[2].store.summary(TABLE.id).rows


@pytest.mark.parametrize(("instant", "repaired"), [(DELETED_US, 0), (DELETED_US - 1, 1)])
def test_a_row_is_repaired_unless_it_was_purged(instant: int, repaired: int) -> None:
    cluster = purged_on_one_node(instant)
    for node in cluster.nodes:  # Without tombstones in the table, a row is read by itself.
        node.store.summary(TABLE.id).has_tombstones = False
    outcome = cluster.nodes[0].get(ALL)
    cluster.run()
    assert len(outcome) == 1
    assert rows_of_node_2(cluster) == repaired


@pytest.mark.parametrize(("instant", "repaired"), [(DELETED_US, 0), (DELETED_US - 1, 3)])
def test_a_page_is_repaired_except_for_what_was_purged(instant: int, repaired: int) -> None:
    cluster = purged_on_one_node(instant)
    cluster.nodes[0].plant(b"v", START_US, key=b"new")
    assert live_keys(walk(cluster)) == [b"new" + SUFFIX]
    assert rows_of_node_2(cluster) == 1 + repaired


def test_a_replica_gets_a_purged_tombstone_if_it_has_a_row_under_it() -> None:
    cluster = purged_on_one_node(DELETED_US)
    cluster.nodes[2].plant(b"v", DELETED_US - 1, key=b"covered")
    assert live_keys(walk(cluster)) == []
    assert rows_of_node_2(cluster) == 3


@pytest.mark.parametrize("is_planted", [False, True])
@pytest.mark.parametrize("reads_pages", [False, True])
def test_a_row_that_was_read_as_deleted_stays_so(monkeypatch, is_planted, reads_pages) -> None:
    """The planted bug takes a deletion for purged before all replicas have confirmed it."""
    if is_planted:
        monkeypatch.setattr(ReadExecutor, "_purged_to", lambda _: START_US)
    cluster = Cluster()
    deletion = row.encode([row.row_deletion(DELETED_US, DELETED_US)])
    cluster.nodes[0].store.apply(one_row(DELETED_US, cluster.prefix(b"cart"), SUFFIX, deletion))
    cluster.nodes[2].plant(b"v", DELETED_US - 1)
    for node in cluster.nodes:
        node.replica.bounds.ready_for = DELETED_US - 2
        node.store.summary(TABLE.id).has_tombstones = reads_pages
    seen = []
    for absent in (2, 0):
        cluster.dead = [absent]
        outcome = cluster.nodes[1].get()
        cluster.run()
        seen += outcome
    assert seen == [None, b"v" if is_planted else None]
