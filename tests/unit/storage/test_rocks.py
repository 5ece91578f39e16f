"""What only the store on RocksDB does (anel.storage.rocks): refuse rather than stall."""

import errno
import os
import time
from contextlib import suppress
from pathlib import Path
from random import Random

import pytest

from anel.data import mutation, row
from anel.errors import DiskFailed, Overloaded
from anel.limits import MIB
from anel.programs.rows import pages
from anel.storage.folder import size_of
from anel.storage.key_spaces import ENTRY_STATE
from anel.storage.space.freed_ranges import QUIET_NS
from anel.storage.summary import DIRTY, after
from anel.storage.syncer import Done, ImmediateSyncer
from anel.storage.upkeep import CHECKPOINT_BULK_BYTES
from tests.kit.systems import counts_bytes_read, file_size_limit, limits_file_size
from tests.unit.storage.rows import END, TABLE, key_of, numbers_in, open_store, put

TIMEOUT_S = 120.0  # Far above what is needed: machines that test are slow and shared.


def test_a_write_that_would_stall_the_loop_is_refused(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    store.database.set_options({"write_buffer_size": "65536", "max_write_buffer_number": "2"})
    applied = 0

    def write_faster_than_the_disk() -> None:
        nonlocal applied
        for number in range(3_000):
            store.apply(put(number, bytes(50_000)))
            applied += 1

    with pytest.raises(Overloaded, match="cannot keep up"):
        write_faster_than_the_disk()
    assert numbers_in(store) == list(range(applied))
    assert store.summary(TABLE).rows == applied
    store.close()


class LateSyncer:
    """A syncer whose work waits until told."""

    def __init__(self) -> None:
        self.jobs: list[Done] = []
        self.done: list[Done] = []

    def run(self, blocking: object, done: Done) -> None:
        del blocking
        self.done.append(done)


def test_a_failed_fsync_ends_the_process_and_acknowledges_nothing(tmp_path: Path) -> None:
    told: list[BaseException] = []
    syncer = LateSyncer()
    store = open_store(tmp_path, syncer=syncer, fatal=told.append)
    store.apply(put(1))
    store.when_durable(lambda: pytest.fail("acknowledged"))
    error = OSError("the disk is gone")
    syncer.done.pop()(error)
    assert told == [error]
    assert not store.is_durable(key_of(1))
    store.close(flush=False)


@limits_file_size
def test_a_disk_without_room_for_a_table_fails_the_next_sync_too(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("anel.storage.rocks_options.BUFFER_BYTES", 2 << 20)
    told: list[BaseException] = []
    store = open_store(tmp_path, fatal=told.append)
    chance = Random(1)
    applied = 0

    def write_until_refused() -> None:
        nonlocal applied
        until_s = time.monotonic() + TIMEOUT_S
        while time.monotonic() < until_s:
            with suppress(Overloaded):
                store.apply(put(applied, chance.randbytes(20_000)))
                applied += 1
            time.sleep(0.001)  # The tables are written meanwhile, by disks as slow as they are.

    with file_size_limit(3 << 20):  # The commit logs fit.
        with pytest.raises(DiskFailed, match=r"\.sst"):
            write_until_refused()
        store.when_durable(lambda: pytest.fail("acknowledged"))
        assert isinstance(told[0], DiskFailed)
        store.close(flush=False)
    store = open_store(tmp_path)
    assert numbers_in(store) == list(range(applied))
    assert not store.recovering
    store.close()


def test_disk_bytes_grow_with_the_data(tmp_path: Path) -> None:
    clock = [0]
    store = open_store(tmp_path, now_ns=lambda: clock[0])
    before = store.disk_bytes()
    store.apply(put(1, bytes(100_000)))
    store.when_durable(lambda: None)
    assert store.disk_bytes() == before  # Looked up once a second.
    clock[0] += 2_000_000_000
    assert store.disk_bytes() >= before + 100_000
    store.close()


def test_disk_bytes_stay_known_while_no_descriptor_is_free(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(_: Path) -> None:
        raise OSError(errno.EMFILE, "Too many open files")

    clock = [0]
    store = open_store(tmp_path, now_ns=lambda: clock[0])
    before = store.disk_bytes()
    clock[0] += 2_000_000_000
    with monkeypatch.context() as patch:
        patch.setattr(os, "scandir", refuse)
        assert store.disk_bytes() == before > 0
    store.close()


def bytes_read() -> int:
    """Return how much this process has read from files."""
    return int(Path("/proc/self/io").read_text().split()[1])


@counts_bytes_read
def test_a_table_of_large_values_costs_its_neighbours_nothing(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    small = b"S" * 16  # Right before the other in the order of keys.
    entries = row.encode([row.cell(b"value", b"v", 1)])
    random = Random(1)
    for number in range(12):
        store.apply(put(number, random.randbytes(MIB)))
        partition = mutation.prefix_of(small, number, b"%d" % number)
        store.apply(mutation.one_row(1, partition, mutation.ROW, entries))
        store.database.flush()  # A slow disk would have later writes refused.
    store.database.compact_range(None, None)  # Else RocksDB may do so meanwhile, and read.
    before = bytes_read()
    for _ in range(10):
        assert len(store.page(small, after(small), 100, MIB).records) == 12
        assert len(store.page_back(small, after(small), 100, MIB).records) == 12
    assert bytes_read() - before < 100_000
    assert store.page(TABLE, END, 1, MIB).records
    assert bytes_read() - before > MIB
    store.close()


def test_large_values_that_are_overwritten_take_little_disk(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    store.compactor.thread = ImmediateSyncer()
    random = Random(1)
    for stamp in range(40):
        store.apply(put(1, random.randbytes(MIB), stamp + 1))
        store.database.flush()
    deadline = time.monotonic() + TIMEOUT_S
    while sum(map(size_of, tmp_path.rglob("*.blob"))) > 8 * MIB:
        assert time.monotonic() < deadline
        store.work(0)
        time.sleep(0.01)
    store.close()


def test_large_values_beside_overwritten_ones_are_moved(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    store.compactor.thread = ImmediateSyncer()
    random = Random(1)
    for stamp in range(6):
        for number in range(100):
            if number % 10 >= stamp:  # Each file keeps a value that nobody overwrites.
                store.apply(put(number, random.randbytes(MIB // 10), stamp + 1))
            if number % 10 == 9:
                store.database.flush()  # A slow disk would have later writes refused.
    store.database.compact_range(None, None)  # Nothing is left for a compaction to do.
    deadline = time.monotonic() + TIMEOUT_S
    while sum(map(size_of, tmp_path.rglob("*.blob"))) > 11 * MIB:
        assert time.monotonic() < deadline
        store.work(0)
        time.sleep(0.01)
    store.close()


def test_the_space_of_large_values_is_won_back(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    store.compactor.thread = ImmediateSyncer()
    random = Random(1)
    for number in range(12):
        store.apply(put(number, random.randbytes(MIB)))
        store.database.flush()
    assert store.disk_bytes() > 12 * MIB
    store.truncate(TABLE)
    store.database.flush()
    store.reclaim(TABLE)
    deadline = time.monotonic() + TIMEOUT_S
    while list(tmp_path.rglob("*.blob")):  # RocksDB removes files a little later.
        assert time.monotonic() < deadline
        time.sleep(0.01)
    store.close()


@pytest.mark.parametrize("size", [16 * 1024, MIB // 4])
def test_the_space_that_programs_have_freed_comes_back_without_more_writes(
    tmp_path: Path, size: int
) -> None:
    now_ns = 0
    store = open_store(tmp_path, now_ns=lambda: now_ns)
    store.compactor.thread = ImmediateSyncer()
    random = Random(1)
    keys = [key_of(1) + b"%08d" % number for number in range(24 * MIB // size)]
    for key in keys:
        store.write_rows(
            {key: (b"", row.encode([row.cell(b"v", random.randbytes(size), 1)]))}, ()
        )
        if (key.endswith(b"0") and size > MIB // 8) or key.endswith(b"00"):
            store.database.flush()  # A slow disk would have later writes refused.
    store.database.compact_range(None, None)
    gone = row.encode([row.tombstone(b"v", 2, 2)])
    store.write_rows({key: (store.get(key), gone) for key in keys[:-4]}, ())
    deadline = time.monotonic() + TIMEOUT_S
    while (
        sum(size_of(each) for kind in ("*.blob", "*.sst") for each in tmp_path.rglob(kind))
        > 4 * MIB
    ):
        assert time.monotonic() < deadline
        now_ns += QUIET_NS
        store.work(0)
        time.sleep(0.01)
    store.close()


def test_the_space_of_large_values_that_writes_have_deleted_is_compacted(
    tmp_path: Path,
) -> None:
    store, partition = open_store(tmp_path), mutation.prefix_of(TABLE, 1, b"k")
    for entry in (row.cell(b"v", bytes(5 * MIB), 1), row.tombstone(b"v", 2, 2)):
        for suffix in (b"a", b"b"):
            store.apply(
                mutation.one_row(1, partition, mutation.ROW + suffix, row.encode([entry]))
            )
            store.database.flush()
    assert [len(store.compactor.freed.take(now_ns)) for now_ns in (0, QUIET_NS)] == [0, 1]
    store.close()


def test_large_values_are_checkpointed_by_their_size_and_not_by_the_time(
    tmp_path: Path,
) -> None:
    store, dirty = open_store(tmp_path, now_ns=lambda: 0), []
    for number in range(2):
        store.apply(put(number, bytes(CHECKPOINT_BULK_BYTES // 2)))
        store.work(1)
        dirty.append(DIRTY in store.summary(TABLE).states)
    assert dirty == [True, False]
    store.close()


@pytest.mark.parametrize("ending", ["truncate", "drop the index"])
def test_an_index_is_compacted_when_it_ends_and_not_for_other_tables(
    tmp_path: Path, ending: str
) -> None:
    def large_files() -> set[str]:
        return {each["name"] for each in store.database.live_files() if each["size"] > MIB}

    store, random = open_store(tmp_path), Random(1)
    store.compactor.thread = ImmediateSyncer()
    store.apply(put(1, b"indexed"))
    names = [ENTRY_STATE + TABLE + b"%08d" % number for number in range(20_000)]
    store.write((), [(name, random.randbytes(1_000)) for name in names])
    store.write((), [(name, b"changed") for name in names[::100]])
    store.reclaim(TABLE)
    before = large_files()
    assert len(before) == 3

    store.write((), [(name, b"again") for name in names[::100]])
    store.put_meta(b"any", b"state")
    store.reclaim(b"E" * 16)
    assert large_files() == before

    if ending == "truncate":
        store.truncate(TABLE)
    else:
        store.drop_entries(TABLE, ())
    assert not large_files()
    store.close()


def options_of(folder: Path) -> list[str]:
    """Return the names of RocksDB's options files: each `set_options` writes a new one."""
    return sorted(path.name for path in folder.rglob("OPTIONS-*"))


def test_reclaiming_sets_no_option(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    store.compactor.thread = ImmediateSyncer()
    random = Random(1)
    for number in range(12):
        store.apply(put(number, random.randbytes(MIB)))
        store.database.flush()
    before = options_of(tmp_path)
    store.reclaim(TABLE)
    store.work(0)
    assert options_of(tmp_path) == before  # rocksdict would hold the GIL through two fsyncs.
    store.close()


def test_the_space_of_removed_large_values_beside_live_ones_is_won_back(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    store.compactor.thread = ImmediateSyncer()
    random = Random(1)
    for number in range(30):  # Each file has a third of the table that is truncated.
        store.apply(put(number, random.randbytes(MIB // 2)))
        entries = row.encode([row.cell(b"value", random.randbytes(MIB), 1)])
        partition = mutation.prefix_of(b"S" * 16, number, b"%d" % number)
        store.apply(mutation.one_row(1, partition, mutation.ROW, entries))
        store.database.flush()
    store.truncate(TABLE)
    store.database.flush()
    store.reclaim(TABLE)
    deadline = time.monotonic() + TIMEOUT_S
    while sum(map(size_of, tmp_path.rglob("*.blob"))) > 35 * MIB:
        assert time.monotonic() < deadline
        store.work(0)
        time.sleep(0.01)
    store.close()


@pytest.mark.parametrize("backward", [False, True])
@counts_bytes_read
def test_paging_through_large_values_reads_each_once(tmp_path: Path, backward: bool) -> None:
    def read_bytes() -> int:
        return int(Path("/proc/thread-self/io").read_text().split()[1])

    store = open_store(tmp_path)
    for number in range(8):
        store.apply(put(number, Random(number).randbytes(MIB)))
    store.database.flush()
    before = read_bytes()
    records = list(pages(store.page_back if backward else store.page, TABLE, END, backward))
    assert len(records) == 8
    assert 8 * MIB < read_bytes() - before < 9 * MIB
    # Repair and snapshots compare runs that end right behind a record.
    key = records[3][0]
    assert store.page(key, key + b"\0", 10, MIB) == ([records[3]], False)
    assert store.page_back(key, key + b"\0", 10, MIB) == ([records[3]], False)
    store.close()
