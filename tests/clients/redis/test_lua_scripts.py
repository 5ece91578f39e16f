"""Under test: redis-py's scripts on a ring of groups, among others and while a node dies."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
from redis import Redis, ResponseError

from anel import testing
from anel.testing.local_ring import LocalRing
from tests.clients.kit.redis_client import redis_client
from tests.process.kit.waiting import wait_until

MOVE = """
redis.call("DECR", KEYS[1])
local made = "made " .. ARGV[1]
redis.call("SET", made, (redis.call("GET", made) or 0) + 1)
return redis.call("RPUSH", "log", ARGV[1])
"""
ENDLESS = """
redis.call("SET", "written", 1)
while true do pcall(function() while true do end end) end
"""


@pytest.fixture(scope="module")
def ring() -> Iterator[LocalRing]:
    with testing.cluster(3, store="memory") as ring:
        yield ring


def clients(ring: LocalRing, database: int) -> list[Redis]:
    return [redis_client(node.address("resp"), db=database) for node in ring.nodes]


def test_scripts_on_the_same_keys_happen_one_after_another(ring: LocalRing) -> None:
    nodes = clients(ring, 1)

    def work(worker: int) -> None:
        move = nodes[worker % 3].register_script(MOVE)
        for turn in range(20):
            move(["left"], [turn % 2])

    with ThreadPoolExecutor(6) as pool:
        list(pool.map(work, range(6)))
    assert nodes[0].mget("left", "made 0", "made 1") == [b"-120", b"60", b"60"]
    assert nodes[1].llen("log") == 120


def test_an_endless_script_is_ended_without_its_writes(ring: LocalRing) -> None:
    node, *_ = clients(ring, 2)
    with pytest.raises(ResponseError, match="took longer than"):
        node.eval(ENDLESS, 0)
    assert not node.exists("written")
    assert node.eval("return redis.call('INCR', KEYS[1])", 1, "n") == 1


@pytest.mark.parametrize("through", [0, 1])
def test_a_slow_script_is_killed_through_another_node(ring: LocalRing, through: int) -> None:
    nodes = clients(ring, 0)
    slow = (
        "redis.call('SET', 'a', 1) while redis.pcall('INCR', 'b') do for _ = 1, 1e6 do end end"
    )

    def kills() -> bool:
        with pytest.raises(ResponseError, match="NOTBUSY"):
            nodes[2].function_kill()
        with suppress(ResponseError):
            return nodes[through + 1].script_kill()
        return False

    with ThreadPoolExecutor(1) as pool:
        script = pool.submit(nodes[through].eval, slow, 2, "a", "b")
        wait_until(kills)
        assert "killed by user" in str(script.exception())
    assert not nodes[0].exists("a", "b")


def test_a_script_takes_no_more_memory_than_it_may(ring: LocalRing) -> None:
    node, *_ = clients(ring, 3)
    with pytest.raises(ResponseError, match="memory"):
        node.eval("local text = 'x' while true do text = text .. text end", 0)


def test_a_script_survives_a_node(ring: LocalRing) -> None:
    nodes = clients(ring, 4)
    add = "return redis.call('INCR', KEYS[1])"
    assert nodes[1].eval(add, 1, "n") == 1
    ring.nodes[0].kill()
    assert nodes[1].eval(add, 1, "n") == 2
    assert nodes[2].eval(add, 1, "n") == 3
