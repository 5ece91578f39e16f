"""A follower that a commit has not needed takes its entries in batches."""

import pytest

from anel.internode.messages import MessageType
from anel.raft.election import HEARTBEAT_MS
from anel.raft.leading.standby import HEDGE_MS
from anel.simulation.world import MS, Weather
from tests.kit.groups import GroupRing

ENTRIES = (MessageType.GROUP_APPEND, MessageType.GROUP_APPENDS)


def quick_ring():
    ring = GroupRing()
    ring.ring.sync_ms_max = 0.2
    ring.world.weather = Weather(delay_ms_min=0.2, delay_ms_max=0.2)
    return ring


def ring_with_standby():
    """Return a ring whose leader holds an entry, and the followers with and without it."""
    ring = quick_ring()
    for _ in range(10):
        ring.add(0)
        for standby in (1, 2):
            if ring.member(0).lead.standbys.count_held(ring.ids[standby]):
                return ring, 3 - standby, standby
    raise AssertionError("no follower is on standby")


def count_messages(ring, writes):
    """Return how many messages carry entries, and how many acknowledge them."""
    kinds, transmit = [], ring.world.transmit

    def count(source, peer, message):
        kinds.append(message[0])
        transmit(source, peer, message)

    ring.world.transmit = count
    for _ in range(writes):
        ring.add(0)
    ring.world.run(3 * HEARTBEAT_MS)
    assert {ring.member(index).log.applied for index in range(3)} == {ring.member(0).log.last}
    return sum(map(kinds.count, ENTRIES)), kinds.count(MessageType.GROUP_APPEND_REPLY)


def test_lone_writes_wake_little_more_than_one_follower():
    entries, acknowledgements = count_messages(quick_ring(), 100)
    assert 100 < entries < 115
    assert 100 < acknowledgements < 115


def test_on_slow_links_every_follower_gets_each_entry_at_once():
    ring = GroupRing()
    ring.world.weather = Weather(delay_ms_min=HEDGE_MS, delay_ms_max=HEDGE_MS)
    ring.add(0)
    assert min(count_messages(ring, 50)) >= 100


def test_a_write_waits_for_no_heartbeat_when_the_other_follower_stalls():
    ring, prompt, _ = ring_with_standby()
    ring.cut_off(prompt)
    began_ns = ring.world.now_ns
    for _ in range(3):
        ring.add(0)
    assert ring.world.now_ns - began_ns < 3 * HEDGE_MS * MS


def test_a_read_at_the_standby_brings_its_entries():
    ring, _, standby = ring_with_standby()
    written, began_ns = ring.add(0).answer, ring.world.now_ns
    assert ring.get(standby).answer == written
    assert ring.world.now_ns - began_ns < HEDGE_MS * MS


@pytest.mark.parametrize("is_power_lost", [False, True])
def test_what_was_held_is_not_lost_with_the_leader(is_power_lost):
    ring, prompt, standby = ring_with_standby()
    written = ring.add(0).answer
    assert ring.member(standby).log.last < ring.member(0).log.last
    ring.stop(0)
    if is_power_lost:
        ring.stop(prompt, unsynced_stays=False)
        ring.start(prompt)
    assert ring.world.run(5_000, ring.leaders)
    assert ring.add(standby).answer == written + 1
