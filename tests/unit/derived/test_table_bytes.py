"""A table's counted size is exact, and a second count reads only what has changed."""

import pytest

from anel.derived.table_bytes import TableBytes
from tests.kit.redis_doors import Doors
from tests.unit.derived.test_sampled_bytes import redis_table, stored_bytes


@pytest.fixture
def ring():
    ring = Doors()
    ring.ask(0, ["MSET", *(word for n in range(300) for word in (n, "v" * 50))])
    ring.ask(0, ["HSET", "large", *(word for n in range(20) for word in (n, "v" * 40_000))])
    ring.world.run(1_000)
    return ring


def finished(count):
    while not count.is_complete:
        count.go_on()
    return count.size_bytes


def test_an_unfinished_count_is_a_lower_bound_of_the_exact_size(ring):
    store, table = ring.node(0).store, redis_table(ring.node(0))
    count = TableBytes(store, table)
    count.go_on()
    assert not count.is_complete
    assert 0 < count.size_bytes < finished(count) == stored_bytes(store, table)


def test_a_second_count_reads_only_the_blocks_that_have_changed(ring, monkeypatch):
    store, table = ring.node(0).store, redis_table(ring.node(0))
    count, reads, outline = TableBytes(store, table), [], store.outline
    finished(count)
    assert not count.has_changed()
    ring.ask(0, ["SET", "7", "v" * 5_000])
    ring.world.run(1_000)
    assert count.has_changed()
    monkeypatch.setattr(store, "outline", lambda *page: reads.append(page) or outline(*page))
    count.restart()
    assert finished(count) == stored_bytes(store, table)
    assert len(reads) == 1
