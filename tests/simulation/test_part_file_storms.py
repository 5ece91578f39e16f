"""Storms of objects, logs and backups in which every part is a file (CORRECTNESS 35).

A file takes as long as two simulated fsyncs, so crashes, purges and ring changes overtake it. In
every other storm files also rot. `ANEL_STORM_SEEDS=0-499` plays more seeds.
"""

from dataclasses import replace
from functools import partial
from random import Random

import pytest

from anel.simulation.storms.conditional_storm import any_scripted
from anel.simulation.world import MS
from anel.storage.parts import part_files
from anel.storage.parts.part_files import PartFiles
from anel.storage.parts.stubs import file_of, is_stub
from tests.simulation.parts_storm import PartsStorm, count_all_appends_as_large, hurry
from tests.simulation.seeds import seeds
from tests.simulation.storms.backup_storm import backup_storm
from tools.soak_courses import COURSES

pytestmark = pytest.mark.sim

DURATION_MS, ROT_EVERY_MS = 2_000, 300


def script_of(course, seed):
    return replace(COURSES[course].options(seed), minutes=DURATION_MS / 60_000).script()


def storm_of(seed, patch):
    patch.setattr(part_files, "PART_FILE_BYTES_MIN", 1)
    hurry(patch)
    number, kind = divmod(seed, 5)
    if kind < 3:
        return any_scripted(script_of("objects", 3 * number + kind))
    if kind == 4:  # These seeds back up logs with parts, and objects.
        return backup_storm(20 * number + (7 if number % 3 == 0 else 9))
    if number % 3 == 0:
        count_all_appends_as_large(patch)
    return PartsStorm(script_of("kafka", number))


def stubs_in(store):
    records = store.scan(b"", b"\xff" * 32, 1 << 30, 1 << 60).records
    return {key: value for key, value in records if is_stub(value)}


def rot(storm, random, rotten):
    """Damage a file of which two other nodes have durable copies, and let a read find that."""
    stores = [each.store for each in storm.ring.living() if not each.store.is_rotten]
    store = random.choice(stores or [None])
    if store is None or store.is_full or store.has_refused:
        return
    for key, stub in stubs_in(store).items():
        if key not in rotten and sum(it.durable(key) == store.get(key) for it in stores) >= 3:
            rotten.append(key)
            store.disk.files[file_of(stub).number] = b"rotten"
            assert store.get(key) is None
            return


def untidy(storm):
    complaints = []
    for machine in storm.ring.living():
        store = machine.store
        used = sorted(file_of(stub).number for stub in stubs_in(store).values())
        if sorted(store.disk.files) != used or store.parts.count != len(used):
            complaints.append(f"node {machine.index} has stray or missing files")
        if store.parts.lost:
            complaints.append(f"node {machine.index} has not got its parts back")
    return complaints


def play(seed, patch):
    """Return the complaints about a storm, and how many of its writes were staged."""
    storm, rotten, lost, staged = storm_of(seed, patch), [], [], []
    lose, stage = PartFiles._lose, PartFiles.stage
    patch.setattr(PartFiles, "_lose", lambda *it: lost.append(it[1]) or lose(*it))
    patch.setattr(PartFiles, "stage", lambda *it: staged.append(None) or stage(*it))
    for at_ms in range(0, 2 * DURATION_MS * (seed % 2), ROT_EVERY_MS):
        storm.world.schedule(at_ms * MS, partial(rot, storm, Random(seed + at_ms), rotten))
    complaints = storm.run().complaints
    for _ in range(50):
        if untidy(storm):
            storm.world.run(200)
    complaints += ["a sound part was lost" for key in lost if key not in rotten]
    return complaints + untidy(storm), len(staged)


@pytest.mark.parametrize("seed", seeds(5))
def test_storms_lose_no_part_and_leave_no_file(seed, monkeypatch):
    complaints, staged = play(seed, monkeypatch)
    assert complaints == []
    assert staged or seed >= 5  # A few storms are too wild for any upload.


def test_the_storms_notice_files_that_are_never_removed(monkeypatch):
    monkeypatch.setattr(PartFiles, "free", lambda *_: None)
    assert "stray" in str(play(0, monkeypatch)[0])
