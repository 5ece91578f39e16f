"""Under test: what the Redis door is held against is what a real redis-server does."""

import random
from collections.abc import Iterator

import pytest

from anel.doors.resp.command_table import BY_NAME
from anel.doors.resp.declarations.later import LATER
from anel.doors.resp.protocol.glob import matcher
from tests.clients.kit.redis_server import RedisServer
from tests.unit.doors.resp.fake_node import FakeConnection
from tests.vectors.conversations import Conversation, array, load

pytestmark = pytest.mark.redis_server

CONVERSATIONS = load()
GLOBS = 300


@pytest.fixture(scope="module")
def server() -> Iterator[RedisServer]:
    with RedisServer() as started:
        yield started


@pytest.mark.parametrize("talk", CONVERSATIONS, ids=lambda talk: talk.title)
def test_the_recorded_answers_are_those_of_redis(
    server: RedisServer, talk: Conversation
) -> None:
    assert server.converse(talk).turns == talk.turns


def test_patterns_match_as_in_redis(server: RedisServer) -> None:
    seeded = random.Random("globs")
    keys = sorted(
        {"".join(seeded.choices("ab-]^\\*[", k=seeded.randint(1, 5))) for _ in range(300)}
    )
    with server.connect() as connection:
        server.ask(connection, b"FLUSHALL\r\n")
        server.ask(connection, b"".join(array([b"SET", key.encode(), b""]) for key in keys))
        for _ in range(GLOBS):
            pattern = "".join(seeded.choices("ab-]^\\*?[*?", k=seeded.randint(0, 7))).encode()
            connection.sendall(array([b"KEYS", pattern]))
            answer = _read_array(connection.makefile("rb"))
            matches = matcher(pattern)
            ours = {key.encode() for key in keys if matches(key.encode())}
            assert ours == answer, pattern


def _read_array(stream) -> set[bytes]:  # type: ignore[no-untyped-def]
    count = int(stream.readline()[1:])
    found = set()
    for _ in range(count):
        size = int(stream.readline()[1:])
        found.add(stream.read(size + 2)[:-2])
    return found


def test_the_reference_names_all_that_is_missing(server: RedisServer) -> None:
    """docs/reference/resp.md says that all other commands of Redis 7.2 work."""
    ours = {each.name for one in BY_NAME.values() for each in (one, *one.subcommands)}
    later = {name for names in LATER.values() for name in names.split()}
    with server.connect() as connection:
        answer, _ = server.ask(connection, array([b"COMMAND", b"LIST"]))
    theirs = {line for line in answer.decode().split() if line[0] not in "*$"}
    missing = {name for name in theirs - ours if name.partition("|")[0] not in later}
    assert "set" in theirs
    assert {name for name in missing if not name.endswith("|help")} == set()


@pytest.mark.parametrize("adding", [b"RPUSH", b"SADD", b"HSET", b"ZADD"])
def test_a_new_collection_has_the_encoding_that_redis_chooses(
    server: RedisServer, adding: bytes
) -> None:
    sizes = [(1, 64), (1, 65), (128, 4), (129, 4), (129, 0), (512, 0), (513, 0), (9, 999)]
    with server.connect() as connection:
        for count, width in sizes:
            members = [(b"%d" % number).ljust(width, b"x") for number in range(count)]
            if adding in (b"HSET", b"ZADD"):
                members = [
                    word for at, each in enumerate(members) for word in (b"%d" % at, each)
                ]
            commands = [
                [b"DEL", b"k"],
                [adding, b"k", *members],
                [b"OBJECT", b"ENCODING", b"k"],
            ]
            theirs = [server.ask(connection, array(words))[0] for words in commands][-1]
            assert FakeConnection().send(*commands).endswith(theirs), (count, width)
