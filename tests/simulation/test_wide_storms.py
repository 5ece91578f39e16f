"""Wide reads stay fresh and whole under faults, and planted bugs are caught.

`python -m tools.soak wide --seeds 500` plays more storms, and counts the paths that they reach.
"""

import logging
from collections import Counter

import pytest

from anel.coordinator import page
from anel.raft.local_reads import LocalReads
from tests.simulation.seeds import seeds
from tests.simulation.storms.wide_storm import wide_storm
from tests.unit.raft.test_local_reads import (
    leaders_locks_are_ignored,
    log_is_not_awaited,
    newer_rows_are_served,
)

PATHS = (
    "own pages",
    "own MGETs",
    "merges in blocks",
    "wide rows read in part",
    "rows read by pattern",
    "reads in slices",
)


@pytest.fixture(autouse=True)
def quiet():
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def test_storms_reach_every_path_and_keep_every_promise():
    counts = Counter()
    for seed in seeds(8):
        verdict = wide_storm(seed).run()
        assert verdict.complaints == [], seed
        counts.update(verdict.counts)
    assert [path for path in PATHS if not counts[path]] == []


def pages_do_not_wait_for_the_log(patch):
    patch.setattr(LocalReads, "catch_up", lambda _, extent, done: done(1 << 62) or True)


def pages_show_newer_rows(patch):
    patch.setattr(page, "_has_newer", lambda *_: False)


@pytest.mark.parametrize(
    ("plant", "pairs", "fault"),
    [
        (pages_do_not_wait_for_the_log, "keys", "stale"),
        (pages_do_not_wait_for_the_log, "items", "stale"),
        (pages_show_newer_rows, ("keys", "items"), "torn"),
        (log_is_not_awaited, "strings", "stale"),
        (newer_rows_are_served, "strings", "torn"),
        (leaders_locks_are_ignored, "strings", "torn"),
    ],
)
def test_storms_catch_a_planted_bug(monkeypatch, plant, pairs, fault):
    plant(monkeypatch)
    complaints = (each for seed in range(60) for each in wide_storm(seed).run().complaints)
    assert any(each.startswith(pairs) and f"is {fault}" in each for each in complaints)
