"""Disk faults meet both stores alike: torn writes, bit rot, a full disk, failed and slow syncs.

What the imagined disk of the simulation does is only worth something if RocksDB does the same.
Each fault is made on both: on RocksDB with real files, a limit of file sizes standing in for a
full disk.
"""

import shutil
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from random import Random

import pytest

from anel.errors import CorruptData, DiskFailed
from anel.storage.integrity.notes import MISSED_PURGE
from anel.storage.memory import MemoryStore
from anel.storage.records import RecordStore
from anel.storage.rocks import RocksStore
from anel.storage.syncer import Done
from tests.kit.systems import crash_image, file_size_limit, limits_file_size
from tests.unit.storage.rows import END, TABLE, key_of, put

VALUE = Random(0).randbytes(1_000)  # Not to be compressed.
SYNCED = 10  # Rows that each test begins with, synced.
FLUSHED = 4  # RocksDB keeps that many of them in an sstable.


class Faulty(ABC):
    """A store whose disk can be made to fail.

    Attributes:
        store: The store of the present process.
        told: What was told to be fatal.
        jobs: Syncs under way.
        refused_min: Of five writes to a full disk: RocksDB's log meets it at the next sync.
    """

    store: RecordStore
    refused_min = 3

    def __init__(self) -> None:
        self.told: list[BaseException] = []
        self.jobs: list[Callable[[], None]] = []
        self.sync_error: Exception | None = None
        self.now_ns = 0

    def write_synced_rows(self) -> None:
        """Write rows and sync them."""
        for number in range(SYNCED):
            self.store.apply(put(number, VALUE))
            if number == FLUSHED:
                self.flush()
        acked: list[bool] = []
        self.store.when_durable(lambda: acked.append(True))
        self.end_sync()
        assert acked == [True]

    def end_sync(self) -> None:
        """Let the disk do what it was asked for."""
        while self.jobs:
            self.jobs.pop(0)()

    @abstractmethod
    def flush(self) -> None:
        """Put what is there into a file of its own, where there are files."""

    @abstractmethod
    def fill(self) -> None:
        """Leave no room on the disk."""

    @abstractmethod
    def free(self) -> None:
        """Make room."""

    @abstractmethod
    def rot(self) -> None:
        """Flip a bit of some row, between two processes."""

    @abstractmethod
    def crash(self, random: Random) -> None:
        """Lose power, and start again."""

    @abstractmethod
    def restart(self) -> None:
        """End the process in good order as far as it can, and start another."""

    @abstractmethod
    def discard(self) -> None:
        """End it."""


class FaultyMemory(Faulty):
    """The imagined disk."""

    def __init__(self) -> None:
        super().__init__()
        self.memory = self.store = MemoryStore(
            lambda: self.now_ns, sync=self.jobs.append, fatal=self.told.append
        )

    def end_sync(self) -> None:
        self.memory.fail_syncs = self.sync_error
        super().end_sync()

    def flush(self) -> None:
        pass

    def fill(self) -> None:
        self.memory.is_full = True

    def free(self) -> None:
        self.memory.is_full = False

    def rot(self) -> None:
        self.memory.rot(key_of(1))
        self.restart()

    def crash(self, random: Random) -> None:
        self._take(self.memory.crash(random, sync=self.jobs.append, fatal=self.told.append))

    def restart(self) -> None:
        if self.memory.has_refused or self.memory.commit.is_closed:
            self.memory.close(flush=False)  # As a real one cannot flush any more.
            self.memory.undo.clear()
        self._take(self.memory.reopen(sync=self.jobs.append, fatal=self.told.append))

    def _take(self, store: MemoryStore) -> None:
        self.jobs.clear()
        self.memory = self.store = store

    def discard(self) -> None:
        pass


class FaultyRocks(Faulty):
    """RocksDB on real files."""

    refused_min = 0

    def __init__(self, path: Path) -> None:
        super().__init__()
        self.home = path
        self.folder = path / "store"
        self.limits = ExitStack()
        self.synced = 0
        self._open()

    def run(self, blocking: Callable[[], None], done: Done) -> None:
        def job() -> None:
            error = self.sync_error
            if error is None:
                try:
                    blocking()
                except Exception as failed:  # noqa: BLE001 - Handed on, as the thread does.
                    error = failed
                else:
                    self.synced = self._log().stat().st_size
            done(error)

        self.jobs.append(job)

    def flush(self) -> None:
        self.rocks.database.flush()

    def fill(self) -> None:
        # Some records fit still; the one after them is torn.
        size = self._log().stat().st_size + 2_500
        self.limits.enter_context(file_size_limit(size))

    def free(self) -> None:
        self.limits.close()

    def rot(self) -> None:
        self.rocks.close(flush=False)
        table = min((self.folder / "live/db").glob("*.sst"))
        data = bytearray(table.read_bytes())
        data[len(data) // 3] ^= 4
        table.write_bytes(data)
        self._open()

    def crash(self, random: Random) -> None:
        other = self.home / "crashed"
        crash_image(self.folder, other)
        size = self._log().stat().st_size
        cut = other / "live/db" / self._log().name
        with cut.open("r+b") as file:
            file.truncate(random.randint(self.synced, size))
        self.rocks.close(flush=False)
        shutil.rmtree(self.folder)
        self.folder = other
        self._open()

    def restart(self) -> None:
        try:
            self.rocks.close()
        except DiskFailed:
            assert self.told or self.sync_error is None
        self._open()

    def _open(self) -> None:
        self.jobs.clear()
        self.rocks = self.store = RocksStore.open(
            self.folder, syncer=self, now_ns=lambda: self.now_ns, fatal=self.told.append
        )

    def _log(self) -> Path:
        logs = (self.folder / "live/db").glob("*.log")
        return max(logs, key=lambda file: file.stat().st_mtime_ns)

    def discard(self) -> None:
        self.free()
        self.rocks.close(flush=False)


class PretendingRocks(FaultyRocks):
    """RocksDB on real files, whose store only pretends that they cannot grow."""

    refused_min = 3

    def fill(self) -> None:
        self.rocks.fill_disk(is_full=True)

    def free(self) -> None:
        self.rocks.fill_disk(is_full=False)


@pytest.fixture(params=["memory", "rocks", "pretending rocks"])
def disk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Faulty]:
    disk: Faulty
    if request.param == "memory":
        disk = FaultyMemory()
    else:
        kind = FaultyRocks if request.param == "rocks" else PretendingRocks
        disk = kind(tmp_path)
    disk.write_synced_rows()
    yield disk
    disk.discard()


