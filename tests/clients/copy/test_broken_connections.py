"""Under test: `anel copy` of Redis and CQL, with a connection broken at each request in turn."""

from itertools import count

import pytest

from anel import testing
from anel.cli.copy import cql_compare, cql_server, redis_fence, redis_keys, redis_server
from anel.cli.copy.redis_copy import RedisCopy
from anel.errors import CommandFailed
from tests.clients.copy.kit import cql_data, redis_data
from tests.clients.copy.kit.breaking import Breaker, Fault, cql_request, redis_request
from tests.clients.copy.kit.command import copy, verdict_of
from tests.clients.kit.redis_server import RedisServer

STALL_S = (
    0.5  # After this, the copy gives a request up. A run that a slow one ends is repeated.
)
RUNS_MAX = 1_000
REDIS_DATA = f"""SET text lamp PXAT {redis_data.LATER_MS}; RPUSH list a b c d e; HSET hash a 1;
XADD events 1-1 a b; XGROUP CREATE events workers 0"""
CQL_DATA = """
CREATE TABLE t (k int PRIMARY KEY, a text, l list<int>)
INSERT INTO t (k, a, l) VALUES (1, 'a', [1, 2])
CREATE TABLE n (k int PRIMARY KEY, n counter)
UPDATE n SET n = n + 5 WHERE k = 1
CREATE TABLE plain (k int PRIMARY KEY)
INSERT INTO plain (k) VALUES (1)
"""
_numbers = count()


def break_each_request(breaker, fault, run):
    """Arm the proxy for each request in turn, until a run agrees before it reaches that one."""
    number = 0
    for _ in range(RUNS_MAX):
        breaker.arm(fault, number)
        has_agreed = run()
        if breaker.broken is not None:
            number += 1
        elif has_agreed:
            assert number > 10
            return
    pytest.fail(f"no run reaches request {number}")


def redis_url(address):
    return "redis://{}:{}/0".format(*address)


@pytest.fixture(scope="module")
def node():
    with testing.cluster(1) as started:
        yield started.nodes[0]


@pytest.fixture(params=["redis-server", "anel"])
def redis_addresses(request, node):
    with RedisServer() as source, RedisServer() as target:
        redis_data.send(redis_url(source.address), REDIS_DATA)
        is_anel = request.param == "anel"
        yield {
            "source": source.address,
            "target": node.address("resp") if is_anel else target.address,
        }


def play_redis(addresses, side, fault, monkeypatch):
    """A stalled request arrives only after the next run has said that the two sides agree."""
    monkeypatch.setattr(redis_keys, "PAGE_BYTES", 400)
    source, target = map(redis_url, addresses.values())
    wanted = redis_data.snapshot(source, databases=[0])
    with Breaker(addresses[side], redis_request) as breaker:
        urls = [*map(redis_url, (addresses | {side: breaker.address}).values())]

        def run():
            redis_data.send(target, "FLUSHALL")
            with monkeypatch.context() as patch:
                patch.setattr(redis_server, "REPLY_TIMEOUT_S", STALL_S)
                has_agreed = verdict_of(*urls)
            if not has_agreed:
                copy(source, target)
            breaker.release()
            assert redis_data.snapshot(target, databases=[0]) == wanted, breaker.broken
            return has_agreed

        break_each_request(breaker, fault, run)


@pytest.mark.redis_server
@pytest.mark.parametrize("fault", Fault, ids=lambda fault: fault.name)
@pytest.mark.parametrize("side", ["source", "target"])
def test_redis_agrees_only_on_equal_data(redis_addresses, side, fault, monkeypatch):
    play_redis(redis_addresses, side, fault, monkeypatch)


@pytest.mark.redis_server
def test_without_the_fence_a_late_write_changes_what_has_agreed(redis_addresses, monkeypatch):
    monkeypatch.setattr(
        redis_fence.Fence, "write", lambda fence, commands: fence._server.pipeline(commands)
    )
    with pytest.raises(AssertionError):
        play_redis(redis_addresses, "target", Fault.STALL, monkeypatch)


@pytest.mark.redis_server
def test_a_resumed_copy_spares_the_whole_keys_that_clients_have_changed(
    redis_addresses, monkeypatch
):
    def interrupt(*_, **__):
        raise CommandFailed("interrupted")

    source, target = map(redis_url, redis_addresses.values())
    redis_data.send(target, "FLUSHALL")
    redis_data.send(source, "FLUSHALL; MSET a 1 b 1 c 1")
    with monkeypatch.context() as patch:
        patch.setattr(f"{RedisCopy.__module__}._end_batch", interrupt)
        assert not verdict_of(source, target)
    redis_data.send(target, "MSET a 2 b 2 c 2")
    copy(source, target, exits=1)
    assert sorted(redis_data.send(target, "MGET a b c")) == [b"1", b"2", b"2"]


@pytest.mark.parametrize("fault", Fault, ids=lambda fault: fault.name)
@pytest.mark.parametrize("side", ["source", "target"])
def test_cql_agrees_only_on_equal_data(node, side, fault, monkeypatch):
    """CQL has no fence, so a stalled request arrives before the next run, as the manual demands."""

    def url(keyspace, address=node.address("cql")):  # noqa: B008
        return "cql://{}:{}/{}".format(*address, keyspace)

    monkeypatch.setattr(cql_compare, "EXPIRY_TOLERANCE_S", 200)
    monkeypatch.setattr(cql_server, "RETRY_PAUSES_S", (0.05,) * 5)
    names = {"source": f"source{next(_numbers)}", "target": f"target{next(_numbers)}"}
    source, target = map(url, names.values())
    cql_data.fill(source, CQL_DATA)

    def rows(keyspace):
        queries = (f"SELECT * FROM {keyspace}.{table}" for table in ("t", "n", "plain"))
        return [list(session.execute(query)) for query in queries]

    with (
        Breaker(node.address("cql"), cql_request) as breaker,
        cql_data.connect(source) as session,
    ):
        urls = {"source": source, "target": target, side: url(names[side], breaker.address)}

        def run():
            session.execute(f"DROP KEYSPACE IF EXISTS {names['target']}")
            with monkeypatch.context() as patch:
                patch.setattr(cql_server, "REPLY_TIMEOUT_S", STALL_S)
                patch.setattr(cql_server, "CONNECT_TIMEOUT_S", STALL_S)
                # The driver's default is the timeout of PREPARE.
                patch.setattr("cassandra.cluster.Session._default_timeout", STALL_S)
                has_agreed = verdict_of(*urls.values())
            breaker.release()
            if not has_agreed:
                copy(source, target)
            assert rows(names["target"]) == rows(names["source"]), breaker.broken
            return has_agreed

        break_each_request(breaker, fault, run)
