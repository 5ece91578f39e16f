"""Under test: redis-py, the newest release, in both versions of the protocol, on any node."""

import math
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from redis.client import Pipeline
from redis.exceptions import ConnectionError as Unreachable
from redis.exceptions import LockError, ResponseError, WatchError

from anel import testing
from anel.testing.free_ports import HOST
from anel.testing.local_ring import LocalRing
from tests.clients.kit.redis_client import redis_client
from tests.clients.kit.redis_server import RedisServer
from tests.process.kit.waiting import wait_until

KEYS = 2_000


@pytest.fixture(params=[2, 3], ids=["RESP2", "RESP3"])
def client(request: pytest.FixtureRequest, ring: LocalRing) -> Iterator[redis.Redis]:
    """Connect to one node; the ring is empty before and after."""
    with redis_client(ring.nodes[0].address("resp"), protocol=request.param) as connected:
        connected.flushall()
        yield connected
        connected.flushall()


@pytest.fixture
def others(ring: LocalRing) -> Iterator[list[redis.Redis]]:
    """Connect to three nodes."""
    clients = [redis_client(node.address("resp")) for node in ring.nodes[:3]]
    yield clients
    for connected in clients:
        connected.close()


def test_what_one_node_is_told_every_node_knows(
    client: redis.Redis, others: list[redis.Redis]
) -> None:
    value = bytes(range(256))
    assert client.set("greeting", value) is True
    assert [other.get("greeting") for other in others] == [value] * 3
    assert others[2].delete("greeting") == 1
    assert client.get("greeting") is None


@pytest.mark.parametrize("nodes", [1, 3])
def test_random_members_differ_though_nothing_is_written(nodes: int) -> None:
    members = {f"{number}": number for number in range(1_000)}
    with (
        testing.cluster(nodes) as ring,
        redis_client(ring.nodes[0].address("resp"), db=1) as client,
    ):
        client.sadd("set", *members)
        client.hset("hash", mapping=members)
        client.zadd("zset", members)
        for words in ("SRANDMEMBER set", "HRANDFIELD hash", "ZRANDMEMBER zset"):
            alone = [client.execute_command(*words.split()) for _ in range(20)]
            pipeline = client.pipeline(transaction=False)
            for _ in range(20):
                pipeline.execute_command(*words.split())
            assert len(set(alone)) > 10
            assert len(set(pipeline.execute())) > 10


def test_strings(client: redis.Redis) -> None:
    assert client.ping() is True
    assert client.mset({"a": 1, "b": 2.5, "{t}c": "\u20ac"}) is True
    assert client.mget("a", "b", "none", "{t}c") == [b"1", b"2.5", None, "\u20ac".encode()]
    assert client.strlen("{t}c") == 3
    assert client.getrange("b", 1, -1) == b".5"
    assert client.exists("a", "a", "none") == 2
    assert client.type("a") == b"string"
    assert client.type("none") == b"none"
    assert client.unlink("a", "b", "none") == 2


def test_large_values(client: redis.Redis) -> None:
    value = b"\r\n$5\0" * 200_000
    client.set("large", value)
    assert client.get("large") == value
    with pytest.raises(ResponseError, match="an argument may have at most 16777216 bytes"):
        client.set("larger", bytes(17 * 1024 * 1024))
    assert client.ping() is True


def test_expiry(client: redis.Redis) -> None:
    began = int(time.time())

    def passed() -> int:
        return math.ceil(time.time() - began)

    client.set("a", 1, ex=100)
    client.set("b", 1, px=100_000)
    client.set("c", 1, pxat=int(time.time() * 1000) + 100_000)
    client.set("d", 1, exat=began + 100)
    for key in "abcd":
        assert 0 <= 100 - client.ttl(key) <= passed()
    assert client.ttl("none") == -2
    assert client.expire("a", 10) is True
    assert 0 <= 10_000 - client.pttl("a") <= 1_000 * passed()
    assert client.expire("none", 10) is False
    client.set("a", 2)
    assert client.ttl("a") == -1
    client.pexpire("a", 30)
    wait_until(lambda: not client.exists("a"))
    assert client.get("a") is None


def test_a_pipeline_on_many_keys(client: redis.Redis) -> None:
    with client.pipeline(transaction=False) as pipe:
        for index in range(KEYS):
            pipe.set(f"key:{index}", index)
            pipe.get(f"key:{index}")
        answers = pipe.execute()
    assert answers[::2] == [True] * KEYS
    assert answers[1::2] == [b"%d" % index for index in range(KEYS)]
    assert client.dbsize() == KEYS


