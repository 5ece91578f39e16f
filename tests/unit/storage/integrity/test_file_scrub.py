"""The scrub's pass over the files finds what is damaged, and blames nothing that is sound."""

import json
import math
import shutil
from random import Random

import pytest

from anel.storage.integrity.file_scrub import BYTES_PER_S
from anel.storage.rocks_files.parity import update_parity
from anel.storage.syncer import ImmediateSyncer
from anel.system import IS_WINDOWS
from tests.unit.storage.rows import open_store, put

BEAT_NS = 100_000_000


class Machine:
    def __init__(self, root):
        self.root, self.live, self.ns = root, root / "live", 0
        self.open()

    def open(self):
        self.store = open_store(self.root, now_ns=lambda: self.ns)
        self.store.keep_side_files(ImmediateSyncer(), lambda: self.ns / 1e9)
        self.scrub = self.store.side_files.file_scrub

    def write(self, numbers, size_bytes=200, stamp=1):
        for number in numbers:
            self.store.apply(put(number, Random(number + stamp).randbytes(size_bytes), stamp))
        self.store.database.flush()
        update_parity(self.live, math.inf, lambda: True)

    def beat(self):
        self.ns += BEAT_NS
        self.store.work(self.ns)

    def read_files(self):
        """Run one pass, and return the damage that it has found."""
        self.scrub.begin()
        while not (self.scrub.is_done or self.store.must_restart):
            self.beat()
        return self.store.damage

    def file(self, pattern):
        return max(self.live.glob(pattern), key=lambda path: path.stat().st_size)


@pytest.fixture
def machine(tmp_path):
    machine = Machine(tmp_path)
    yield machine
    machine.store.close()


@pytest.mark.only_if(not IS_WINDOWS, reason="Windows may keep an open file until it is closed")
@pytest.mark.parametrize("pattern", ["db/*.sst", "db/*.blob"])
def test_a_file_that_is_deleted_while_it_is_open_is_damage(machine, pattern):
    machine.write([1], 40_000)
    assert not machine.read_files()
    (path := machine.file(pattern)).unlink()
    assert machine.read_files() == f"the file {path.name} is missing"


def test_files_that_a_compaction_replaces_during_the_pass_are_no_damage(machine):
    for stamp in (1, 2):
        machine.write(range(110), 40_000, stamp)
    machine.scrub.begin()
    machine.beat()
    machine.store.database.compact_range(None, None)
    while not machine.scrub.is_done:
        machine.beat()
        assert not machine.store.damage
    assert machine.ns >= 110 * 40_000 * 1e9 / BYTES_PER_S


@pytest.mark.parametrize("is_obsolete", [False, True])
def test_a_bad_large_value_is_damage_only_while_it_is_in_use(machine, is_obsolete):
    machine.write([1, 2], 40_000)
    blob = machine.file("db/*.blob")
    if is_obsolete:
        machine.write([1], stamp=2)
    data = bytearray(blob.read_bytes())
    data[data.index(Random(2).randbytes(200)[100:])] ^= 1
    blob.write_bytes(data)
    assert bool(machine.read_files()) != is_obsolete


def test_the_parity_of_another_table_of_the_same_size_blames_nothing(machine):
    machine.write(range(300))
    table = machine.file("db/*.sst")
    locked = shutil.ignore_patterns("LOCK")  # Windows lets nobody else read it.
    other = shutil.copytree(machine.live, machine.root / "other", ignore=locked)
    data = table.read_bytes()
    (other / "db" / table.name).write_bytes(data[-9::-1] + data[-8:])
    shutil.rmtree(other / "parity")
    update_parity(other, math.inf, lambda: True)
    shutil.copy(other / "parity" / table.stem, machine.live / "parity")
    assert not machine.read_files()


def test_no_parity_is_left_for_a_number_that_rocksdb_may_use_again(machine):
    machine.write([1])
    machine.store.close(flush=False)
    (stale := machine.live / "parity/000099").touch()
    machine.open()
    assert not stale.exists()


def test_a_restart_does_not_repeat_the_daily_pass(machine):
    machine.read_files()
    for _ in range(110):
        machine.beat()
    assert json.loads((machine.live / "scrub.json").read_text())["uncached_s"] == 0
    machine.store.close()
    machine.open()
    for is_due in (False, True):
        machine.scrub.begin()
        assert machine.scrub.position.is_uncached == is_due
        machine.ns += 86_400 * 10**9
