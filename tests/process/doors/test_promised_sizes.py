"""Each size that the manual promises for Redis finishes, while another client writes other keys.

With ANEL_LONG=1 the sizes are the manual's, on processes with the default settings. Otherwise the
sizes and the bounds are a hundredth of that, on a ring in this process.
"""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from itertools import islice

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

import anel.testing
from anel.doors.resp.execution import pacing
from anel.doors.resp.programs import key_view
from anel.limits import GROUP_CHANGE_BYTES_MAX, GROUP_READ_BYTES_MAX, MIB
from anel.programs import rows
from tests.kit.slicing import slice_finely
from tests.process.kit.evidence import IS_LONG, by_length, tell
from tests.process.kit.live_ring import (
    AS_USERS_HAVE_THEM,
    addresses,
    is_at_rest,
    metric,
    started,
)
from tests.process.kit.waiting import wait_until

SCALE = by_length(100, 1)
KEYS, MEMBERS, SORTED = 100_000 // SCALE, 250_000 // SCALE, 160_000 // SCALE
TIMEOUT_S = 600
HASHES = 50_000 // SCALE  # Of 128 fields in 3,968 bytes, which are the largest packed ones.
REFUSAL = f"may change at most {GROUP_CHANGE_BYTES_MAX // SCALE} bytes"


class Ring:
    """A client of the last node, and a bystander who writes to database 0 through the first."""

    def __init__(self, doors, database, elections):
        options = {"socket_timeout": TIMEOUT_S, "retry": Retry(NoBackoff(), 0)}
        self.client = redis.Redis(*doors[-1], db=database, **options)
        self._bystander = redis.Redis(*doors[0], **options)
        self._elections = elections

    def close(self):
        self.client.close()
        self._bystander.close()

    def fill(self, command, key, words, at_once=3_000):
        words = iter(words)
        while some := list(islice(words, at_once)):
            self.client.execute_command(command, key, *some)

    def run(self, name, request, *arguments):
        """Return a request's reply. The bystander must not fail, and no election may happen."""
        count, elections = self._bystander.incr("bystander"), self._elections()
        began, longest = time.monotonic(), 0.0
        with ThreadPoolExecutor(1) as pool:
            reply = pool.submit(request, *arguments)
            while not reply.done():
                asked = time.monotonic()
                assert self._bystander.incr("bystander") == (count := count + 1)
                longest = max(longest, time.monotonic() - asked)
                time.sleep(0.02)
        tell(
            f"{name}: {time.monotonic() - began:.1f} s; the longest other wait {longest:.2f} s"
        )
        assert self._elections() == elections
        return reply.result()


@pytest.fixture(params=[(3, 0), (1, 1)], ids=["three_nodes", "database_1"])
def ring(request, tmp_path, monkeypatch):
    nodes, database = request.param
    with ExitStack() as stack:
        if IS_LONG:
            up = stack.enter_context(
                started(tmp_path / "data", nodes, variables=AS_USERS_HAVE_THEM)
            )
            wait_until(lambda: is_at_rest(up))
            doors = addresses(up)

            def elections():
                return sum(metric(up, at, "anel_group_elections_total") for at in range(nodes))

        else:
            slice_finely(monkeypatch, steps=200)
            monkeypatch.setattr(pacing, "RESP_PROGRAM_KEYS_MAX", 200)
            monkeypatch.setattr(rows, "GROUP_READ_BYTES_MAX", GROUP_READ_BYTES_MAX // SCALE)
            monkeypatch.setattr(
                key_view, "GROUP_CHANGE_BYTES_MAX", GROUP_CHANGE_BYTES_MAX // SCALE
            )
            local = stack.enter_context(anel.testing.cluster(nodes, store="memory"))
            doors = [node.address() for node in local.nodes]

            def elections():  # They depend on the machine's load.
                return 0

        yield stack.enter_context(closing(Ring(doors, database, elections)))


def member(number):
    """Return a member that has 32 bytes together with the name of its key."""
    return b"%026d" % number


def test_small_keys_are_set_and_deleted_in_one_step(ring):
    client, keys = ring.client, [b"%020d" % number for number in range(KEYS)]
    assert ring.run("MSET", client.mset, dict.fromkeys(keys, bytes(80)))
    pipeline = client.pipeline()
    for key in keys:
        pipeline.set(key, b"x" * 80, xx=True)
    assert ring.run("MULTI", pipeline.execute) == [True] * KEYS
    assert client.mget(keys[0], keys[-1]) == [b"x" * 80] * 2
    assert ring.run("DEL", client.delete, *keys) == KEYS
    assert client.exists(keys[0], keys[-1]) == 0


def test_a_set_is_renamed_and_stored(ring):
    client = ring.client
    ring.fill("SADD", "first_", map(member, range(MEMBERS)))
    assert ring.run("RENAME of a set", client.rename, "first_", "second")
    assert ring.run("SUNIONSTORE", client.sunionstore, "third_", "second") == MEMBERS
    assert client.smismember("third_", [member(0), member(MEMBERS - 1)]) == [1, 1]
    with pytest.raises(redis.ResponseError, match=REFUSAL):
        ring.run("a refused COPY", client.copy, "third_", "long" * 20)


def test_a_sorted_set_is_copied_and_stored(ring):
    client = ring.client
    scored = (word for number in range(SORTED) for word in (number / 7, member(number)))
    ring.fill("ZADD", "first_", scored)
    assert ring.run("COPY of a sorted set", client.copy, "first_", "second")
    assert ring.run("ZUNIONSTORE", client.zunionstore, "third_", ["second"]) == SORTED
    assert client.zrank("third_", member(SORTED - 1)) == SORTED - 1


def test_a_list_is_searched_and_its_elements_are_moved(ring):
    client, size = ring.client, 1_000
    moved = 24 * MIB // SCALE // (size + len("list") + 60) - 1
    length = 5 * moved // 2  # More than one request may read.
    ring.fill("RPUSH", "list", (b"%0*d" % (size, number) for number in range(length)), 200)
    last, inner = (b"%0*d" % (size, number) for number in (length - 1, length - 1 - moved))
    assert ring.run("LPOS", client.lpos, "list", last) == length - 1
    assert ring.run("LREM", client.lrem, "list", 1, inner) == 1
    assert client.lpos("list", last, rank=-1) == length - 2


def test_a_script_changes_a_field_in_each_of_many_large_packed_hashes(ring):
    client, fields = ring.client, {b"%04d" % number: b"x" * 22 for number in range(128)}
    client.hset("job", mapping=fields | {b"0000": b"x" * 147})
    copies = "for n = ARGV[1], ARGV[1] + 99 do redis.call('COPY', 'job', 'job:' .. n) end"
    for first in range(0, HASHES, 100):
        client.eval(copies, 0, first)
    tell(f"{HASHES} hashes are stored")
    script = "for n = 0, ARGV[1] - 1 do redis.call('HSET', 'job:' .. n, '0077', n) end return 1"
    assert ring.run("a script", client.eval, script, 0, HASHES) == 1
    for number in (0, HASHES // 2, HASHES - 1):
        changed = {b"0000": b"x" * 147, b"0077": b"%d" % number}
        assert client.hgetall(f"job:{number}") == fields | changed