def test_an_error_in_a_pipeline_is_its_commands_own(client: redis.Redis) -> None:
    with client.pipeline(transaction=False) as pipe:
        pipe.set("a", "one")
        pipe.incr("a")
        pipe.get("a")
        answers = pipe.execute(raise_on_error=False)
    assert answers[0] is True
    assert isinstance(answers[1], ResponseError)
    assert answers[2] == b"one"


@pytest.fixture(params=["ring", pytest.param("redis-server", marks=pytest.mark.redis_server)])
def three(request: pytest.FixtureRequest) -> Iterator[list[redis.Redis]]:
    """Connect three times: to each node of the ring; and to the real server, as a judge."""
    if request.param == "ring":
        nodes: list[redis.Redis] = request.getfixturevalue("others")
        nodes[0].flushall()
        yield nodes
        return
    with RedisServer() as server:
        clients = [redis_client((HOST, server.port)) for _ in range(3)]
        yield clients
        for connected in clients:
            connected.close()


def test_a_transaction_happens_or_nothing_of_it(three: list[redis.Redis]) -> None:
    client, others = three[0], three
    with client.pipeline(transaction=True) as pipe:
        pipe.set("{t}a", 1)
        pipe.incr("{t}a")
        pipe.get("{t}a")
        assert pipe.execute() == [True, 2, b"2"]
    with client.pipeline(transaction=True) as pipe:
        pipe.watch("{t}a")  # type: ignore[no-untyped-call]
        others[1].set("{t}a", 7)
        pipe.multi()
        pipe.set("{t}a", 3)
        with pytest.raises(WatchError):
            pipe.execute()
    assert client.get("{t}a") == b"7"

    def double(pipe: Pipeline) -> None:
        held = pipe.get("{t}a")
        pipe.multi()
        assert isinstance(held, bytes)
        pipe.set("{t}a", 2 * int(held))

    assert client.transaction(double, "{t}a") == [True]
    assert others[2].get("{t}a") == b"14"
    with client.pipeline(transaction=True) as pipe:
        pipe.set("{t}a", 8)
        pipe.execute_command("NONSENSE")  # type: ignore[no-untyped-call]
        with pytest.raises(ResponseError, match="unknown command"):
            pipe.execute()
    assert client.get("{t}a") == b"14"


def test_what_looks_before_it_writes(three: list[redis.Redis]) -> None:
    client, others = three[0], three
    assert [other.set("first", index, nx=True) for index, other in enumerate(others)] == [
        True,
        None,
        None,
    ]
    assert client.set("first", 9, xx=True, get=True) == b"0"
    assert [other.incr("count") for other in others] == [1, 2, 3]
    assert client.incrbyfloat("count", 0.5) == 3.5
    assert client.append("text", "ab") == 2
    assert client.setrange("text", 1, "xyz") == 4
    assert client.getex("text", ex=100) == b"axyz"
    assert others[1].persist("text") is True
    assert client.getset("text", "") == b"axyz"
    assert others[2].getdel("text") == b""
    assert client.getdel("text") is None
    assert client.msetnx({"{t}a": 1, "{t}b": 2}) is True
    assert client.msetnx({"{t}b": 3, "{t}c": 4}) is False
    assert client.rename("{t}a", "{t}d") is True
    assert client.copy("{t}d", "{t}e") is True
    assert client.mget("{t}a", "{t}d", "{t}e") == [None, b"1", b"1"]


def test_many_threads_count_without_losing_one(three: list[redis.Redis]) -> None:
    three[0].delete("hits")

    def work(index: int) -> list[int]:
        return [three[index % 3].incr("hits") for _ in range(50)]

    with ThreadPoolExecutor(6) as pool:
        answers = list(pool.map(work, range(6)))
    assert sorted(number for each in answers for number in each) == list(range(1, 301))
    assert all(each == sorted(each) for each in answers)


def test_keys_of_several_tags_go_together(
    client: redis.Redis,
) -> None:
    assert client.msetnx({"left": "1", "right": "2"})
    assert not client.msetnx({"right": "3", "third": "3"})
    assert client.rename("left", "third")
    assert client.exists("left", "right", "third") == 2


def test_each_time_of_holding_a_lock_has_a_greater_token(others: list[redis.Redis]) -> None:
    tokens: list[int] = []
    for holder in others:
        with holder.lock("fenced", timeout=60) as lock:
            token = fence(holder, "fenced", lock.local.token)
            assert token is not None
            tokens.append(token)
            lock.extend(30)
            assert fence(others[0], "fenced", lock.local.token) == token
    assert tokens == sorted(set(tokens))


