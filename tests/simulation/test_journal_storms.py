"""Storms whose faults aim at the journal (CORRECTNESS 5 and 6)."""

import logging

import pytest

from tests.simulation.scenarios.bugs import of_journal
from tests.simulation.seeds import seeds
from tests.simulation.storms.journal_storm import journal_storm


@pytest.fixture(autouse=True)
def quiet():
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


@pytest.mark.parametrize("seed", seeds(3))
def test_no_acknowledged_write_is_lost(seed):
    assert journal_storm(seed) == []


@pytest.mark.parametrize(
    "plant",
    [
        of_journal.journals_acknowledge_before_their_sync,
        of_journal.stale_records_are_replayed,
        of_journal.votes_overlook_journaled_entries,
    ],
)
def test_the_storm_catches_a_planted_bug(plant, monkeypatch):
    plant(monkeypatch)
    assert any(map(is_caught, range(40)))


def is_caught(seed):
    try:
        return bool(journal_storm(seed))
    except AssertionError:  # Of the code itself: a committed entry is gone.
        return True
