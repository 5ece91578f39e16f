"""READONLY: reads see every acknowledged write, and fall back to level ONE without a majority."""

import pytest

from anel.data.consistency import ConsistencyLevel
from tests.kit.redis_doors import Doors
from tests.unit.doors.resp.fake_node import FakeConnection, FakeNode, open_door


def readonly_at(ring, index):
    client = ring.connect(index)
    assert client.send(b"READONLY") == b"+OK\r\n"
    return client


def is_error(reply):
    return reply.startswith(b"-")


def test_every_node_shows_the_write_that_was_just_acknowledged():
    ring = Doors()
    readers = [readonly_at(ring, index) for index in range(3)]
    for turn in range(30):
        ring.ask(turn // 10, f"MSET a {turn} b {turn}")
        reader = readers[turn % 3]
        assert ring.ask(reader, "GET a") == str(turn)
        ring.ask(turn // 10, f"SET b {-turn}")
        assert ring.ask(reader, "MGET a b") == [str(turn), str(-turn)]


@pytest.mark.parametrize("command", [b"GET a", b"MGET a b", b"EXISTS a"])
def test_reads_go_on_from_the_moment_that_the_majority_is_lost(command):
    ring = Doors()
    ring.ask(0, "MSET a 1 b 2")
    reader = readonly_at(ring, 0)
    before = ring.call(reader, command)
    ring.world.run(500)
    ring.cut_off(0)
    assert ring.world.run(60_000, lambda: sum(ring.doors[0].backend.liveness().values()) == 1)
    assert not ring.doors[0].backend.is_cut_off
    assert ring.call(reader, command) == before


@pytest.mark.parametrize("ending", [b"READWRITE", b"RESET"])
def test_only_readonly_reads_are_served_without_a_majority(ending):
    ring = Doors()
    ring.ask(0, "SET a 1")
    reader = readonly_at(ring, 0)
    ring.world.run(500)
    ring.cut_off(0)
    assert ring.world.run(60_000, lambda: ring.doors[0].backend.is_cut_off)
    assert ring.ask(reader, "GET a") == "1"
    assert ring.ask(reader, "KEYS *") == ["a"]
    assert is_error(ring.call(reader, b"SET a 2"))
    assert is_error(ring.call(ring.connect(0), b"GET a"))
    reader.send(ending)
    assert is_error(ring.call(reader, b"GET a"))


def test_one_dead_node_of_three_weakens_no_read():
    ring = Doors()
    ring.cut_off(2)
    assert ring.world.run(60_000, lambda: bool(ring.doors[0].backend.dead_nodes))
    readers = [readonly_at(ring, index) for index in range(2)]
    for turn in range(20):
        ring.ask(turn % 2, f"SET a {turn}")
        assert ring.ask(readers[1 - turn % 2], "GET a") == str(turn)


def test_a_weak_level_that_the_user_has_chosen_stays():
    node = FakeNode()
    client = FakeConnection(node, open_door(node, consistency=ConsistencyLevel.TWO))
    client.send(b"READONLY", b"GET a")
    assert node.levels == [("read", ConsistencyLevel.TWO)]
