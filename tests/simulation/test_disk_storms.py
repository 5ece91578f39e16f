"""Objects and logged batches keep their promises while disks fill and empty.

`python -m tools.soak disks --seeds 500` plays more, as does the course `disk-batches`.
"""

from collections import Counter
from dataclasses import replace
from functools import partial

import pytest

from anel.coordinator.batches.batch import LoggedBatch
from anel.coordinator.batches.batch_write import BatchWrite
from anel.doors.kit.objects import evaluator
from anel.doors.kit.objects.commands import Delete
from anel.repair.hint_replay import HintReplay
from anel.simulation.script import draw_script
from anel.simulation.storms.object_storm import LEASE_MS
from tests.simulation.storms.disk_storm import (
    SLOW_DOWNLOAD_MS,
    BatchStorm,
    DiskStorm,
    batch_storm,
    disk_storm,
)
from tests.simulation.test_object_storms import (
    ALWAYS,
    A,
    Scenario,
    copies_renew_nothing,
    object_is_renamed_past_every_scan,
)

pytestmark = pytest.mark.sim

SEEDS = (0, 1, 2, 44)  # In the last, a leader whose store is damaged refuses a write.


class DiskScenario(Scenario, DiskStorm):
    def __init__(self, scenario):
        super().__init__(scenario)
        self.script = replace(self.script, duration_ms=12_000)  # It outlasts every scenario.

    def _change_disks(self):
        pass


def test_storms_keep_every_promise():
    counts = Counter()
    for seed in SEEDS:
        verdict = disk_storm(seed).run()
        assert verdict.complaints == [], seed
        counts.update(verdict.counts)
    for event in ("no space", "downloads", "purges"):
        assert counts[event], event


@pytest.mark.parametrize("seed", [2, 6, 7])  # Each leaves parts to anti-entropy.
def test_logged_batches_stay_whole(seed):
    assert batch_storm(seed).run().complaints == []


class LeftBatches(BatchStorm):
    """Batches are left to their holders, and then the only replica of some parts is exhausted."""

    held_ms = 100

    def __init__(self):
        script = draw_script(0, cql=True, nodes=3, duration_ms=1_000, faults=())
        super().__init__(
            replace(script, options=replace(script.options, replication=1), steps=())
        )

    def _change_disks(self):
        pass

    def _play_liveness_phase(self):
        with pytest.MonkeyPatch.context() as patch:
            self._hold_back(patch)
            for machine in 3 * self.ring.machines:
                self.cql.batch(machine)
            self.world.run(self.held_ms)
            self.free_bytes[self.ring.machines[0].settings.node] = 0
            self.ring.machines[0].node.disk_space.look()
        self.world.run(10_000)
        return super()._play_liveness_phase()

    def _hold_back(self, patch):
        patch.setattr(LoggedBatch, "_write", lambda _: None)


class HintedBatches(LeftBatches):
    """The replica refuses its parts before the others know why, so hints are their only copies."""

    held_ms = 15_000  # Until the batches were replayed, and have left the log.

    def _hold_back(self, patch):
        patch.setattr(
            self.ring.machines[0].node.replica.room, "turns_away", lambda *_, **__: True
        )


@pytest.mark.parametrize(
    ("storm", "bug"),
    [
        (LeftBatches, (BatchWrite, "_has_majority", lambda _: True)),
        (HintedBatches, (HintReplay, "_ask_others", lambda *_: (0, []))),
    ],
    ids=["log", "hint"],
)
def test_a_batch_would_tear_if_it_did_not_wait_for_a_majority(monkeypatch, storm, bug):
    assert storm().run().complaints == []
    monkeypatch.setattr(*bug)
    assert "appeared" in "\n".join(storm().run().complaints)


async def object_is_deleted_during_its_download(run):
    await run.do(run.put, key=A, condition=ALWAYS)
    await run.flows.sleep(LEASE_MS)
    run.flows.start(partial(run.do, run.download, key=A, pause_ms=SLOW_DOWNLOAD_MS))
    await run.flows.sleep(100)
    await run.do(run.delete, key=A)
    await run.sweep_later(3)
    await run.flows.sleep(2 * LEASE_MS)


async def object_is_deleted_from_full_disks(run):
    await run.do(run.put, key=A, condition=ALWAYS)
    run.free_bytes.update((machine.settings.node, 0) for machine in run.ring.machines)
    await run.flows.sleep(3_000)
    await run.do(run.delete, key=A)


def deletions_count_as_growth(patch):
    patch.setattr(evaluator, "_GROWING", (*evaluator._GROWING, Delete))


@pytest.mark.parametrize(
    ("scenario", "bug", "complaint"),
    [
        (object_is_deleted_during_its_download, copies_renew_nothing, "a download of"),
        (object_is_renamed_past_every_scan, copies_renew_nothing, "has lost bytes"),
        (object_is_deleted_from_full_disks, deletions_count_as_growth, "was refused"),
    ],
    ids=["download", "rename", "deletion"],
)
def test_a_hard_scenario_ends_badly_only_with_its_bug(scenario, bug, complaint, monkeypatch):
    assert DiskScenario(scenario).run().complaints == []
    bug(monkeypatch)
    assert complaint in "\n".join(DiskScenario(scenario).run().complaints)
