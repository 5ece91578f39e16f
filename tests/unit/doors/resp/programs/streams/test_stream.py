"""Streams: ids in order, a beginning that is never walked over, and readers that all wake."""

import random

from anel.doors.resp.programs.streams.stream import Id
from tests.unit.doors.resp.fake_node import FakeConnection


def test_stored_ids_order_as_ids() -> None:
    seeded = random.Random(3)
    numbers = [0, 1, 255, 256, 1_700_000_000_000, (1 << 64) - 1]
    ids = [Id(seeded.choice(numbers), seeded.choice(numbers)) for _ in range(100)]
    assert sorted(ids) == sorted(ids, key=lambda each: each.name)
    assert [Id.of(each.name) for each in ids] == ids


def test_a_trimmed_stream_costs_as_little_as_at_first() -> None:
    connection = FakeConnection()
    for number in range(1, 300):
        connection.send(b"XADD s MAXLEN 3 %d f v" % number)
    before = connection.node.programs.rows_scanned
    connection.send(b"XADD s MAXLEN 3 300 f v", b"XRANGE s - + COUNT 1")
    assert connection.node.programs.rows_scanned - before < 10


def test_all_who_tail_a_stream_get_the_entry() -> None:
    first = FakeConnection()
    second, writer = (FakeConnection(first.node, first.door) for _ in range(2))
    writer.send(b"XADD s 1 f old")
    for each in (first, second):
        assert each.send(b"XREAD BLOCK 0 STREAMS s $") == b""
    writer.send(b"XADD s 2 f new")
    assert first.take() == second.take() != b""


def test_a_wrong_read_in_a_transaction_is_answered_as_such() -> None:
    connection = FakeConnection()
    connection.send(b"MULTI", b"XREAD FOO s 1")
    assert connection.send(b"EXEC") == b"*1\r\n-ERR syntax error\r\n"
