"""Under test: what tools ask is answered as by redis-server 7.0.15, where it means something here."""

import pytest

from anel.doors.resp.server.tool_commands import COMMANDS
from tests.unit.doors.resp.fake_node import FakeConnection


@pytest.mark.parametrize(
    ("command", "answer"),
    [
        (b"WAIT 1 100", b":1\r\n"),
        (b"WAIT x 0", b"-ERR value is not an integer or out of range\r\n"),
        (b"WAIT 1 x", b"-ERR timeout is not an integer or out of range\r\n"),
        (b"WAIT 1 -1", b"-ERR timeout is negative\r\n"),
        (b"ROLE", b"*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n"),
        (b"SLOWLOG GET 10", b"*0\r\n"),
        (b"SLOWLOG LEN", b":0\r\n"),
        (b"LATENCY LATEST", b"*0\r\n"),
        (b"OBJECT ENCODING number", b"$3\r\nint\r\n"),
        (b"OBJECT ENCODING text", b"$6\r\nembstr\r\n"),
        (b"OBJECT ENCODING long", b"$3\r\nraw\r\n"),
        (b"OBJECT ENCODING none", b"$-1\r\n"),
        (b"OBJECT REFCOUNT text", b":1\r\n"),
        (b"OBJECT FOO text", b"-ERR unknown subcommand 'FOO'. Try OBJECT HELP.\r\n"),
        (b"MEMORY USAGE text", b":%d\r\n" % (64 + 4 + 2)),
        (b"MEMORY USAGE none", b"$-1\r\n"),
        (b"CONFIG RESETSTAT", b"+OK\r\n"),
    ],
)
def test_answers(client: FakeConnection, command: bytes, answer: bytes) -> None:
    client.send(b"MSET number 12 text ab long " + b"x" * 45)
    assert client.send(command) == answer


def test_a_random_key_is_any_of_those_there(client: FakeConnection) -> None:
    assert client.send(b"RANDOMKEY") == b"$-1\r\n"
    client.send(b"MSET a 1 b 2 c 3", b"DEL c")
    assert {client.send(b"RANDOMKEY") for _ in range(64)} == {b"$1\r\na\r\n", b"$1\r\nb\r\n"}


def test_a_monitor_is_shown_what_others_send_but_no_password(client: FakeConnection) -> None:
    assert "monitor" in {command.name for command in COMMANDS}
    monitor = FakeConnection(client.node, client.door)
    assert monitor.send(b"MONITOR") == b"+OK\r\n"
    client.send(b"AUTH secret", [b"SET", b"a", b'\r"\xff'], b"CONFIG GET x")
    assert monitor.take() == (
        b'+1700000000.000000 [0 127.0.0.1:5000] "SET" "a" "\\r\\"\\xff"\r\n'
    )
    assert monitor.send(b"RESET") == b"+RESET\r\n"
    client.send(b"PING")
    assert monitor.take() == b""


def test_waitaof_counts_copies_only_if_writes_wait_for_fsync() -> None:
    client = FakeConnection()
    client.node.waits_for_fsync = True
    assert client.send(b"WAITAOF 1 1 0") == b"*2\r\n:1\r\n" + client.send(b"WAIT 1 0")
    client.node.waits_for_fsync = False
    assert client.send(b"WAITAOF 0 1 0") == b"*2\r\n:0\r\n:0\r\n"
    assert client.send(b"WAITAOF 1 0 0").startswith(b"-ERR WAITAOF cannot be used")
