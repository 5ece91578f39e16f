"""The purge of serial tables has a fence of its own, and is silent until a node is passed."""

import pytest

from anel.data import mutation, row
from anel.data.schema.schema import REDIS
from anel.internode.messages import Origin, Status
from anel.repair.purging import Phase, PurgeProgress
from anel.repair.serial_purging import META
from anel.simulation.ring import COLUMN, PLAIN, suffix_of, table_of
from tests.kit.passing import PassingRing


def purged_ring() -> tuple[PassingRing, int]:
    """Return a ring that has purged without node 2, and a timestamp from before that."""
    ring = PassingRing()
    ring.ring.create_plain_table()
    before = ring.node(0).clock.now()
    ring.stop(2)
    ring.purge_without(2)
    return ring, before


def late_write(ring: PassingRing, keyspace: str, issued: int) -> Status:
    node, heard = ring.node(1), []
    prefix = ring.ring.prefix(table_of(node, keyspace), b"late")
    value = row.encode([row.cell(COLUMN, b"old", issued)])
    change = mutation.one_row(issued, prefix, suffix_of(b"late"), value)
    node.replica.mutate(node.ring.epoch, Origin.HINT, change, lambda it, _: heard.append(it))
    ring.until(lambda: bool(heard))
    return heard[0]


def test_a_ring_without_a_mark_neither_stores_nor_gossips_it():
    node = PassingRing().node(0)
    assert node.store.get_meta(META) is None
    assert "serial_purge" not in node.membership.own.states


@pytest.mark.parametrize("restarts", [False, True])
def test_its_fence_refuses_old_serial_rows_and_takes_old_plain_ones(restarts):
    ring, before = purged_ring()
    if restarts:
        ring.world.run(1_000)
        ring.stop(1)
        ring.start(1)
    assert late_write(ring, REDIS, before) is Status.TOO_OLD
    assert late_write(ring, PLAIN, before) is Status.OK


def test_a_new_disk_learns_its_fence_with_the_other():
    ring, before = purged_ring()
    ring.ring.lose_disk(ring.indexes[1])
    ring.until(lambda: ring.node(1).replica.bounds.is_known)
    assert ring.node(1).replica.bounds.serial.fence > before


@pytest.mark.parametrize(
    ("own", "peer", "has_missed"),
    [
        ((10, Phase.DROPPED, 1, 15), (20, Phase.CLEAR, 2, 10), False),
        ((10, Phase.DROPPED, 1, 15), (20, Phase.CLOSED, 2, 0), True),
        ((20, Phase.CLEAR, 1, 10), (20, Phase.CLOSED, 2, 0), False),
        ((20, Phase.CLOSED, 1, 0), (20, Phase.SYNCED, 2, 20), False),
        ((20, Phase.CLOSED, 1, 0), (20, Phase.READY, 2, 25), True),
        ((20, Phase.CLOSED, 1, 0), (20, Phase.CLOSED, 3, 25), True),
        ((20, Phase.CLOSED, 1, 0), (30, Phase.BEGUN, 2, 20), True),
        ((20, Phase.CLOSED, 1, 20), (20, Phase.DROPPED, 2, 25), False),
    ],
)
def test_a_purge_is_missed_only_if_it_may_have_removed_something(own, peer, has_missed):
    assert PurgeProgress(*own).may_have_missed([PurgeProgress(*peer)]) == has_missed


@pytest.mark.parametrize(("previous", "has_missed"), [(10, False), (20, True)])
def test_a_peer_that_holds_up_a_purge_shows_which_one_came_before(previous, has_missed):
    peers = [PurgeProgress(30, Phase.CLOSED, 2, 0), PurgeProgress(30, Phase.CLEAR, 2, previous)]
    assert PurgeProgress(10, Phase.DROPPED, 1, 15).may_have_missed(peers) == has_missed
