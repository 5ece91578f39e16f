"""Objects keep their promises while disks fill and empty, and purges and sweeps start early.

`python -m tools.soak disks --seeds 500` plays more.
"""

from collections import Counter
from dataclasses import replace
from functools import partial

import pytest

from anel.doors.kit.objects import evaluator
from anel.doors.kit.objects.commands import Delete
from anel.simulation.storms.object_storm import LEASE_MS
from tests.simulation.test_object_storms import (
    ALWAYS,
    A,
    Story,
    copies_renew_nothing,
    object_is_renamed_past_every_scan,
)
from tools.disk_storm import DiskStorm, disk_storm

pytestmark = pytest.mark.sim

SEEDS = (0, 1, 2, 44)  # In the last, a leader whose store is damaged refuses a write.


class DiskStory(Story, DiskStorm):
    def __init__(self, story):
        super().__init__(story)
        self.script = replace(self.script, duration_ms=12_000)  # It outlasts every story.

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


async def object_is_deleted_during_its_download(run):
    await run.do(run.put, key=A, condition=ALWAYS)
    await run.flows.sleep(LEASE_MS)
    run.flows.start(partial(run.do, run.download, key=A))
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
    ("story", "bug", "complaint"),
    [
        (object_is_deleted_during_its_download, copies_renew_nothing, "a download of"),
        (object_is_renamed_past_every_scan, copies_renew_nothing, "has lost bytes"),
        (object_is_deleted_from_full_disks, deletions_count_as_growth, "was refused"),
    ],
    ids=["download", "rename", "deletion"],
)
def test_a_hard_story_ends_badly_only_with_its_bug(story, bug, complaint, monkeypatch):
    assert DiskStory(story).run().complaints == []
    bug(monkeypatch)
    assert complaint in "\n".join(DiskStory(story).run().complaints)
