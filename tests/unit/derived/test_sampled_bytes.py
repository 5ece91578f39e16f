"""A table's measured size is within a factor of two, wherever its large rows lie."""

import pytest

from anel.data.schema.schema import REDIS, REDIS_TABLE
from anel.derived.sampled_bytes import Budget, SampledBytes
from anel.flow import Flow
from anel.limits import MIB
from anel.node.redis_size import RedisSize
from anel.storage.summary import after
from tests.kit.redis_doors import Doors

SHAPES = {
    "strings in pieces": [
        ["SETRANGE", f"large:{n % 6}", n, "v" * 1_000_000] for n in range(12)
    ],
    "one large partition": [["HSET", "large", n, "v" * 40_000] for n in range(150)],
    "one row in twenty": [["SET", f"large:{n}", "v" * 20_000] for n in range(150)],
}


@pytest.fixture(scope="module", params=SHAPES)
def ring(request):
    ring = Doors()
    ring.ask(0, ["MSET", *(word for n in range(3_000) for word in (n, "v" * 50))])
    for command in SHAPES[request.param]:
        ring.ask(0, command)
    ring.world.run(1_000)
    return ring


def result_of(ring, begin):
    found = []

    async def run():
        found.append(await begin())

    Flow(ring.node(0).env, run)
    assert ring.world.run(10_000, lambda: bool(found))
    return found[0]


def stored_bytes(store, table):
    records = store.page(table, after(table), 10_000, 100 * MIB).records
    return sum(len(key) + len(value) for key, value in records)


def redis_table(node):
    return node._repair.schema().keyspace(REDIS).table(REDIS_TABLE).id


@pytest.mark.parametrize(
    ("budget", "factor"), [(Budget(10_000, 64 * MIB), 1), (Budget(32_768, 2 * MIB), 2)]
)
def test_a_table_is_read_whole_or_sampled_all_over(ring, budget, factor):
    node = ring.node(0)
    table = redis_table(node)
    measured = result_of(ring, SampledBytes(node.env, node.store, table, budget).measure)
    assert 1 / factor <= measured / stored_bytes(node.store, table) <= factor


def test_the_checks_for_room_know_how_much_of_a_store_is_redis(ring):
    node = ring.node(0)
    size = RedisSize(node._repair)
    others = size._rows()[1]
    result_of(ring, lambda: size.sample(1))
    own_bytes = stored_bytes(node.store, redis_table(node))
    other_bytes = sum(stored_bytes(node.store, table) for table in others)
    assert size.share() == pytest.approx(own_bytes / (own_bytes + other_bytes), rel=0.01)
