"""The large requests that applications send on the day of a backlog, and a client beside them."""

import json
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from threading import Event

from django.core.cache.backends.redis import RedisCache
from redis import Redis

from tests.clients.kit.redis_client import redis_client
from tests.kit.kafka import Wire
from tests.process.kit.evidence import tell
from tests.process.kit.live_ring import addresses, metric
from tests.process.kit.up_process import UpProcess
from tests.process.kit.waiting import wait_until

_AT_ONCE = 2_000
_STORE_JOBS = """
for number = ARGV[1], ARGV[2] do
  local id = 'old' .. number
  redis.call('HSET', KEYS[1] .. id, 'data', '{"number":' .. number .. '}', 'timestamp', number)
  if ARGV[3] == 'drain' then redis.call('LPUSH', KEYS[1] .. 'wait', id)
  else redis.call('ZADD', KEYS[1] .. 'completed', number, id) end
end
"""
# Schedulers such as Sidekiq's keep jobs in a sorted set, and move them to lists when they are due.
_MOVE_DUE_JOBS = """
local count = 0
while true do
  local job = redis.call('ZRANGE', KEYS[1], '-inf', ARGV[1], 'BYSCORE', 'LIMIT', 0, 1)[1]
  if not job then return count end
  redis.call('ZREM', KEYS[1], job)
  redis.call('LPUSH', 'queue:' .. cjson.decode(job).queue, job)
  count = count + 1
end
"""


def _await_preferred_leader(up: UpProcess) -> None:
    """Wait out the election by which a new ring's first leader hands over.

    A ring of three has one group, and Kafka's port names the member that it prefers.
    """
    with Wire(("127.0.0.1", up.port(0, "kafka"))) as wire:
        partitions = wait_until(lambda: wire.describe("probe", creates=True)["partitions"])
    wait_until(lambda: metric(up, partitions[0]["leader_id"], "anel_groups_led"))


@contextmanager
def beside_a_writer(up: UpProcess, name: str) -> Iterator[None]:
    """Check that no election happens, and that no write of other keys of database 0 fails."""

    def count_elections() -> float:
        return sum(metric(up, node, "anel_group_elections_total") for node in range(3))

    def write() -> float:
        longest_s, turn = 0.0, 0
        while not is_over.wait(0.05):
            began_s, turn = time.monotonic(), turn + 1
            assert writers[turn % 3].set(f"other {turn % 100}", turn)
            longest_s = max(longest_s, time.monotonic() - began_s)
        return longest_s

    writers, is_over = [redis_client(each) for each in addresses(up)], Event()
    writers[0].set("other", 0)  # The first write may cause the first election.
    _await_preferred_leader(up)
    elections, began_s = count_elections(), time.monotonic()
    with ThreadPoolExecutor(1) as pool:
        longest = pool.submit(write)
        try:
            yield
        finally:
            is_over.set()
    took_s = time.monotonic() - began_s
    tell(
        f"{name}: {took_s:.1f} s, and the other client waited {longest.result():.2f} s at most"
    )
    assert count_elections() == elections
    for writer in writers:
        writer.close()


def bullmq_removes_jobs(up: UpProcess, program: Path, action: str, count: int) -> None:
    """Have BullMQ trim, clean or drain a queue with its default prefix, which has no hash tag."""
    address, prefix = addresses(up)[1], f"bull:{action}:"
    with redis_client(address) as client:
        for first in range(0, count, _AT_ONCE):
            last = min(first + _AT_ONCE, count) - 1
            client.eval(_STORE_JOBS, 1, prefix, first, last, action)
        with beside_a_writer(up, f"BullMQ's {action} of {count} jobs"):
            command = ["node", program, action, str(count), str(address[1])]
            subprocess.run(command, check=True, timeout=600)
        assert not client.exists(*(f"{prefix}old{number}" for number in range(0, count, 7)))


def scheduled_jobs_fall_due(up: UpProcess, count: int) -> None:
    jobs = [
        json.dumps({"retry": True, "queue": "mail", "class": "Mail", "jid": f"{number:024x}"})
        for number in range(count)
    ]
    with Redis(*addresses(up)[1], socket_timeout=600) as client:
        client.zadd("schedule", {"later": count + 1})
        for first in range(0, count, _AT_ONCE):
            client.zadd("schedule", dict.fromkeys(jobs[first : first + _AT_ONCE], count))
        with beside_a_writer(up, f"moving {count} due jobs"):
            assert client.eval(_MOVE_DUE_JOBS, 1, "schedule", count) == count
        assert client.zrange("schedule", 0, -1) == [b"later"]
        assert client.lrange("queue:mail", 0, -1) == [job.encode() for job in reversed(jobs)]


def django_sets_and_deletes_keys(up: UpProcess, count: int) -> None:
    host, port = addresses(up)[1]
    cache = RedisCache(f"redis://{host}:{port}/1", {"OPTIONS": {"socket_timeout": 60}})
    values = {f"page:{number}": number for number in range(count)}
    with redis_client((host, port), db=1) as client:
        with beside_a_writer(up, f"Django's set_many and delete_many of {count} keys"):
            cache.set_many(values)
            assert cache.get_many(values) == values
            cache.delete_many(values)
        assert client.dbsize() == 0
    cache._cache.get_client(write=True).connection_pool.disconnect()
