"""A store on a disk that is nearly full refuses writes, and keeps room to compact."""

import shutil
from functools import partial, reduce
from itertools import count, starmap
from operator import xor
from random import Random
from types import SimpleNamespace

import pytest

from anel.data import mutation, row
from anel.data.erasing import to_store
from anel.errors import Overloaded
from anel.limits import KIB, LEAVES, MIB
from anel.storage.folder import size_of
from anel.storage.rocks import RocksStore
from anel.storage.summary import record_hash
from anel.storage.syncer import ImmediateSyncer
from tests.process.kit.waiting import wait_until
from tests.unit.storage.rows import TABLE, die, key_of, numbers_in, prefix, put

DELETION = row.encode([row.row_deletion(2, 2)])


class SmallDisk:
    """A store whose folder is all that a disk of some size holds."""

    def __init__(self, folder, monkeypatch):
        self.folder, self.size_bytes = folder, 64 * MIB
        monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=self.free()))
        self.open()

    def open(self):
        now = ImmediateSyncer()
        self.store = RocksStore.open(
            self.folder, syncer=now, compactor=now, now_ns=count(0, 10**9).__next__, fatal=die
        )
        self.store.work(0)

    def free(self):
        return self.size_bytes - self.size_of("*.*")

    def leave_free(self, size_bytes):
        self.size_bytes += size_bytes - self.free()
        self.store.work(0)

    def size_of(self, pattern):
        return sum(map(size_of, self.folder.rglob(pattern)))

    def takes(self, change):
        """Apply a mutation, and return False if there is no room for it."""
        try:
            self.store.apply(change)
        except Overloaded as error:
            self.store.work(0)
            return "no room" not in error.text and self.takes(change)
        return True

    def delete(self, numbers):
        for number in numbers:
            wait_until(
                partial(self.takes, mutation.one_row(2, prefix(number), mutation.ROW, DELETION))
            )

    def compacted_bytes(self):
        self.store.compact()
        self.store.work(0)
        return self.size_of("*.sst") + self.size_of("*.blob")


@pytest.fixture
def disk(tmp_path, monkeypatch):
    disk = SmallDisk(tmp_path, monkeypatch)
    yield disk
    disk.store.close()


@pytest.mark.parametrize("size_bytes", [20 * KIB, MIB])
def test_a_store_stops_before_its_disk_is_full_and_can_still_delete(disk, size_bytes):
    random, stored = Random(1), 0
    while disk.takes(put(stored, random.randbytes(size_bytes))):
        stored += 1
        assert stored * size_bytes < disk.size_bytes
    assert numbers_in(disk.store) == list(range(stored))
    disk.delete(range(stored))
    wait_until(lambda: disk.compacted_bytes() < MIB)


def test_a_compaction_that_cannot_fit_waits_for_room(disk):
    random = Random(1)
    disk.leave_free(200 * MIB)
    for number in range(800):
        assert disk.takes(put(number, random.randbytes(20 * KIB)))  # Too small for blobs.
    disk.compacted_bytes()
    disk.store.close()
    disk.size_bytes += 16 * MIB - disk.free()
    disk.open()
    disk.delete(range(800))
    assert disk.store.erased_bytes() > 15 * MIB
    assert disk.compacted_bytes() > 15 * MIB
    disk.leave_free(64 * MIB)
    assert disk.size_of("*.sst") < MIB


def test_small_changes_of_large_rows_wait_beside_them_until_there_is_room(disk):
    def change(store, entries):
        before = {key: store.get(key) for key in keys}
        after = {key: to_store(row.merge(old, entries)) for key, old in before.items()}
        store.write_rows({key: (before[key], after[key]) for key in keys}, [(b"state", b"1")])
        return after

    keys, random = [key_of(number) for number in range(12)], Random(1)
    disk.leave_free(200 * MIB)
    for number in range(12):
        assert disk.takes(put(number, random.randbytes(MIB)))
        disk.store.database.flush()
    disk.leave_free(20 * MIB)
    change(disk.store, row.encode([row.cell(b"expiry", b"late", 2)]))
    expected = change(disk.store, row.encode([row.cell(b"expiry", b"soon", 3)]))
    disk.store.close()
    disk.size_bytes += 20 * MIB - disk.free()
    disk.open()
    assert {key: disk.store.get(key) for key in keys} == expected
    assert disk.store.large.waiting

    disk.leave_free(200 * MIB)
    assert {key: disk.store.get(key) for key in keys} == expected
    assert not disk.store.large.waiting
    hashed = disk.store.summary(TABLE).span(0, LEAVES - 1)
    assert hashed == reduce(xor, starmap(record_hash, expected.items()))
