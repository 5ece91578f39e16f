"""A ring answers like Redis 7.4 where that differs from Redis 7.0."""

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
    (b"HELLO", b"7.4.0"),
    (b"INFO server", b"redis_version:7.4.0"),
    (b"EVAL 'return redis.REDIS_VERSION' 0", b"7.4.0"),
    (b"EVAL 'return redis.REDIS_VERSION_NUM' 0", b":459776"),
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
    (
        b"EVAL 'for name in pairs(os) do assert(name == \"clock\") end return type(os.clock())' 0",
        b"number",
    ),
    (b"EVAL 'return redis.call(\"WAITAOF\", 0, 0, 0)' 0", b"*2\r\n:"),
    (b"HSET h novalues v\r\nHSCAN h 0 MATCH novalues", b"*2\r\n$8\r\nnovalues\r\n$1\r\nv"),
    (b"HSET h f v\r\nHSCAN h 0 NOVALUES COUNT 5", b"*1\r\n$1\r\nf"),
    (b"XREAD STREAMS x absent + +", b"*-1"),
    (
        b"XADD x 6 f v\r\nXADD x 7 f v\r\nXREAD COUNT 5 STREAMS x +",
        b"x\r\n*1\r\n*2\r\n$3\r\n7-0",
    ),
    (b"XADD x 6 f v\r\nXREAD BLOCK 0 STREAMS absent x + +", b"x\r\n*1\r\n*2\r\n$3\r\n6-0"),
    (b"XREADGROUP GROUP g c STREAMS x +", b"The + ID is meaningless"),
    (b"BITCOUNT absent x 1", b"not an integer"),
    (b"BITPOS absent 1 0 1 BITS", b"syntax error"),
    (b"CLIENT KILL MAXAGE 0", b"greater than 0"),
    (b"WATCH a b\r\nCLIENT INFO", b" watch=2 "),
    (b"WATCH a b\r\nINFO clients", b"pubsub_clients:0\r\nwatching_clients:1"),
)


def send(client: FakeConnection, lines: bytes) -> bytes:
    commands = map(shlex.split, lines.decode().splitlines())
    return client.send(*([word.encode() for word in words] for words in commands))


@pytest.mark.parametrize(("command", "reply"), CHANGES)
def test_a_reply_is_that_of_redis_7_4(command, reply):
    client = FakeConnection()
    client.node.waits_for_fsync = True
    serve_scripts(client.node, Interpreters())
    client.send(b"SELECT 1", *FILLING)
    assert reply in send(client, command)


def test_only_clients_of_the_given_age_are_killed():
    old = FakeConnection()
    old.node.time_us += 10_000_000
    young = FakeConnection(old.node, old.door)
    assert young.send(b"CLIENT KILL MAXAGE 11") == b":0\r\n"
    assert young.send(b"CLIENT KILL MAXAGE 10 SKIPME no") == b":1\r\n"
