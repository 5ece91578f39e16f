"""Bitmaps: what a command on long strings costs."""

import tracemalloc

from tests.unit.doors.resp.fake_node import FakeConnection


def test_bitop_of_one_long_and_many_short_strings_takes_little_memory() -> None:
    client = FakeConnection()
    client.send(b"SELECT 1", b"SETBIT long 8000000 1")
    keys = [b"%d" % number for number in range(100)]
    client.send(*(b"SETBIT %b %b 1" % (key, key) for key in keys))
    tracemalloc.start()
    try:
        assert client.send([b"BITOP", b"OR", b"all", b"long", *keys]) == b":1000001\r\n"
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak < 20_000_000
    assert client.send(b"BITCOUNT all", b"BITPOS all 0") == b":101\r\n:100\r\n"


def test_what_changes_no_bit_writes_nothing() -> None:
    client = FakeConnection()
    other = FakeConnection(client.node, client.door)
    client.send(b"SETBIT k 9 1", b"WATCH k", b"MULTI", b"GETBIT k 9")
    other.send(b"SETBIT k 9 1", b"SETBIT k 8 0", b"BITFIELD k OVERFLOW FAIL INCRBY u2 8 9")
    assert client.send(b"EXEC") == b"*1\r\n:1\r\n"
    client.send(b"WATCH k", b"MULTI", b"GETBIT k 9")
    other.send(b"SETBIT k 16 0")
    assert client.send(b"EXEC") == b"*-1\r\n"
