"""CLIENT PAUSE holds back commands on all nodes, and keeps their order."""

from tests.unit.doors.resp.fake_node import FakeConnection


def test_writes_wait_on_every_node_and_reads_go_on(client: FakeConnection) -> None:
    writer = FakeConnection()
    writer.node.door_calls.join(client.node.door_calls)
    assert client.send(b"CLIENT PAUSE 60000 WRITE") == b"+OK\r\n"
    assert writer.send(b"GET k", b"SET k 1", b"GET k") == b"$-1\r\n"
    assert client.send(b"CLIENT UNPAUSE") == b"+OK\r\n"
    writer.node.settle()
    assert writer.take() == b"+OK\r\n$1\r\n1\r\n"


def test_a_pause_of_all_commands_ends_by_itself(client: FakeConnection) -> None:
    assert (
        client.send(b"CLIENT PAUSE 60000", b"CLIENT PAUSE 1 WRITE", b"PING") == b"+OK\r\n" * 2
    )
    client.node.ring_timers(60_000)
    client.node.settle()
    assert client.take() == b"+PONG\r\n"


def test_only_a_transaction_that_writes_waits(client: FakeConnection) -> None:
    reader = FakeConnection(client.node, client.door)
    client.send(b"MULTI", b"SET k 1")
    replies = reader.send(b"CLIENT PAUSE 60000 WRITE", b"MULTI", b"GET k", b"EXEC")
    assert replies.endswith(b"*1\r\n$-1\r\n")
    assert client.send(b"EXEC") == b""
