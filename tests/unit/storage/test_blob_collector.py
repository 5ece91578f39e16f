"""The garbage in blob files is freed in bounded steps, which change no row."""

import os
from itertools import count
from random import Random

import pytest

from anel.limits import KIB, MIB
from anel.storage.folder import size_of
from anel.storage.rocks_options import BLOB_BYTES
from anel.storage.space.guard import MOVING_BYTES
from anel.storage.syncer import ImmediateSyncer
from tests.process.kit.waiting import wait_until
from tests.unit.storage.rows import END, TABLE, key_of, open_store, put

VALUE_BYTES = 100 * KIB
FILES, PER_FILE = 12, 10


class Blobs:
    """A store with ten numbered values in each blob file."""

    def __init__(self, folder):
        self.folder, self.random, self.stamps = folder, Random(1), count(1)
        self.open()
        for file in range(FILES):
            self.write(range(file * PER_FILE, (file + 1) * PER_FILE), VALUE_BYTES)

    def open(self):
        self.store = open_store(self.folder, now_ns=count(0, 10**8).__next__)
        self.store.compactor.thread = ImmediateSyncer()

    def write(self, numbers, size_bytes=1):
        for number in numbers:
            self.store.apply(put(number, self.random.randbytes(size_bytes), next(self.stamps)))
        self.store.database.flush()

    def files(self):
        return sorted(self.folder.rglob("*.blob"))

    def stored(self):
        return sum(map(size_of, self.files())) // VALUE_BYTES

    def moved(self):
        return self.store.compactor.blobs.moved_bytes // VALUE_BYTES

    def rows(self):
        return dict(self.store.scan(TABLE, END, 1 << 30, 1 << 30).records)

    def collect(self):
        """Ask as `anel reclaim` does, and yield after each step."""
        self.store.compact()
        self.store.work(0)
        while self.store.compactor.blobs.work(0):
            yield


@pytest.fixture
def blobs(tmp_path):
    blobs = Blobs(tmp_path)
    yield blobs
    blobs.store.close()


def test_little_garbage_stays_until_it_is_asked_for_and_then_only_its_file_moves(blobs):
    blobs.write([115])
    blobs.store.reclaim(TABLE)
    for _ in range(100):
        blobs.store.work(0)
    assert (blobs.moved(), blobs.store.garbage_bytes() // VALUE_BYTES) == (0, 1)
    rows = blobs.rows()
    assert {blobs.moved() for _ in blobs.collect()} >= set(range(1, 10))  # One in each step.
    wait_until(lambda: blobs.stored() == 119)
    assert (blobs.moved(), blobs.store.garbage_bytes(), blobs.rows()) == (9, 0, rows)


def test_large_writes_set_the_pace_of_a_round_and_small_ones_do_not(blobs):
    blobs.write([9])
    steps = blobs.collect()
    next(_ for _ in steps if blobs.moved())
    blobs.write(range(200, 300))
    next(steps)
    assert blobs.moved() == 2
    blobs.write([300, 301], VALUE_BYTES)
    next(steps)
    assert 7 <= blobs.moved() <= 8  # Six were read, perhaps with the dead one.


def test_a_newer_value_in_another_file_does_not_move(blobs):
    blobs.write([5, 200], VALUE_BYTES)
    list(blobs.collect())
    assert (blobs.moved(), blobs.store.garbage_bytes()) == (9, 0)


def test_a_value_that_changes_after_its_file_was_read_does_not_come_back(blobs):
    blobs.write([0])
    next(_ for _ in blobs.collect() if blobs.moved())
    blobs.write(range(5))
    blobs.store.write([(key_of(number), None) for number in range(5, 10)], ())
    rows = blobs.rows()
    list(blobs.collect())
    assert (blobs.moved(), blobs.rows()) == (1, rows)


@pytest.mark.parametrize("room_bytes", [4 * MIB, -MIB])
def test_near_its_quota_a_store_frees_each_file_before_it_moves_the_next(blobs, room_bytes):
    blobs.write(range(0, 120, PER_FILE))
    blobs.store.compactor.blobs.quota_bytes = 120 * VALUE_BYTES + room_bytes
    for _ in blobs.collect():
        freed_files = FILES - blobs.store.garbage_bytes() // VALUE_BYTES
        assert blobs.moved() <= 9 * (freed_files + 1)
    wait_until(lambda: blobs.stored() == 108)


def test_no_value_moves_while_compactions_are_behind(blobs):
    blobs.write([0])
    steps = blobs.collect()
    next(_ for _ in steps if blobs.moved())
    blobs.store.database.set_options({"disable_auto_compactions": "true"})
    for _ in range(9):
        blobs.write([0])
    for _ in range(20):
        next(steps)
    assert blobs.moved() == 1
    blobs.store.database.compact_range(None, None)
    list(steps)
    assert blobs.moved() == 9


def test_a_round_that_a_crash_has_ended_loses_nothing_and_is_made_up_for(blobs):
    blobs.write([0, 10])
    rows = blobs.rows()
    next(_ for _ in blobs.collect() if blobs.moved() == 12)
    blobs.store.write_log()
    blobs.store.close(flush=False)
    blobs.open()
    assert blobs.rows() == rows
    for _ in range(3):
        list(blobs.collect())
    assert (blobs.store.garbage_bytes(), blobs.rows()) == (0, rows)


def test_large_values_in_tables_leave_them_for_files_that_can_be_moved(blobs):
    database, before = blobs.store.database, set(blobs.files())
    database.set_options({"min_blob_size": str(64 * KIB), "disable_auto_compactions": "true"})
    for first in range(200, 204):
        blobs.write(range(first, 800, 4), 40 * KIB)
    rows = blobs.rows()
    database.set_options({"min_blob_size": str(BLOB_BYTES)})
    database.compact_range(None, None)
    sizes = [size_of(each) for each in set(blobs.files()) - before]
    assert max(sizes) < MOVING_BYTES < sum(sizes)
    assert blobs.rows() == rows


def test_large_states_are_collected_too(blobs):
    states = [(b"x%d" % number, blobs.random.randbytes(VALUE_BYTES)) for number in range(4)]
    for changes in (states, [(b"x0", None)]):
        blobs.store.write((), changes)
        list(blobs.collect())
    wait_until(lambda: blobs.stored() == 123)
    assert blobs.store.states(b"x", b"y", 10) == states[1:]


def test_on_a_short_disk_a_file_that_a_backup_shares_stays(blobs, monkeypatch):
    os.link(blobs.files()[0], blobs.folder / "shared")
    monkeypatch.setattr(blobs.store, "free_bytes", lambda: 10 * MIB)
    blobs.write([0, 10])
    list(blobs.collect())
    assert blobs.moved() == 9


def test_a_damaged_value_is_reported_and_not_moved(blobs):
    blobs.write([0])
    with blobs.files()[0].open("r+b") as file:
        file.seek(-VALUE_BYTES // 2, os.SEEK_END)
        file.write(bytes(8))
    blobs.store.upkeep.work = lambda _: False  # Or the scrub might find it first.
    blobs.store.compact()
    wait_until(lambda: not blobs.store.work(0) and blobs.store.found_corrupt)
    assert blobs.moved() == 8
