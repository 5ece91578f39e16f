"""EVAL, EVALSHA, SCRIPT: how scripts are named, loaded and queued."""

import pytest
from redis.lock import Lock

from anel.doors.resp.scripts.script_commands import digest_of
from tests.unit.doors.resp.fake_lua import Interpreters, serve_scripts
from tests.unit.doors.resp.fake_node import FakeConnection

TEXT = Lock.LUA_RELEASE_SCRIPT.encode()
KNOWN = digest_of(TEXT)
OTHER = b"0" * 40


@pytest.fixture
def client() -> FakeConnection:
    """Return a connection to a node that has loaded `TEXT`."""
    connection = FakeConnection()
    serve_scripts(connection.node, Interpreters())
    assert connection.send([b"SCRIPT", b"LOAD", TEXT]) == b"$40\r\n" + KNOWN + b"\r\n"
    return connection


def test_a_known_script_runs_by_text_and_by_digest(client: FakeConnection) -> None:
    client.send(b"SET lock me")
    assert client.send([b"EVAL", TEXT, b"1", b"lock", b"you"]) == b":0\r\n"
    assert client.send([b"EVALSHA", KNOWN.upper(), b"1", b"lock", b"me"]) == b":1\r\n"


def test_a_node_without_lua_says_so() -> None:
    client = FakeConnection()
    assert b"runs no Lua scripts" in client.send([b"SCRIPT", b"LOAD", b"return 1"])
    assert b"runs no Lua scripts" in client.send([b"EVAL", b"return 1", b"0"])
    refusal = b"-NOSCRIPT No matching script. Please use EVAL.\r\n"
    assert client.send([b"EVALSHA", OTHER, b"0"]) == refusal
    assert client.send([b"EVALSHA", b"abc", b"1"]) == refusal


def test_a_script_is_known_until_a_flush(client: FakeConnection) -> None:
    assert client.send([b"SCRIPT", b"EXISTS", KNOWN, OTHER]) == b"*2\r\n:1\r\n:0\r\n"
    assert client.send([b"SCRIPT", b"FLUSH"]) == b"+OK\r\n"
    assert client.send([b"SCRIPT", b"EXISTS", KNOWN]) == b"*1\r\n:0\r\n"
    assert client.send(b"SCRIPT FLUSH x").startswith(b"-ERR SCRIPT FLUSH only")


@pytest.mark.parametrize(
    ("count", "refusal"),
    [
        (b"x", b"-ERR value is not an integer or out of range\r\n"),
        (b"-1", b"-ERR Number of keys can't be negative\r\n"),
        (b"5", b"-ERR Number of keys can't be greater than number of args\r\n"),
    ],
)
def test_keys_are_counted_as_in_redis(
    client: FakeConnection, count: bytes, refusal: bytes
) -> None:
    assert client.send([b"EVALSHA", KNOWN, count, b"lock", b"me"]) == refusal
    assert client.send([b"EVAL", TEXT, count, b"lock", b"me"]) == refusal


def test_a_script_waits_for_commands_on_its_key(client: FakeConnection) -> None:
    client.node.is_slow = True
    client.send(b"SET lock me", [b"EVALSHA", KNOWN, b"1", b"lock", b"me"], b"EXISTS lock")
    client.node.settle()
    assert client.take() == b"+OK\r\n:1\r\n:0\r\n"


def test_a_script_in_a_transaction(client: FakeConnection) -> None:
    client.send(b"SET {l}lock me", b"MULTI", b"SET {l}done 1")
    client.send([b"EVALSHA", KNOWN, b"1", b"{l}lock", b"me"], [b"EVALSHA", OTHER, b"0"])
    assert client.send(b"EXEC") == (
        b"*3\r\n+OK\r\n:1\r\n-NOSCRIPT No matching script. Please use EVAL.\r\n"
    )
