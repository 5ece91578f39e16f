"""Storms in which every change of a stored row waits beside it, as those of large rows do."""

import logging
from collections.abc import Callable, Iterator

import pytest

from anel.simulation.storm import Verdict, play
from anel.simulation.storms.cql_storm import play_cql
from anel.storage import large_rows
from tests.simulation.storms.purge_storm import PurgeStorm

SEEDS = 6


@pytest.fixture(autouse=True)
def all_are_large(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setattr(large_rows, "SHAPE_BYTES_MIN", 1)
    monkeypatch.setattr(large_rows, "SMALL", 0)
    monkeypatch.setattr(large_rows, "WORTH_IT", 0)
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


@pytest.mark.parametrize("storm", [play, play_cql, lambda seed: PurgeStorm(seed).run()])
def test_storms_keep_every_promise(storm: Callable[[int], Verdict]) -> None:
    verdicts = [storm(seed) for seed in range(SEEDS)]
    assert not [str(verdict) for verdict in verdicts if verdict.complaints]
    assert sum(verdict.acknowledged for verdict in verdicts) >= 5 * SEEDS
