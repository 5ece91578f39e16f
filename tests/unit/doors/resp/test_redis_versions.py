"""A ring answers like Redis 7.2 where that differs from Redis 7.0."""

import shlex

import pytest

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
# A command, and a part of its reply.
CHANGES = (
    (b"HELLO", b"7.2.11"),
    (b"INFO server", b"redis_version:7.2.11"),
    (b"EVAL 'return redis.REDIS_VERSION' 0", b"7.2.11"),
    (b"EVAL 'return redis.REDIS_VERSION_NUM' 0", b":459275"),
    (b"EVAL 'return {double = 3.1}' 0", b"\n3.1\r"),
    (b"EVAL 'return redis.call(\"ECHO\", 3.1)' 0", b"\n3.1\r"),
    (b'EVAL \'return redis.call("BLPOP", "l", 0)\' 1 l', b"\na\r"),
    (b"EVAL 'return redis.call(\"WAIT\", 0, 0)' 0", b":"),
    (b"ZSCORE z a", b"\n3.1\r"),
    (b"ZINCRBY z 0 a", b"\n3.1\r"),
    (b"ZSCAN z 0", b"\n3.1\r"),
    (b"MULTI\r\nZRANGE z 0 0 WITHSCORES\r\nEXEC", b"\n3.1\r"),
    (b"ZRANK z a WITHSCORE", b"*2\r\n:0\r\n$3\r\n3.1\r\n"),
    (b"OBJECT ENCODING l", b"listpack"),
    (b"OBJECT ENCODING s", b"listpack"),
    (b"OBJECT ENCODING n", b"intset"),
    (b"LPOS l a RANK -9223372036854775808", b"out of range"),
    (b"XSETID x 4", b"max_deleted_entry_id"),
    (b"XREADGROUP GROUP g c STREAMS x >\r\nXINFO CONSUMERS x g", b"inactive\r\n:-1"),
    (b"XAUTOCLAIM x g c 0 0\r\nXINFO STREAM x FULL", b"active-time\r\n:-1"),
)


def send(client: FakeConnection, lines: bytes) -> bytes:
    commands = map(shlex.split, lines.decode().splitlines())
    return client.send(*([word.encode() for word in words] for words in commands))


@pytest.mark.parametrize(("command", "reply"), CHANGES)
def test_a_reply_is_that_of_redis_7_2(command, reply):
    client = FakeConnection()
    serve_scripts(client.node, Interpreters())
    client.send(b"SELECT 1", *FILLING)
    assert reply in send(client, command)
