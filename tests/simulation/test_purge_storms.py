"""Storms in which much is deleted and purged all the time: nothing deleted comes back."""

import logging
from collections.abc import Iterator

import pytest

from anel.repair.purging import Purging
from tests.process.kit.evidence import by_length
from tests.simulation.storms.purge_storm import PurgeStorm

SEEDS = 12
PARTS = 4
EARLY = (13, *range(13))  # The bug is met in the first of these.


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


@pytest.mark.sim
@pytest.mark.parametrize("part", range(by_length(2, PARTS)))
def test_nothing_that_was_deleted_comes_back(part: int) -> None:
    storms = [PurgeStorm(seed) for seed in range(part, SEEDS, PARTS)]
    bad = [str(verdict) for verdict in (storm.run() for storm in storms) if verdict.complaints]
    assert not bad, "\n".join(bad)
    assert sum(storm.rounds for storm in storms) >= len(storms), (
        "too few purges to mean anything"
    )
    assert sum(storm.removed for storm in storms) >= len(storms)


@pytest.mark.sim
def test_a_node_without_a_past_says_how_far_it_is() -> None:
    assert PurgeStorm(28).run().complaints == []  # The others waited for it for ever.


@pytest.mark.sim
def test_a_tombstone_dropped_early_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    async def sweep(_: Purging) -> bool:
        return True

    monkeypatch.setattr(Purging, "_sweep", sweep)
    assert any(map(complaints_of_rounds, EARLY))


def complaints_of_rounds(seed: int) -> list[str]:
    """Play without Raft, whose heartbeats would triple the time of a hunt."""
    storm = PurgeStorm(seed)
    storm.ring.agreement = "rounds"
    return storm.run().complaints
