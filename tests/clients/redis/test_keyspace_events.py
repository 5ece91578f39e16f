"""Under test: each command tells the keyspace events that it does in redis-server, to any node."""

import os
from collections.abc import Iterator

import pytest
import redis

from anel import testing
from tests.clients.kit.redis_client import SECONDS_MAX, redis_client
from tests.clients.kit.redis_compare import Connections, answer
from tests.clients.kit.redis_fuzz import CommandGenerator, Said, is_brief
from tests.clients.kit.redis_server import RedisServer

SEED = 1
COUNT = 20_000 if os.environ.get("ANEL_LONG") else 500
COMMANDS = """
SET a 1 | SET a 1 EX 100 | SET a 1 KEEPTTL | SET a 1 NX | SET a 1 XX GET | SETEX a 10 1
PSETEX a 10000 1 | SETNX n 1 | GETSET a 3 | GETEX a | GETEX a EX 10 | GETEX a PERSIST
GETEX a PERSIST | GETEX a EXAT 1 | MSET a 1 b 2 a 3 | MSETNX q 1 w 2 | MSETNX q 1 r 2 | APPEND a x
SETRANGE a 0 y | INCR i | DECR i | INCRBY i 0 | INCRBYFLOAT i 1.5 | INCR a | DEL a b none | SET a 1
UNLINK a | SET a 1 | SET b 2 | RENAME a b | RENAMENX b c | RENAME c c | COPY c d | COPY c d REPLACE
COPY c d | EXPIRE c 100 | PERSIST c | PERSIST c | EXPIRE c -1 | EXPIRE none 1 | GETDEL d
"""
ON_COLLECTIONS = """
LPUSH l a b | LSET l 0 x | LTRIM l 0 0 | LPOP l | RPUSH l a | LINSERT l BEFORE a b | LREM l 1 a
LMOVE l m LEFT RIGHT | RPUSH m z | LMOVE m m LEFT RIGHT | LPUSHX none a | SADD s a b | SADD s a
SREM s a | SMOVE s t b | SADD s 1 2 | SINTERSTORE u s t | SUNIONSTORE u s t | SINTERSTORE u s t
SPOP s 9 | HSET h a 1 b 2 | HSET h a 1 | HINCRBY h a 1 | HINCRBYFLOAT h a 1 | HSETNX h a 1
HDEL h a | HDEL h b
XGROUP CREATE s g 0 MKSTREAM | XREADGROUP GROUP g c STREAMS s > | XADD s MAXLEN 1 1 f 1
XADD s MAXLEN 1 2 f 1 | XREADGROUP GROUP g c STREAMS s > | XREADGROUP GROUP g c STREAMS s >
XCLAIM s g d 0 2 | XAUTOCLAIM s g e 0 0 | XACK s g 2 | XGROUP SETID s g 0 | XGROUP CREATE s g 0
XGROUP CREATECONSUMER s g z | XGROUP DELCONSUMER s g z | XGROUP DELCONSUMER s g z | XGROUP CREATE s h 0
XGROUP DESTROY s h | XGROUP DESTROY s h | XSETID s 9 | XTRIM s MAXLEN 0 | XDEL s 1 | XADD s 10 f 1 | XDEL s 10
"""


def _words(commands: str) -> Iterator[list[str]]:
    """Give commands whose keys, which are single letters or `none`, share a hash tag."""
    for line in commands.replace("\n", "|").split("|"):
        name, *rest = line.split() or [""]
        if name:
            # The events of a value that looks like a key are the same.
            yield [name, *(word if word[-1].isdigit() else _tagged(word) for word in rest)]


def _tagged(word: str) -> str:
    return f"{{tag}}{word}" if word == "none" or len(word) == 1 else word


def _events(writer: redis.Redis, reader: redis.Redis, commands: str) -> list[object]:
    """Run commands at one server and give what a client of another hears after each."""
    heard: list[object] = []
    reader.config_set("notify-keyspace-events", "KEAn")
    with reader.pubsub() as subscriber:
        subscriber.psubscribe("__keyevent@0__:*", "end")
        for _ in range(2):
            subscriber.get_message(timeout=SECONDS_MAX)
        for words in _words(commands):
            try:
                writer.execute_command(*words)
            except redis.ResponseError as error:
                heard.append(str(error))
            writer.publish("end", "")
            while (message := subscriber.get_message(timeout=SECONDS_MAX)) is not None:
                if message["channel"] == b"end":
                    break
                heard.append((" ".join(words), message["channel"], message["data"]))
    return heard


