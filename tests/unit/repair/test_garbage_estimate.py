"""The estimate of garbage is close wherever the garbage lies, and reads few live rows."""

import pytest

from anel.flow import Flow
from anel.repair.garbage import GarbageScan
from tests.kit.redis_doors import Doors

JOBS = 6_000


def estimated_rows(ring, *, is_thorough=False):
    ring.world.run(1_000)
    node, found = ring.node(0), []

    async def estimate():
        scan = GarbageScan(node._repair)
        found.append(await scan.estimate(node.env.wall_us(), is_thorough=is_thorough))

    Flow(node.env, estimate)
    assert ring.world.run(10_000, lambda: bool(found))
    return found[0].serial.rows


@pytest.fixture
def ring():
    ring = Doors()
    ring.ask(0, ["RPUSH", "jobs", *range(JOBS)])
    return ring


@pytest.mark.parametrize(
    ("command", "rows"),
    [("LPOP jobs 100", 100), ("RPOP jobs 2000", 2_000), ("DEL jobs", JOBS + 1)],
)
def test_garbage_at_either_end_of_a_large_partition_counts_once(ring, command, rows):
    ring.ask(0, command)
    for is_thorough in (False, True):
        assert 0.9 * rows <= estimated_rows(ring, is_thorough=is_thorough) <= rows


def test_a_large_partition_among_many_small_ones_is_neither_missed_nor_multiplied(ring):
    ring.ask(0, *(f"SET k{each} v EX 1000" for each in range(300)), "LPOP jobs 1000")
    assert estimated_rows(ring) == pytest.approx(1_000, rel=0.1)


def test_the_first_of_a_few_large_elements_does_not_stand_for_the_others():
    ring = Doors()
    ring.ask(0, ["RPUSH", "jobs", *["x" * 150_000] * 20], "LPOP jobs 2")
    assert estimated_rows(ring) == 2


def test_the_live_rows_of_a_large_partition_are_only_probed(ring, monkeypatch):
    ring.ask(0, "LPOP jobs")
    pages, read = GarbageScan._pages, []
    monkeypatch.setattr(
        GarbageScan, "_pages", lambda *given: (read.append(it) or it for it in pages(*given))
    )
    assert estimated_rows(ring) == 1
    assert len(read) <= 32
