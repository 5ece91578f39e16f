"""Snapshots and entries reach a distant member in few round trips, whatever is lost on the way."""

from random import Random

import pytest

from anel.coordinator.room import Room
from anel.internode.messages import MessageType
from anel.limits import GROUP_LOG_MS, KIB, MIB
from anel.simulation.world import MS
from tests.kit.far_groups import FarRing

DATA_BYTES = 12 * MIB
ROUND_TRIP_MS = 150


def fill(town, value_bytes=16 * KIB):
    random = Random(1)
    for first in range(0, DATA_BYTES // value_bytes, 8):
        keys = [b"k%d" % number for number in range(first, first + 8)]
        town.finish(*(town.call(0, b"set", key, random.randbytes(value_bytes)) for key in keys))


def rows(town, index):
    table = town.prefix[:16]
    return town.member(index).host.store.page(table, table + b"\xff" * 9, 1 << 30, 1 << 30)


def catch_up(town, *, away_ms=GROUP_LOG_MS + 1_000, loses=lambda _: False, **values):
    """Return the round trips and messages with which a far member catches up on all data."""
    town.stop(2)
    fill(town, **values)
    town.world.run(away_ms)
    town.place(2, ROUND_TRIP_MS, ROUND_TRIP_MS)
    messages = []

    def watch(source, peer, message):
        messages.extend([message] * (peer == 2))
        return message[0] == MessageType.LEAVES or (2 in (source, peer) and loses(message))

    town.loses = watch
    town.start(2)
    began_ns = town.world.now_ns
    assert town.world.run(90_000, lambda: town.member(2).log.applied == town.member(0).log.last)
    assert rows(town, 2) == rows(town, 0)
    return (town.world.now_ns - began_ns) / MS / ROUND_TRIP_MS, messages


@pytest.mark.parametrize("value_bytes", [16 * KIB, 96 * KIB])
def test_a_snapshot_takes_few_round_trips_and_sends_each_row_once(value_bytes):
    round_trips, messages = catch_up(FarRing(), value_bytes=value_bytes)
    assert round_trips < 40 < DATA_BYTES / (64 * KIB) / 4
    assert sum(map(len, messages)) < 1.1 * DATA_BYTES


def test_lost_pages_and_acknowledgements_are_made_up_for():
    random, kinds = Random(2), (MessageType.GROUP_SNAPSHOT, MessageType.GROUP_SNAPSHOT_REPLY)
    catch_up(FarRing(), loses=lambda message: message[0] in kinds and random.random() < 0.03)


def test_a_thin_link_is_filled_but_nothing_is_sent_twice():
    town = FarRing()
    town.finish(town.call(0, b"set", b"k", b"v"))
    fill_link = town.start

    def start(index):
        town.world.bulk_bytes_per_s = 2 * MIB
        fill_link(index)

    town.start = start
    round_trips, messages = catch_up(town)
    assert round_trips * ROUND_TRIP_MS < 1.6 * 1_000 * DATA_BYTES / (2 * MIB)
    assert sum(map(len, messages)) < 1.1 * DATA_BYTES


def test_entries_that_heartbeats_overtake_are_not_taken_for_lost():
    town = FarRing(30)
    town.world.bulk_bytes_per_s = 2 * MIB
    sent = []
    town.loses = lambda _, peer, message: sent.extend([len(message)] * (peer == 1))
    terms = town.member(0).log.term
    for number in range(4):
        assert town.finish(town.call(0, b"set", b"k%d" % number, bytes(MIB))) == [b"+OK\r\n"]
    assert sum(sent) < 4.1 * MIB
    assert town.member(0).log.term == terms


def test_a_large_entry_that_is_lost_is_sent_again():
    town = FarRing(30)
    lost = []
    town.loses = lambda _, peer, message: (
        len(message) > MIB and not (peer in lost or lost.append(peer))
    )
    assert town.finish(town.call(0, b"set", b"k", bytes(MIB))) == [b"+OK\r\n"]
    assert sorted(lost) == [1, 2]


def test_a_follower_that_had_no_room_for_a_large_entry_gets_it_later(monkeypatch):
    town = FarRing(30)
    with monkeypatch.context() as patch:
        patch.setattr(Room, "stands_aside", lambda _, node, __: node == town.ids[2])
        assert town.finish(town.call(0, b"set", b"k", bytes(MIB))) == [b"+OK\r\n"]
        town.world.run(1_000)
        assert town.member(2).log.last < town.member(0).log.last
    town.stop(1)
    assert town.finish(town.call(0, b"set", b"k", b"v")) == [b"+OK\r\n"]
