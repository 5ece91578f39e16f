"""Under test: anel.doors.resp.short_way, which must answer just as the programs do."""

import pytest

from tests.unit.doors.resp.fake_node import FakeConnection


@pytest.fixture
def alone(client: FakeConnection) -> FakeConnection:
    """Make the client's node the only one that holds its keys."""
    client.node.programs.single_copy.is_here = True
    return client


def test_a_plain_set_and_get_run_no_program(alone: FakeConnection) -> None:
    assert alone.send(b"SET a 1", b"GET a", b"GET b") == b"+OK\r\n$1\r\n1\r\n$-1\r\n"
    assert alone.node.programs.programs == []


def test_neither_do_mset_and_mget_on_many_tags(alone: FakeConnection) -> None:
    alone.node.transactions.has_one_group = False
    pairs = [word for at in range(200) for word in (b"k%d" % at, b"%d" % at)]
    assert alone.send([b"MSET", *pairs, b"k0", b"last"]) == b"+OK\r\n"
    assert alone.send(b"MGET k0 none k199") == b"*3\r\n$4\r\nlast\r\n$-1\r\n$3\r\n199\r\n"
    assert alone.node.programs.programs == []
    assert alone.node.programs.single_copy.done == 203


def test_what_is_unusual_runs_as_a_program(alone: FakeConnection) -> None:
    assert alone.send(b"SET a 1 PX 1000") + alone.send(b"INCR a") == b"+OK\r\n:2\r\n"
    assert len(alone.node.programs.programs) == 2


def test_a_get_sees_when_a_value_ends(alone: FakeConnection) -> None:
    alone.node.transactions.has_one_group = False
    alone.send(b"SET a 1 PX 1000", b"SET b 1 PX 1000", b"SET b 2")
    assert alone.send(b"GET a", b"GET b") == b"$1\r\n1\r\n$1\r\n2\r\n"
    alone.node.pass_ms(1000)
    assert alone.send(b"GET a", b"GET b") == b"$-1\r\n$1\r\n2\r\n"
    assert len(alone.node.programs.programs) == 2


def test_a_set_under_something_later_is_done_by_a_program(alone: FakeConnection) -> None:
    alone.node.transactions.has_one_group = False
    alone.node.programs.single_copy.is_hidden = True
    assert alone.send(b"SET a 1", b"GET a") == b"+OK\r\n$1\r\n1\r\n"
    assert len(alone.node.programs.programs) == 1
    assert alone.send(b"MSET a 1 b 2", b"MGET a b") == b"+OK\r\n*2\r\n$1\r\n1\r\n$1\r\n2\r\n"
    assert len(alone.node.programs.programs) == 3


def test_replies_keep_their_order_while_a_set_waits_for_its_sync(
    alone: FakeConnection,
) -> None:
    alone.node.is_slow = True
    assert alone.send(b"SET a 1", b"SET b 2", b"PING") == b""
    alone.node.settle()
    assert alone.take() == b"+OK\r\n+OK\r\n+PONG\r\n"
