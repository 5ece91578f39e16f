"""SELECTs of a wide partition stay fresh and whole under faults, and planted bugs are caught."""

import pytest

from anel.coordinator.one_partition.linearizable import LinearizablePage
from tests.simulation.pairs.bugs import ranges_are_read_apart, short_reads_are_continued
from tests.simulation.seeds import seeds
from tests.simulation.storms.partition_storm import partition_storm


@pytest.mark.parametrize("seed", seeds(10))
def test_storms_keep_every_promise(seed):
    verdict = partition_storm(seed).run()
    assert verdict.complaints == []
    assert verdict.counts["pages"]


def rows_ahead_of_the_log_are_shown(patch):
    patch.setattr(LinearizablePage, "_is_ahead_of_the_log", lambda _: False)


@pytest.mark.parametrize(
    "plant", [ranges_are_read_apart, short_reads_are_continued, rows_ahead_of_the_log_are_shown]
)
def test_storms_catch_a_planted_bug(monkeypatch, plant):
    plant(monkeypatch)
    complaints = (each for seed in range(60) for each in partition_storm(seed).run().complaints)
    assert any("is torn" in each for each in complaints)
