"""Under test: libraries that look for Redis 7.4 find it, and their features work across nodes."""

import pytest
from huey import RedisHuey
from huey.exceptions import TaskLockedException
from redis.cache import CacheConfig

from anel import testing
from tests.clients.kit.redis_client import redis_client
from tests.process.kit.waiting import wait_until


@pytest.fixture(scope="module")
def addresses():
    with testing.cluster(3) as ring:
        yield [node.address("resp") for node in ring.nodes]


def test_a_lock_of_huey_expires_if_nobody_releases_it(addresses):
    with redis_client(addresses[0]) as one, redis_client(addresses[1]) as other:
        first, second = (RedisHuey(connection_pool=it.connection_pool) for it in (one, other))
        first.lock_task("held", ttl=3_600).acquire()
        first.lock_task("abandoned", ttl=1).acquire()
        wait_until(lambda: not second.lock_task("abandoned").is_locked())
        with second.lock_task("abandoned", ttl=3_600), pytest.raises(TaskLockedException):
            second.lock_task("held", ttl=1).acquire()


def test_the_cache_of_redis_py_hears_of_writes_and_of_expired_fields(addresses):
    with (
        redis_client(addresses[0]) as writer,
        redis_client(addresses[2], protocol=3, cache_config=CacheConfig()) as reader,
    ):
        writer.hset("h", mapping={"a": "old", "b": "lasting"})
        assert (reader.hget("h", "a"), reader.get_cache().size) == (b"old", 1)
        writer.hset("h", "a", "new")
        wait_until(lambda: reader.hget("h", "a") == b"new")
        writer.hpexpire("h", 500, "a")
        wait_until(lambda: reader.hgetall("h") == {b"b": b"lasting"})
