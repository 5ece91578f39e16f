"""Under test: a backup taken in a storm is one instant, and holds all that was acknowledged before.

`python -m tools.soak backups --seeds 300` plays many more.
"""

from functools import partial

import pytest

from anel.backup.reading import copies
from anel.ring.ring import META as RING
from anel.simulation.world import MS
from tests.simulation.storms.backup_storm import KINDS, BackedUp, MemoryCopy, backup_storm

pytestmark = pytest.mark.sim

COPY_MS = 60  # What it takes to copy and open a small store.


@pytest.mark.parametrize("seed", [*range(len(KINDS)), 9])
def test_a_restored_backup_keeps_every_promise(seed):
    assert backup_storm(seed).run().complaints == []


def copy_one_by_one(storm, _):
    """Copy the stores at different moments, without a checkpoint."""
    stores = {}

    def copy(machine):
        if machine.store.get_meta(RING) and not machine.store.is_rotten:
            stores[machine.settings.node.hex()] = MemoryCopy(machine.store)

    machines = storm.ring.present
    for number, machine in enumerate(machines):
        storm.world.schedule(number * COPY_MS * MS, partial(copy, machine))
    storm.world.schedule(len(machines) * COPY_MS * MS, partial(storm.finish_backup, stores))


def test_the_storms_notice_stores_that_are_copied_one_by_one(monkeypatch):
    monkeypatch.setattr(BackedUp, "take_backup", copy_one_by_one)
    monkeypatch.setattr(copies, "finished", lambda records, _: records)
    verdicts = (backup_storm(seed).run() for seed in range(6, 200))
    assert any("restored: " in each for verdict in verdicts for each in verdict.complaints)
