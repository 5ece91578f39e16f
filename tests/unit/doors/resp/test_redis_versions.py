"""A ring behaves as Redis 7.0 while a node runs release 0.6, and as Redis 7.2 from then on."""

import shlex

import pytest

from anel.doors.resp.programs import payload
from tests.unit.doors.resp.fake_lua import Interpreters, serve_scripts
from tests.unit.doors.resp.fake_node import FakeConnection

FILLING = (
    b"ZADD z 3.1 a",
    b"RPUSH l a",
    b"SADD s a",
    b"SADD n 1",
    b"XGROUP CREATE x g 0 MKSTREAM",
    b"XADD x 5 f v",
    b"XDEL x 5",
)
# A command, and a part of its reply before and after the last node's upgrade.
CHANGES = (
    (b"HELLO", b"7.0.15", b"7.2.11"),
    (b"INFO server", b"redis_version:7.0.15", b"redis_version:7.2.11"),
    (b"EVAL 'return redis.REDIS_VERSION' 0", b"7.0.15", b"7.2.11"),
    (b"EVAL 'return redis.REDIS_VERSION_NUM' 0", b":458767", b":459275"),
    (b"EVAL 'return {double = 3.1}' 0", b"3.1000000000000001", b"\n3.1\r"),
    (b"EVAL 'return redis.call(\"ECHO\", 3.1)' 0", b"3.1000000000000001", b"\n3.1\r"),
    (b'EVAL \'return redis.call("BLPOP", "l", 0)\' 1 l', b"not allowed", b"\na\r"),
    (b"EVAL 'return redis.call(\"WAIT\", 0, 0)' 0", b"not allowed", b":"),
    (b"ZSCORE z a", b"3.1000000000000001", b"\n3.1\r"),
    (b"ZINCRBY z 0 a", b"3.1000000000000001", b"\n3.1\r"),
    (b"ZSCAN z 0", b"3.1000000000000001", b"\n3.1\r"),
    (b"MULTI\r\nZRANGE z 0 0 WITHSCORES\r\nEXEC", b"3.1000000000000001", b"\n3.1\r"),
    (b"ZRANK z a WITHSCORE", b"upgrade all nodes", b"*2\r\n:0\r\n$3\r\n3.1\r\n"),
    (b"OBJECT ENCODING l", b"quicklist", b"listpack"),
    (b"OBJECT ENCODING s", b"hashtable", b"listpack"),
    (b"OBJECT ENCODING n", b"hashtable", b"intset"),
    (b"LPOS l a RANK -9223372036854775808", b"$-1", b"out of range"),
    (b"XSETID x 4", b"+OK", b"max_deleted_entry_id"),
    (b"XREADGROUP GROUP g c STREAMS x >\r\nXINFO CONSUMERS x g", b"*0", b"inactive\r\n:-1"),
    (b"XAUTOCLAIM x g c 0 0\r\nXINFO STREAM x FULL", b"consumers\r\n*0", b"active-time\r\n:-1"),
)


def send(client: FakeConnection, lines: bytes) -> bytes:
    commands = map(shlex.split, lines.decode().splitlines())
    return client.send(*([word.encode() for word in words] for words in commands))


def beside_0_6() -> FakeConnection:
    client = FakeConnection()
    client.node.is_beside_old = True
    serve_scripts(client.node, Interpreters())
    client.send(b"SELECT 1", *FILLING)
    return client


@pytest.mark.parametrize(("command", "before", "after"), CHANGES)
def test_a_reply_changes_when_the_last_node_is_upgraded(command, before, after):
    client = beside_0_6()
    assert before in send(client, command)
    client.node.is_beside_old = False
    assert after in send(client, command)


def test_no_program_has_the_flag_that_release_0_6_would_refuse(monkeypatch):
    client = beside_0_6()
    monkeypatch.setattr(payload.Flag, "MASK", 0xF0)
    for command, before, _ in CHANGES:
        assert before in send(client, command)


def test_a_stream_is_stored_as_release_0_6_can_read_it_until_the_upgrade():
    upgraded, client = FakeConnection(), beside_0_6()
    upgraded.send(*FILLING, b"XGROUP CREATECONSUMER x g c")
    dumped = upgraded.send(b"DUMP x").partition(b"\r\n")[2][:-2]
    assert client.send([b"RESTORE", b"x", b"0", dumped, b"REPLACE"]) == b"+OK\r\n"
    client.send(
        b"XADD x 6 f v", b"XREADGROUP GROUP g d STREAMS x >", b"XGROUP CREATECONSUMER x g e"
    )
    client.node.time_us += 1_000_000
    client.send(b"XREADGROUP GROUP g d STREAMS x 0")
    # Only a consumer whose two times differ has a longer row, and needs revision 3 of the format.
    assert (dumped[0], client.send(b"DUMP x").partition(b"\r\n")[2][0]) == (21, 19)