@pytest.mark.parametrize(("nodes", "commands"), [(3, COMMANDS), (1, COMMANDS + ON_COLLECTIONS)])
def test_events_are_those_of_redis(nodes: int, commands: str) -> None:
    with RedisServer() as server, testing.cluster(nodes) as ring:
        with redis_client(server.address) as real:
            expected = _events(real, real, commands)
        first, last = (redis_client(ring.nodes[at].address("resp")) for at in (0, -1))
        with first, last:
            assert _events(first, last, commands) == expected
            last.config_set("notify-keyspace-events", "")
            assert first.config_get("notify-keyspace-events") == {"notify-keyspace-events": ""}


def test_subscribers_hear_of_a_key_and_of_an_event() -> None:
    with testing.cluster(3) as ring:
        first, last = (redis_client(ring.nodes[at].address("resp")) for at in (0, 2))
        with first, last, last.pubsub() as subscriber:
            subscriber.subscribe("__keyspace@0__:a", "__keyevent@0__:del")
            first.set("a", 1)
            assert first.config_set("notify-keyspace-events", "Kg$") is True
            first.mset({"a": 1, "b": 1})
            first.delete("a", "b")
            with first.pipeline() as pipeline:
                pipeline.set("a", 2).incr("a").execute()
            heard = [subscriber.get_message(timeout=SECONDS_MAX) for _ in range(6)]
            data = [message["data"] for message in heard if message]
            assert data == [1, 2, b"set", b"del", b"set", b"incrby"]


class Overheard:
    """A server's answers to commands, replaced by the events that they caused."""

    def __init__(self, addresses: list[tuple[str, int]]) -> None:
        self._commands, self._marks = Connections(addresses), Connections(addresses)
        self._client = redis_client(addresses[0])
        self._client.config_set("notify-keyspace-events", "KEA")
        self._subscriber = self._client.pubsub()
        self._subscriber.psubscribe("__keyevent@0__:*", "end")
        for _ in range(2):
            self._subscriber.get_message(timeout=SECONDS_MAX)

    def events(self, said: Said) -> list[tuple[bytes, bytes]]:
        """Send a command, and return each of its events once, in any order.

        MSET writes a key of each hash tag once, however often it is named.
        """
        answer(self._commands, said)
        answer(self._marks, Said(said.connection, [b"PUBLISH", b"end", b""]))
        heard = []
        while (message := self._subscriber.get_message(timeout=SECONDS_MAX)) is not None:
            if message["channel"] == b"end":
                break
            heard.append((message["channel"].partition(b":")[2], message["data"]))
        return sorted({event for event in heard if event[0] != b"expired"})  # Redis is late.

    def close(self) -> None:
        self._subscriber.close()
        self._client.close()
        self._commands.close()
        self._marks.close()


def test_random_commands_tell_the_events_of_redis() -> None:
    with RedisServer() as server, testing.cluster(3) as ring:
        theirs = Overheard([server.address])
        ours = Overheard([node.address("resp") for node in ring.nodes[:2]])
        differing = []
        telling = 0
        expired: set[bytes] = set()  # Keys that have expired, and were not written since.
        for said in CommandGenerator(SEED).commands(COUNT):
            expected, got = theirs.events(said), ours.events(said)
            telling += bool(expected)
            name = said.words[0].upper()
            if name == b"FLUSHDB":  # Anel sends `del` for each key.
                got = [event for event in got if event[0] != b"del"]
            elif name in (b"DEL", b"UNLINK", b"EXEC"):
                # After an election, as on a new ring, a key that has just expired causes `del`.
                allowed = {(b"del", key) for key in expired} - set(expected)
                got = [event for event in got if event not in allowed]
            changed = {key for _, key in expected}
            expired = expired | changed if is_brief(said.words) else expired - changed
            if expected != got:
                differing.append((said, expected, got))
        theirs.close()
        ours.close()
        assert not differing, "\n".join(map(str, differing))
        assert telling > COUNT // 5


def test_a_key_that_is_set_after_its_deadline_causes_expired_at_any_node() -> None:
    with testing.cluster(3) as ring:
        first, last = (redis_client(ring.nodes[at].address("resp")) for at in (0, 2))
        with first, last, last.pubsub() as subscriber:
            first.config_set("notify-keyspace-events", "Ex")
            subscriber.subscribe("__keyevent@0__:expired")
            subscriber.get_message(timeout=SECONDS_MAX)
            first.set("overdue", 1, exat=1)
            first.set("due later", 1, px=50)
            heard = [subscriber.get_message(timeout=SECONDS_MAX) for _ in range(2)]
            assert [each["data"] for each in heard if each] == [b"overdue", b"due later"]
