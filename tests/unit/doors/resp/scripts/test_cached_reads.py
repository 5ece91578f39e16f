"""A client's cache hears of every key that its scripts have read, passed or not."""

import pytest

from anel.doors.resp.programs import script_runs as runs
from anel.doors.resp.pubsub.tracking import INVALIDATE_ALL
from tests.unit.doors.resp.fake_lua import Interpreters, serve_scripts
from tests.unit.doors.resp.fake_node import FakeConnection
from tests.unit.doors.resp.server.test_tracking_commands import gone

TEN = b"$3\r\nten\r\n"


def script(text=b"return redis.call('GET', 'price')", verb=b"EVAL_RO"):
    return [verb, text, b"0"]


@pytest.fixture
def lua():
    return Interpreters()


@pytest.fixture
def cache(lua):
    connection = FakeConnection()
    serve_scripts(connection.node, lua)
    connection.send(b"HELLO 3", b"SELECT 1", b"SET price ten", b"CLIENT TRACKING ON")
    return connection


@pytest.fixture
def writer(cache):
    connection = FakeConnection(cache.node, cache.door)
    connection.send(b"SELECT 1")
    return connection


@pytest.mark.parametrize("verb", [b"EVAL", b"EVAL_RO"])
@pytest.mark.parametrize("command", [b"GET", b"EXISTS", b"TTL", b"MGET"])
def test_a_change_of_a_key_that_was_not_passed_is_told(cache, writer, verb, command):
    read = cache.send(b"%b price" % command)
    writer.send(b"SET price ten")
    cache.take()
    assert cache.send(script(b"return redis.call('%b', 'price')" % command, verb)) == read
    writer.send(b"SET price twelve", b"SET other 1")
    assert cache.take() == gone(b"price")


def test_so_it_is_after_a_transaction(cache, writer):
    assert cache.send(b"MULTI", script(), b"EXEC").endswith(b"*1\r\n" + TEN)
    writer.send(b"DEL price")
    assert cache.take() == gone(b"price")


def test_its_expiry_is_told(cache, writer):
    writer.send(b"PEXPIRE price 9000")
    assert cache.send(script()) == TEN
    cache.node.ring_timers(9_001)
    assert cache.take() == gone(b"price")


def test_a_change_that_overtakes_the_reply_is_told_after_it(cache, lua):
    lua.meanwhile = lambda _: cache.door.tracking.changed(b"price")
    assert cache.send(script()) + cache.take() == TEN + gone(b"price")


def test_a_script_that_reads_other_keys_each_time_runs_once(cache, writer, lua):
    name = cache.send(script(b"local k = redis.call('TIME')[2] redis.call('GET', k) return k"))
    key = name.split()[1]
    writer.send([b"SET", key, b"1"])
    assert (cache.take(), lua.runs) == (gone(key), 1)


@pytest.mark.parametrize(
    ("commands", "is_tracked"),
    [
        ([script()], False),
        ([b"CLIENT CACHING YES", script(), script(b"return 1")], True),
        ([b"MULTI", script(), b"EXEC"], False),
        ([b"CLIENT CACHING YES", b"MULTI", script(), b"EXEC"], True),
    ],
)
def test_a_client_that_opts_in_chooses_for_each_command(cache, writer, commands, is_tracked):
    cache.send(b"CLIENT TRACKING OFF", b"CLIENT TRACKING ON OPTIN")
    assert TEN in cache.send(*commands)
    writer.send(b"DEL price")
    assert cache.take() == (gone(b"price") if is_tracked else b"")


def test_too_many_such_keys_empty_the_cache(cache, monkeypatch):
    monkeypatch.setattr(runs, "_READ_KEYS_MAX", 0)
    assert cache.send(script()) + cache.take() == TEN + INVALIDATE_ALL
