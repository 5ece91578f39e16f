"""Under test: public reports on waits, scripts and pipelines, on a ring and on a redis-server.

A test's name begins with the GitHub repository and the number of its issue or pull request.
"""

import json
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from typing import Any

import pytest
from redis import Redis, ResponseError, WatchError
from redis.connection import Connection

from anel import testing
from tests.clients.kit.redis_client import SECONDS_MAX, redis_client
from tests.clients.kit.redis_server import RedisServer

Addresses = list[tuple[str, int]]


class Workers:
    """Connections that wait in a blocking command."""

    def __init__(self, addresses: Addresses, nodes: list[Redis], stack: ExitStack) -> None:
        self._addresses = addresses
        self._nodes = nodes
        self._stack = stack

    def block(self, at: int, *commands: str) -> Connection:
        """Send commands to a node, and return once the first of them is blocked."""
        before = self.count(at)
        host, port = self._addresses[at]
        worker = Connection(host=host, port=port, db=1, protocol=2, socket_timeout=SECONDS_MAX)
        self._stack.callback(worker.disconnect)
        worker.send_packed_command(worker.pack_commands([each.split() for each in commands]))
        until(lambda: self.count(at) > before)
        return worker

    def count(self, at: int) -> int:
        """Return how many are blocked at a node."""
        return int(self._nodes[at].info("clients")["blocked_clients"])

    def id_at(self, at: int) -> Any:
        """Return the client ID of the one that is blocked at a node."""
        (found,) = (each for each in self._nodes[at].client_list() if "b" in each["flags"])
        return found["id"]


