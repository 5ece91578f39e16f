"""A database that evicts has about the hit rate of a redis-server with as many keys.

The test takes half a minute, so it exists only with ANEL_LONG=1.
"""

from itertools import accumulate, cycle
from random import Random

from redis import Redis

from anel.testing import cluster
from tests.clients.kit.redis_server import RedisServer
from tests.process.kit.evidence import IS_LONG, tell
from tests.process.kit.waiting import wait_until

__test__ = IS_LONG

CACHED = 2_000
REQUESTS, PIPELINED = 20 * CACHED, 20
VALUE = b"v" * 4_000


def hit_rate(clients):
    """Read keys of a Zipf distribution, and set those that are missing; judge the second half."""
    keys = [f"key:{number:06}" for number in range(10 * CACHED)]
    weights = list(accumulate(1 / rank for rank in range(1, len(keys) + 1)))
    random, hits = Random(1), []
    for _, client in zip(range(REQUESTS // PIPELINED), cycle(clients)):
        chosen = random.choices(keys, cum_weights=weights, k=PIPELINED)
        pipeline = client.pipeline(transaction=False)
        for key in chosen:
            pipeline.get(key)
        found = [value is not None for value in pipeline.execute()]
        for key in (key for key, is_hit in zip(chosen, found, strict=True) if not is_hit):
            pipeline.set(key, VALUE)
        pipeline.execute()
        hits += found
    return sum(hits[REQUESTS // 2 :]) / (REQUESTS // 2)


def test_the_hit_rate_is_within_a_tenth_of_redis_servers():
    with RedisServer() as server, Redis(*server.address) as reference:
        size_bytes = reference.info("memory")["used_memory"] + CACHED * (len(VALUE) + 500)
        reference.config_set("maxmemory", size_bytes, "maxmemory-policy", "allkeys-lru")
        expected, kept = hit_rate([reference]), reference.dbsize()
    with (
        cluster(3, store="memory") as ring,
        Redis(*ring.nodes[0].address("resp"), db=1) as first,
        Redis(*ring.nodes[1].address("resp"), db=1) as second,
        Redis(*ring.nodes[2].address("resp"), db=1) as third,
    ):
        first.config_set("maxmemory", "1gb", "maxmemory-policy", "allkeys-lru")
        first.set("key:000000", VALUE)
        first.config_set(
            "maxmemory", kept * wait_until(lambda: first.info("memory")["used_memory"])
        )
        found = hit_rate([first, second, third])
        wait_until(lambda: 0.9 * kept < first.dbsize() <= kept)
    tell(
        f"eviction: a hit rate of {found:.3f}, and {expected:.3f} in redis-server, at {kept} keys"
    )
    assert found >= 0.9 * expected
