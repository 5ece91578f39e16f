"""Storms over buckets: no acknowledged value goes without a context, and none comes back.

`python -m tools.soak buckets --until 1000` plays more; `anel sim --buckets --seed 7` shows one.
"""

import logging
from collections.abc import Callable, Iterator
from itertools import count
from typing import Any

import pytest

from anel.doors.http.buckets.buckets import Buckets
from anel.doors.http.buckets.context import NOTHING
from tests.process.kit.evidence import by_length
from tests.simulation.scenarios.bugs.of_buckets import bucket_storm, storm

SEEDS = 12
PARTS = 4
BUG_SEEDS = 5  # In so many a planted bug is noticed.

Patch = pytest.MonkeyPatch


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


@pytest.mark.parametrize("part", range(by_length(2, PARTS)))
def test_what_is_acknowledged_stays_until_it_is_replaced(part: int) -> None:
    storms = [bucket_storm(seed) for seed in range(part, SEEDS, PARTS)]
    bad = [str(verdict) for verdict in (each.run() for each in storms) if verdict.complaints]
    assert not bad, "\n".join(bad)
    assert sum(each.record.siblings for each in storms) >= len(storms), "too few conflicts"
    assert sum(each.removed for each in storms) >= len(storms), "too little was purged"


# ---------------------------------------------------------------------- planted bugs


def a_dot_is_used_twice(patch: Patch) -> None:
    """Each life counts its writes from one, as a node does that has lost its disk."""
    real = Buckets.__init__

    def forget(self: Buckets, backend: Any, draw: Any) -> None:
        real(self, backend, draw)
        self._origin = backend.node + bytes(8)
        numbers = count(1)
        backend.now = lambda: next(numbers)

    patch.setattr(Buckets, "__init__", forget)


def a_context_is_ignored(patch: Patch) -> None:
    real = Buckets.write

    async def write(self, place, content, _):
        return await real(self, place, content, NOTHING)

    patch.setattr(Buckets, "write", write)


def a_write_replaces_all_that_is_there(patch: Patch) -> None:
    real = Buckets.write

    async def write(self, place, content, _):
        return await real(self, place, content, (await self.read(place)).context)

    patch.setattr(Buckets, "write", write)


BUGS = (a_dot_is_used_twice, a_context_is_ignored, a_write_replaces_all_that_is_there)


@pytest.mark.parametrize("plant", BUGS, ids=lambda plant: plant.__name__)
def test_a_planted_bug_is_caught(plant: Callable[[Patch], None], monkeypatch: Patch) -> None:
    plant(monkeypatch)
    assert any(storm(seed) for seed in range(BUG_SEEDS))