def until(holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + SECONDS_MAX
    while not holds():
        assert time.monotonic() < deadline
        time.sleep(0.005)


@pytest.fixture(
    scope="module", params=["ring", pytest.param("redis", marks=pytest.mark.redis_server)]
)
def addresses(request: pytest.FixtureRequest) -> Iterator[Addresses]:
    if request.param == "redis":
        with RedisServer() as server:
            yield [server.address] * 3
    else:
        with testing.cluster(3, store="memory") as ring:
            yield [node.address("resp") for node in ring.nodes]


@pytest.fixture
def nodes(addresses: Addresses) -> Iterator[list[Redis]]:
    """Connect to each node; database 1 is empty."""
    with ExitStack() as stack:
        clients = [stack.enter_context(redis_client(each, db=1)) for each in addresses]
        clients[0].flushdb()
        yield clients


@pytest.fixture
def workers(addresses: Addresses, nodes: list[Redis]) -> Iterator[Workers]:
    with ExitStack() as stack:
        found = Workers(addresses, nodes, stack)
        yield found
    until(lambda: not any(map(found.count, range(3))))


# -------------------------------------------------------------------------------------- waits


@pytest.mark.parametrize("behind", [(), ("PING", "BLPOP jobs 0")], ids=["alone", "pipelined"])
def test_jedis_mock_770_a_worker_that_left_takes_no_job(
    nodes: list[Redis], workers: Workers, behind: tuple[str, ...]
) -> None:
    workers.block(1, "BLPOP jobs 0", *behind).disconnect()
    until(lambda: workers.count(1) == 0)
    alive = workers.block(1, "BLPOP jobs 0")
    nodes[0].rpush("jobs", "first", "second")
    assert alive.read_response() == [b"jobs", b"first"]
    assert nodes[2].lrange("jobs", 0, -1) == [b"second"]


def test_redis_949_a_worker_that_was_killed_moves_no_job(
    nodes: list[Redis], workers: Workers
) -> None:
    workers.block(1, "BRPOPLPUSH jobs dead 0")
    assert nodes[1].client_kill_filter(_id=workers.id_at(1)) == 1
    until(lambda: workers.count(1) == 0)
    alive = workers.block(1, "BRPOPLPUSH jobs alive 0")
    nodes[0].rpush("jobs", "job")
    assert alive.read_response() == b"job"
    assert not nodes[2].exists("dead")


def test_redis_py_599_a_wait_can_be_ended_for_a_shutdown(
    nodes: list[Redis], workers: Workers
) -> None:
    worker = workers.block(1, "BLPOP jobs 0", "BLPOP jobs 0")
    assert nodes[1].client_unblock(workers.id_at(1))
    assert worker.read_response() is None
    until(lambda: workers.count(1) == 1)
    assert nodes[1].client_unblock(workers.id_at(1), error=True)
    with pytest.raises(ResponseError, match="UNBLOCKED"):
        worker.read_response()


def test_jedis_mock_781_a_script_never_waits(nodes: list[Redis]) -> None:
    for words in ("BLPOP none 0", "BRPOPLPUSH none other 0", "BZPOPMIN none 0"):
        assert nodes[0].eval("return redis.call(unpack(ARGV))", 0, *words.split()) is None
    nodes[0].rpush("first", "a")
    nodes[0].rpush("second", "b")
    popping = "return redis.call('BLPOP', 'none', 'first', 'second', 0)"
    assert nodes[0].eval(popping, 0) == [b"first", b"a"]
    assert nodes[0].llen("second") == 1


# ------------------------------------------------------------------------------------ streams


def test_dragonfly_7872_a_woken_consumer_gets_its_count(
    nodes: list[Redis], workers: Workers
) -> None:
    nodes[0].xgroup_create("jobs", "g", mkstream=True)
    read = "XREADGROUP GROUP g c{} COUNT 1 BLOCK 0 STREAMS jobs >"
    waiting = [workers.block(at % 3, read.format(at)) for at in range(4)]
    transaction = nodes[0].pipeline()
    for number in range(20):
        transaction.xadd("jobs", {"n": number})
    transaction.execute()
    assert [len(each.read_response()[0][1]) for each in waiting] == [1] * 4
    assert nodes[2].xpending("jobs", "g")["pending"] == 4


def test_redis_5104_noack_holds_for_a_woken_consumer(
    nodes: list[Redis], workers: Workers
) -> None:
    nodes[0].xgroup_create("jobs", "g", mkstream=True)
    worker = workers.block(1, "XREADGROUP GROUP g c BLOCK 0 NOACK STREAMS jobs >")
    nodes[0].xadd("jobs", {"n": 1}, id="1-0")
    assert worker.read_response() == [[b"jobs", [[b"1-0", [b"n", b"1"]]]]]
    assert nodes[2].xpending("jobs", "g")["pending"] == 0


@pytest.mark.parametrize("command", ["DEL jobs", "SET jobs text"])
def test_dragonfly_7903_a_consumer_hears_that_its_stream_is_gone(
    nodes: list[Redis], workers: Workers, command: str
) -> None:
    nodes[0].xgroup_create("jobs", "g", mkstream=True)
    worker = workers.block(1, "XREADGROUP GROUP g c BLOCK 0 STREAMS jobs >")
    nodes[0].execute_command(*command.split())
    with pytest.raises(ResponseError, match=r"NOGROUP|WRONGTYPE"):
        worker.read_response()


def test_dragonfly_6122_a_script_may_ask_about_consumers(nodes: list[Redis]) -> None:
    nodes[0].xgroup_create("jobs", "g", mkstream=True)
    nodes[0].xgroup_createconsumer("jobs", "g", "c")
    script = "return redis.call('XINFO', 'CONSUMERS', KEYS[1], 'g')[1][2]"
    assert nodes[1].eval(script, 1, "jobs") == b"c"


# ------------------------------------------------------------------------------------ scripts


def test_rspamd_3119_each_run_draws_other_numbers_unless_seeded(nodes: list[Redis]) -> None:
    assert len({nodes[0].eval("return math.random(1e9)", 0) for _ in range(8)}) > 4
    seeded = "math.randomseed(5) return {math.random(1e6), math.random(10, 20)}"
    assert nodes[0].eval(seeded, 0) == [524_840, 13]


def test_fakeredis_543_a_script_gets_resp_2_until_it_asks_for_3(nodes: list[Redis]) -> None:
    nodes[0].zadd("z", {"m": 1.5})
    script = """
        local flat = redis.call("ZRANGE", KEYS[1], 0, 0, "WITHSCORES")
        redis.setresp(3)
        local pairs = redis.call("ZRANGE", KEYS[1], 0, 0, "WITHSCORES")
        return {flat[2], pairs[1][2].double * 2}
    """
    assert nodes[1].eval(script, 1, "z") == [b"1.5", 3]


def test_miniredis_393_a_script_returns_the_types_of_resp_3(addresses: Addresses) -> None:
    script = """
        redis.setresp(3)
        redis.call("HSET", KEYS[1], "f", "v")
        return {redis.call("HGETALL", KEYS[1]), {double = 0.5}, false}
    """
    for protocol, reply in (2, [[b"f", b"v"], b"0.5", 0]), (3, [{b"f": b"v"}, 0.5, False]):
        with redis_client(addresses[0], db=1, protocol=protocol) as client:
            assert client.eval(script, 1, "hash") == reply


def test_upstash_ratelimit_py_16_a_script_may_begin_with_flags(nodes: list[Redis]) -> None:
    count = "\nreturn redis.call('INCR', KEYS[1])"
    assert nodes[0].register_script("#!lua flags=allow-oom" + count)(["hits"]) == 1
    with pytest.raises(ResponseError, match="not allowed from read-only scripts"):
        nodes[1].eval("#!lua flags=no-writes" + count, 1, "hits")
    with pytest.raises(ResponseError, match="Unexpected flag in script shebang"):
        nodes[2].script_load("#!lua flags=allow-key-locking" + count)


def test_dramatiq_259_a_call_takes_all_that_lua_can_unpack(nodes: list[Redis]) -> None:
    script = "return redis.call('EXISTS', KEYS[1], unpack(ARGV))"
    nodes[0].set("k", 1)
    assert nodes[1].eval(script, 1, "k", *["k"] * 7_999) == 8_000


def test_sidekiq_3294_a_job_may_hold_nan_and_infinity(nodes: list[Redis]) -> None:
    job = json.dumps({"args": [float("nan"), float("inf"), -float("inf")], "queue": "q"})
    assert nodes[0].eval("return cjson.decode(ARGV[1]).queue", 0, job) == b"q"


@pytest.mark.parametrize(
    ("job", "words"),
    [
        ("some bad data", "value but found invalid token at character 1 "),
        ('{"foo": "b', "value but found unexpected end of string at character 11 "),
        ('{"a":1,}', "object key string but found T_OBJ_END at character 8 "),
        ("[1 2]", "comma or array end but found T_NUMBER at character 4 "),
    ],
)
def test_sidekiq_4053_bad_json_is_named(nodes: list[Redis], job: str, words: str) -> None:
    with pytest.raises(ResponseError, match=words):
        nodes[0].eval("return cjson.decode(ARGV[1])", 0, job)


def test_sidekiq_2478_json_keeps_14_digits(nodes: list[Redis]) -> None:
    script = "return cjson.encode(cjson.decode(ARGV[1]))"
    assert nodes[0].eval(script, 0, "[130775545883395173]") == b"[1.307755458834e+17]"


def test_miniredis_117_large_numbers_stay_whole_in_a_call(nodes: list[Redis]) -> None:
    script = """
        redis.call("SET", KEYS[1], 2 ^ 53 - 1, "EX", 1000000)
        return redis.call("GET", KEYS[1])
    """
    assert nodes[0].eval(script, 1, "n") == b"%d" % (2**53 - 1)


def test_redis_1525_no_key_expires_within_a_script(nodes: list[Redis]) -> None:
    script = """
        redis.call("SET", KEYS[1], 1, "PX", 1)
        for _ = 1, 2000000 do end
        return redis.call("EXISTS", KEYS[1])
    """
    assert nodes[0].eval(script, 1, "lock") == 1


# ------------------------------------------------------- transactions, scans, pipelines, pub/sub


def test_redis_9068_a_watched_key_that_expires_fails_exec(nodes: list[Redis]) -> None:
    ttl_ms = 100
    with nodes[0].pipeline() as transaction:
        while True:  # On a busy machine the key may be gone before it is watched.
            nodes[0].set("limit", 1, px=ttl_ms)
            transaction.watch("limit")
            if transaction.exists("limit"):
                break
            transaction.reset()
            ttl_ms *= 2
        until(lambda: not nodes[1].exists("limit"))
        transaction.multi()
        transaction.incr("limit")
        with pytest.raises(WatchError):
            transaction.execute()


def test_miniredis_413_a_scan_misses_nothing_while_it_deletes(nodes: list[Redis]) -> None:
    nodes[0].mset({f"cache:{number}": 1 for number in range(40)})
    for key in nodes[1].scan_iter("cache:*", count=5):
        nodes[2].delete(key)
    assert nodes[0].keys() == []


def test_fakeredis_95_nor_does_one_in_a_script(nodes: list[Redis]) -> None:
    nodes[0].mset({f"cache:{number}": 1 for number in range(100)})
    script = """
        local cursor, count = 0, 0
        repeat
            local page = redis.call("SCAN", cursor)
            for _, key in ipairs(page[2]) do count = count + redis.call("DEL", key) end
            cursor = tonumber(page[1])
        until cursor == 0
        return count
    """
    assert nodes[1].eval(script, 0) == 100


def test_dragonfly_3999_a_pipeline_is_sent_whole_before_a_reply_is_read(
    addresses: Addresses,
) -> None:
    value = bytes(100_000)
    reply = b"$%d\r\n%b\r\n" % (len(value), value)
    count = 300  # Far more than both sockets' buffers hold.
    with socket.create_connection(addresses[0], SECONDS_MAX) as link:
        link.sendall((b"*2\r\n$4\r\nECHO\r\n" + reply) * count)
        with link.makefile("rb") as replies:
            assert all(replies.read(len(reply)) == reply for _ in range(count))


def test_garnet_179_a_subscriber_is_ponged_in_its_protocol(addresses: Addresses) -> None:
    for protocol, pong in (2, [b"pong", b""]), (3, b"PONG"):
        with redis_client(addresses[0], protocol=protocol) as client, client.pubsub() as news:
            news.subscribe("news")
            assert news.parse_response()[0] == b"subscribe"
            news.ping()
            assert news.parse_response() == pong


def test_garnet_1927_a_lock_is_released_with_a_message(nodes: list[Redis]) -> None:
    nodes[0].set("lock", 1)
    release = "redis.call('DEL', KEYS[1]) redis.call('PUBLISH', 'released', KEYS[1])"
    with nodes[1].pubsub() as waiter:
        waiter.subscribe("released")
        waiter.parse_response()
        nodes[0].eval(release, 1, "lock")
        assert waiter.parse_response() == [b"message", b"released", b"lock"]
        assert nodes[1].set("lock", 2, nx=True)
