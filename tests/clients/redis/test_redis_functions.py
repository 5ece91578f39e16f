"""Under test: FUNCTION and FCALL on a ring of three, beside redis-server."""

import shlex
from collections.abc import Iterator

import pytest

from anel.testing.local_ring import LocalRing
from tests.clients.kit.redis_client import redis_client
from tests.clients.kit.redis_compare import Connections, compare
from tests.clients.kit.redis_fuzz import Said
from tests.clients.kit.redis_server import RedisServer

pytestmark = pytest.mark.redis_server

HEAD, REGISTER = "#!lua name=one\n", "redis.register_function"
HEADS = (
    *("return 1", "#!lua name=one", "#!\n", "#!js name=one\n", "#!lua\n", "#!lua foo=1\n"),
    *(
        "#!lua name=a name=b\n",
        "#!lua name=a-b\n",
        "#!lua name=\n",
        '#!LUA NAME="q"\n',
        '#!lua "\n',
    ),
)
BODIES = (
    *("", "x x", "redis.call('PING')", "local a = string.len", "a = 1", "redis.a = 1"),
    "redis.log(redis.LOG_DEBUG, redis.REDIS_VERSION)",
    f"{REGISTER}('a', function() end) {REGISTER}('a', function() end)",
)
REGISTRATIONS = (
    *("()", "(1, 2, 3)", "('a')", "({}, function() end)", "('a', 1)", "('a-', function() end)"),
    *("{1}", "{x=1}", "{function_name={}}", "{description={}}", "{callback=1}", "{flags=1}"),
    *("{flags={'x'}}", "{flags={1}}", "{}", "{function_name='a'}"),
)
FUNCTIONS = (
    "('f', function(keys, args) return {keys, args, cjson.encode({1}), math.floor(1.5)} end)",
    "('f', function(keys, args) local n = redis.call('INCR', keys[1]) return n end)",
    "('f', function()\n error('boo') end)",
    "('f', function() return KEYS end)",
    "('f', function() x = 1 end)",
    f"('f', function() {REGISTER}('g', function() end) end)",
    "('f', function() local found = redis.call('NOPE') end)",
    "{function_name='f', description='', flags={'allow-stale', 'no-writes'},"
    " callback=function(keys) local n = redis.call('INCR', keys[1]) end}",
    "{function_name='F', description='reads', flags={'no-writes'},"
    " callback=function(keys) return redis.call('GET', keys[1]) end}",
)
CALLS = "FCALL f 1 k a|FCALL_RO f 1 k|FUNCTION LIST WITHCODE|FUNCTION STATS"
OTHERS = (
    "FCALL x y|FCALL f x|FCALL f -1|FCALL f 2 a|FCALL f|MULTI|FCALL f 1 k|FCALL x 0|EXEC"
    "|FUNCTION LIST LIBRARYNAME|FUNCTION LIST x|FUNCTION LIST LIBRARYNAME o*|FUNCTION LIST LIBRARYNAME x"
    "|FUNCTION LIST WITHCODE WITHCODE|FUNCTION KILL|FUNCTION DELETE x|FUNCTION FLUSH x|FUNCTION FLUSH a b"
    "|FUNCTION RESTORE x|FUNCTION RESTORE x y|FUNCTION RESTORE x y z|FUNCTION HELP x|FUNCTION LOAD x y"
    "|HELLO 3|FUNCTION LIST|FUNCTION STATS|FUNCTION DELETE one|FCALL f 0|FUNCTION FLUSH SYNC"
)


@pytest.fixture(scope="module")
def server() -> Iterator[RedisServer]:
    with RedisServer() as started:
        yield started


def conversation() -> Iterator[list[str]]:
    wrong = [*BODIES, *(REGISTER + each for each in REGISTRATIONS)]
    for code in (*HEADS, *(HEAD + body for body in wrong)):
        yield ["FUNCTION", "LOAD", code]
    for function in FUNCTIONS:
        yield ["FUNCTION", "LOAD", "replace", HEAD + REGISTER + function]
        yield from map(shlex.split, CALLS.split("|"))
    for name in ("one", "two"):
        yield ["FUNCTION", "LOAD", f"#!lua name={name}\n{REGISTER}('f', function() end)"]
    yield from map(shlex.split, OTHERS.split("|"))


def test_the_replies_are_those_of_redis(server: RedisServer, ring: LocalRing) -> None:
    theirs, ours = Connections([server.address]), Connections([ring.nodes[0].address("resp")])
    commands = [Said(0, [word.encode() for word in words]) for words in conversation()]
    assert compare(theirs, ours, commands).differences == []
    theirs.close()
    ours.close()


def test_libraries_move_in_and_out(server: RedisServer, ring: LocalRing) -> None:
    theirs = redis_client(server.address)
    first, second, third = (redis_client(node.address("resp")) for node in ring.nodes[:3])
    for name in "ab":  # Repetitive, so that Redis compresses them.
        code = f"#!lua name={name}\n{REGISTER}('{name}', function() return '{name * 99}' end)"
        theirs.function_load(code)
    first.function_restore(theirs.function_dump(), "FLUSH")
    assert second.fcall("a", 0) == b"a" * 99
    theirs.function_restore(third.function_dump(), "FLUSH")
    assert theirs.fcall("b", 0) == b"b" * 99