def rows(store: RecordStore) -> int:
    """Count the rows, which must be the first ones written."""
    page = store.page(TABLE, END, 1 << 30, 1 << 30)
    numbers = sorted(int(key[26 : 26 + key[25]]) for key, _ in page.records)
    assert numbers == list(range(len(numbers)))
    return len(numbers)


@pytest.mark.parametrize("seed", range(6))
def test_a_power_loss_keeps_what_was_synced_and_a_whole_prefix_of_the_rest(
    disk: Faulty, seed: int
) -> None:
    for number in range(SYNCED, SYNCED + 5):
        disk.store.apply(put(number, VALUE))
    disk.crash(Random(seed))  # In the middle of a record, most of the time.
    assert not disk.store.recovering
    assert SYNCED <= rows(disk.store) <= SYNCED + 5
    disk.store.work(1)
    assert disk.store.summary(TABLE).is_complete
    assert disk.store.summary(TABLE).rows == rows(disk.store)


@pytest.mark.parametrize(
    "disk",
    ["memory", pytest.param("rocks", marks=limits_file_size), "pretending rocks"],
    indirect=True,
)
def test_a_full_disk_acknowledges_nothing_and_is_no_damage(disk: Faulty) -> None:
    disk.fill()
    refused = 0
    for number in range(SYNCED, SYNCED + 5):
        try:
            disk.store.apply(put(number, VALUE))
        except DiskFailed:
            refused += 1
    assert refused >= disk.refused_min
    kept = rows(disk.store)
    assert kept == SYNCED + 5 - refused
    assert disk.store.get(key_of(0)) is not None
    disk.store.when_durable(lambda: pytest.fail("acknowledged"))
    disk.end_sync()
    assert len(disk.told) == 1
    disk.free()
    with pytest.raises(DiskFailed):  # A process whose disk was full must be started again.
        disk.store.apply(put(SYNCED + 5, VALUE))
    disk.restart()
    assert (disk.store.recovering, disk.store.damage) == (False, "")
    assert SYNCED <= rows(disk.store) <= kept
    disk.store.apply(put(SYNCED + 5, VALUE))


def test_a_failed_sync_is_fatal_acknowledges_nothing_and_is_never_tried_again(
    disk: Faulty,
) -> None:
    disk.store.apply(put(SYNCED, VALUE))
    disk.store.when_durable(lambda: pytest.fail("acknowledged"))
    disk.sync_error = OSError("the disk is gone")
    disk.end_sync()
    assert disk.told == [disk.sync_error]
    disk.sync_error = None
    disk.store.when_durable(lambda: pytest.fail("acknowledged after a failed sync"))
    disk.end_sync()
    assert not disk.store.is_durable(key_of(SYNCED))
    assert len(disk.told) == 1


def test_a_slow_sync_holds_back_acks_in_order_and_nothing_else(disk: Faulty) -> None:
    acked: list[int] = []
    for number in (SYNCED, SYNCED + 1):
        disk.store.apply(put(number, VALUE))
        disk.store.when_durable(lambda number=number: acked.append(number))  # type: ignore[misc]
    assert not acked
    assert disk.store.get(key_of(SYNCED)) is not None
    assert not disk.store.is_durable(key_of(SYNCED))
    assert disk.store.is_durable(key_of(0))
    disk.end_sync()
    assert acked == [SYNCED, SYNCED + 1]
    assert disk.store.is_durable(key_of(SYNCED + 1))


def test_rot_is_never_served_and_the_next_start_sets_the_store_aside(disk: Faulty) -> None:
    disk.rot()
    with pytest.raises(CorruptData):
        rows(disk.store)
    assert disk.store.found_corrupt
    disk.restart()
    assert disk.store.recovering
    assert rows(disk.store) == 0
    disk.store.apply(put(0, VALUE))
    assert rows(disk.store) == 1


def test_rot_that_nobody_reads_is_found_within_the_scrubs_period(disk: Faulty) -> None:
    disk.rot()
    period_ns = int(disk.store.scrub_period_s * 1e9)
    while disk.now_ns < period_ns and not disk.store.found_corrupt:
        disk.now_ns += 100_000_000  # As often as a node looks.
        disk.store.work(disk.now_ns + 1)
    assert disk.store.found_corrupt


def test_a_store_that_is_an_old_copy_is_set_aside_at_the_next_start(disk: Faulty) -> None:
    disk.store.distrust(MISSED_PURGE)
    assert disk.store.found_corrupt
    disk.restart()
    assert disk.store.recovering
    assert "an old copy" in disk.store.damage
    assert rows(disk.store) == 0