def test_who_slept_past_its_lock_gets_no_token(others: list[redis.Redis]) -> None:
    slow = others[0].lock("slept", timeout=0.1)
    assert slow.acquire()
    with others[1].lock("slept", timeout=60) as lock:  # Waits for its end.
        assert fence(others[0], "slept", slow.local.token) is None
        assert fence(others[1], "slept", lock.local.token) is not None


def test_a_lock_is_held_by_one(three: list[redis.Redis]) -> None:
    client, others = three[0], three
    for holder in (client, *others):
        with holder.lock("lock", timeout=60, blocking=False) as lock:
            rivals = [other.lock("lock", timeout=60) for other in others]
            assert [rival.acquire(blocking=False) for rival in rivals] == [False] * 3
            assert [rival.owned() for rival in rivals] == [False] * 3
            assert lock.extend(30) is True
            assert 80 < client.ttl("lock") <= 90
            assert lock.reacquire() is True
            assert 50 < client.ttl("lock") <= 60
    assert client.exists("lock") == 0
    with pytest.raises(LockError):
        client.lock("lock", timeout=60).release()


def test_scans_see_every_key(client: redis.Redis) -> None:
    names = {b"{%d}%d" % (index % 50, index) for index in range(500)}
    with client.pipeline(transaction=False) as pipe:
        for name in sorted(names):
            pipe.set(name, b"")
        pipe.execute()
    found = list(client.scan_iter(count=20))
    assert len(found) == len(names)
    assert set(found) == names
    assert set(client.keys("{1}*")) == {name for name in names if name.startswith(b"{1}")}
    assert set(client.scan_iter(match="{1}*", _type="string")) == set(client.keys("{1}*"))
    assert client.scan(0, match="nothing", count=10_000) == (0, [])


def test_what_clients_ask_about_the_server(client: redis.Redis) -> None:
    assert client.info()["redis_version"] == "7.4.0"
    assert client.info("anel")["consistency"] == "QUORUM"
    assert client.config_get("save") == {"save": ""}
    assert client.client_setname("me") is True
    assert client.client_getname() in {"me", b"me"}
    assert any(each["name"] == "me" for each in client.client_list())
    assert client.client_info()["lib-name"] == "redis-py"
    assert client.echo("x") == b"x"
    assert client.command_count() > 30
    assert "get" in client.command()
    assert client.time()[0] > 0


def test_a_database_beyond_the_last_is_refused(client: redis.Redis) -> None:
    with pytest.raises(ResponseError, match="DB index is out of range"):
        client.select(16)


def test_many_threads(client: redis.Redis) -> None:
    failures: list[BaseException] = []

    def work(thread: int) -> None:
        try:
            for index in range(100):
                name = f"{thread}:{index}"
                client.set(name, name)
                assert client.get(name) == name.encode()
        except BaseException as failure:  # noqa: BLE001 - Shown by the assertion below.
            failures.append(failure)

    threads = [threading.Thread(target=work, args=(index,)) for index in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert failures == []
    assert client.dbsize() == 800


def fence(client: redis.Redis, name: str, held: bytes | str | None) -> int | None:
    token = client.execute_command("ANEL.FENCE", name, held)  # type: ignore[no-untyped-call]
    assert token is None or isinstance(token, int)
    return token


def set_again_while_unknown(client: redis.Redis, name: str, value: int) -> None:
    """Write; what was on its way to a node that died has an unknown outcome."""
    while True:
        try:
            client.set(name, value)
        except ResponseError as error:
            assert str(error).startswith("UNKNOWN X12")  # noqa: PT017 - Sent again.
        else:
            return


def test_acknowledged_writes_outlive_any_one_node() -> None:
    with testing.cluster(3) as ring:
        for victim in range(3):
            alive = [node for index, node in enumerate(ring.nodes) if index != victim]
            with redis_client(alive[0].address("resp")) as client:
                client.set(f"before:{victim}", victim)
                ring.nodes[victim].kill()
                set_again_while_unknown(client, f"after:{victim}", victim)
                with redis_client(alive[1].address("resp")) as other:
                    found = other.mget(f"before:{victim}", f"after:{victim}")
                assert found == [b"%d" % victim] * 2
            with pytest.raises(Unreachable):
                redis_client(ring.nodes[victim].address("resp")).ping()
            ring.nodes[victim].start()
            with redis_client(ring.nodes[victim].address("resp")) as returned:
                assert returned.get(f"after:{victim}") == b"%d" % victim
