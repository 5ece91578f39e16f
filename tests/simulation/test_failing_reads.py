"""Reads fail for a while, or for good: nothing is lost, and only a real flaw costs a store.

`ANEL_STORMS=60 pytest tests/simulation/test_failing_reads.py` plays more storms of each kind.
"""

import logging
import os

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.simulation.script import (
    Fault,
    draw_script,
    with_changes,
    with_failing_reads,
    with_purges,
)
from anel.simulation.storms.conditional_script import draw_conditional_script
from anel.simulation.storms.conditional_storm import any_scripted
from anel.storage.integrity.triage import Triage
from tests.simulation.seeds import seeds

SEEDS = int(os.environ.get("ANEL_STORMS", "1"))
QUORUM = ConsistencyLevel.QUORUM


@pytest.fixture(autouse=True)
def quiet():
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def plain(seed):
    return draw_script(seed, duration_ms=8_000, faults=(Fault.DISK,), level=QUORUM)


def cql(seed):
    return draw_script(seed, duration_ms=8_000, cql=True)


def groups(seed):
    return draw_conditional_script(seed, nodes=3, duration_ms=5_000)


def alone(seed):
    return draw_conditional_script(seed, nodes=1, duration_ms=5_000)


def purging(seed):
    return with_purges(draw_script(seed, nodes=3, duration_ms=10_000))


def changing(seed):
    return with_changes(draw_conditional_script(seed, nodes=4, duration_ms=5_000))


def complaints_of(kind, seed):
    return any_scripted(with_failing_reads(kind(seed))).run().complaints


@pytest.mark.parametrize("kind", [plain, cql, groups, alone, purging, changing])
@pytest.mark.parametrize("seed", seeds(SEEDS))
def test_a_storm_with_failing_reads_breaks_no_promise(kind, seed):
    assert complaints_of(kind, seed) == []


def any_failed_read_is_damage(patch):
    def reread(self, error, *_):
        raise self.confirm(str(error))

    patch.setattr(Triage, "reread", reread)


def a_failed_read_is_an_absent_row(patch):
    reread = Triage.reread

    def lenient(self, error, read, *args):
        return (
            None if args and "Input/output" in str(error) else reread(self, error, read, *args)
        )

    patch.setattr(Triage, "reread", lenient)


@pytest.mark.parametrize("plant", [any_failed_read_is_damage, a_failed_read_is_an_absent_row])
def test_the_storms_notice_a_planted_bug(monkeypatch, plant):
    plant(monkeypatch)
    assert any(complaints_of(groups, seed) for seed in range(10))
