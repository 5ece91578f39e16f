"""The store on RocksDB costs no more for being large, or for what was removed from it."""

import os
from itertools import count
from pathlib import Path
from random import Random

import pytest
from rocksdict import ReadOptions

from anel.data import row
from anel.limits import KIB, MIB
from anel.storage import rocks_options
from anel.storage.folder import size_of
from anel.storage.rocks import RocksStore
from anel.storage.rocks_options import LOGS_BYTES_MAX
from anel.storage.space.freed_ranges import WORTH_MARKERS, FreedRanges, PurgedRanges
from anel.storage.space.option_changes import OptionChanges
from anel.storage.summary import after
from anel.storage.syncer import ImmediateSyncer
from tests.kit.systems import counts_bytes_read
from tests.unit.storage.rows import END, TABLE, die, key_of, put

LIVE = row.encode([row.cell(b"v", b"v", 1)])
DELETED = row.encode([row.row_deletion(2, 2)])
S = 1_000_000_000


def open_store(path: Path, cache_bytes: int = 8 * MIB, triage=None) -> RocksStore:
    now = ImmediateSyncer()
    return RocksStore.open(
        path,
        syncer=now,
        compactor=now,
        now_ns=count(0, S).__next__,
        fatal=die,
        cache_bytes=cache_bytes,
        triage=triage,
    )


@pytest.fixture
def store(tmp_path):
    store = open_store(tmp_path)
    yield store
    store.close()


def keys_in(partition: int, rows: int) -> list[bytes]:
    return [key_of(partition) + b"%08d" % number for number in range(rows)]


def number(store: RocksStore, name: str) -> int:
    return store.database.property_int_value(f"rocksdb.{name}")


def bytes_read() -> int:
    return int(Path("/proc/thread-self/io").read_text().split()[1])


def has_markers(store: RocksStore, start: bytes) -> bool:
    """Return whether a seek has to step over deletion markers."""
    options = ReadOptions()
    options.set_max_skippable_internal_keys(10)
    rows = store.database.iter(options)
    rows.seek(start)
    return not rows.valid()


@counts_bytes_read
def test_indexes_and_filters_are_read_in_small_parts_into_the_cache(tmp_path):
    store, keys = open_store(tmp_path), keys_in(1, 40_000)
    for key in keys:
        store.database.put(key, LIVE)
    store.database.compact_range(None, None)
    store.close()
    store = open_store(tmp_path)
    before = bytes_read()
    assert store.get(keys[20_000]) == LIVE
    assert bytes_read() - before < 16 * KIB  # The whole filter has 50 KB.
    beside_the_cache = number(store, "estimate-table-readers-mem")
    assert beside_the_cache + number(store, "block-cache-pinned-usage") < 8 * KIB
    assert number(store, "block-cache-capacity") == 4 * MIB
    store.close()


@pytest.mark.parametrize(("files_max", "tables_max"), [(None, 128), (10**6, 128), (800, 100)])
def test_the_cache_and_the_file_limit_bound_the_open_tables(
    tmp_path, monkeypatch, files_max, tables_max
):
    monkeypatch.setattr(rocks_options.open_files, "limit", lambda: files_max)
    open_store(tmp_path).close()
    assert (
        f"max_open_files={tables_max}\n" in max(tmp_path.glob("live/db/OPTIONS-*")).read_text()
    )


def test_the_size_of_a_large_store_is_known_without_asking_for_each_file(
    store, tmp_path, monkeypatch
):
    monkeypatch.setattr("anel.storage.space.disk_usage._LISTED_MAX", 5)
    for each, size_bytes in enumerate((MIB, 50 * KIB)):  # In a blob file, and in a table.
        store.apply(put(each, Random(each).randbytes(size_bytes)))
    store.database.flush()
    files = [
        path for kind in ("*.sst", "*.blob", "MANIFEST-*") for path in tmp_path.rglob(kind)
    ]
    expected, asked = sum(map(size_of, files)) + LOGS_BYTES_MAX, []
    with monkeypatch.context() as patch:
        patch.setattr(Path, "stat", lambda path: asked.append(path) or os.stat(path))
        assert store.disk_bytes() == expected
    assert len(asked) == 1


def test_damage_that_a_compaction_meets_counts_once_it_is_met_after_a_restart(tmp_path, caplog):
    store = open_store(tmp_path)
    for each in range(100):
        store.apply(put(each, Random(each).randbytes(KIB)))
    store.database.compact_range(None, None)
    [table] = tmp_path.rglob("*.sst")
    with table.open("r+b") as file:
        file.seek(50 * KIB)
        file.write(b"damage")
    store.apply(put(100))
    store.reclaim(TABLE)
    assert "could not compact the store: S2: Corruption" in caplog.text
    store.close()
    assert (store.is_halted, store.found_corrupt) == (True, False)
    store = open_store(tmp_path, triage=store.triage)
    store.reclaim(TABLE)
    assert store.found_corrupt
    store.close()


class BusyDatabase:
    """Undoes changes of options as RocksDB does, when a compaction that began earlier ends."""

    def __init__(self):
        self.options, self.of_compaction, self.changes = {}, {}, 0

    def set_options(self, options):
        self.options = self.options | options
        self.changes += 1

    def property_int_value(self, name):
        return name.endswith("compactions") and self.of_compaction is not None

    def end_compaction(self):
        self.options, self.of_compaction = self.of_compaction, None


def test_options_that_were_set_during_a_compaction_are_set_again_after_it():
    database = BusyDatabase()
    changes = OptionChanges(lambda: [database])
    changes.set("default", {"a": "1", "b": "1"})
    changes.set("default", {"b": "2"})
    assert not changes.should_repeat()
    database.end_compaction()
    assert changes.should_repeat()
    changes.repeat()
    assert (database.options, database.changes) == ({"a": "1", "b": "2"}, 3)
    assert not changes.should_repeat()


@pytest.mark.parametrize("other_rows", [0, 20 * WORTH_MARKERS])
def test_the_markers_of_a_purge_are_compacted_away(store, other_rows):
    """Without other rows the whole table is compacted, and with them only the partition."""
    *gone, last = keys_in(1, WORTH_MARKERS + 1 if other_rows else 100)
    store.write_rows(dict.fromkeys([last, *keys_in(2, other_rows)], (b"", LIVE)), ())
    store.write_rows(dict.fromkeys(gone, (b"", DELETED)), ())
    purge = store.purge({TABLE: None}, 10)
    while purge.go_on(0):
        pass
    assert purge.removed == len(gone)
    for _ in range(3):
        store.work(0)
    assert not has_markers(store, gone[0])
    assert store.page(gone[0], after(key_of(1)), 10, MIB).records == [(last, LIVE)]


def test_small_removals_from_a_large_store_wait_until_they_add_up():
    freed, large = FreedRanges(MIB), 100 * MIB
    assert freed.tables_due(b"a", 10, 1_000, MIB) == [b"a"]
    assert freed.tables_due(b"a", 10, 1_000, large) == []
    assert freed.tables_due(b"b", 1, MIB, large) == [b"a", b"b"]
    assert freed.tables_due(b"c", WORTH_MARKERS, 0, large) == [b"c"]
    assert [b"d"] in (freed.tables_due(b"d", 1, 1, large) for _ in range(20))


@pytest.mark.parametrize(
    ("new", "is_erased"),
    [(DELETED, True), (row.encode([row.tombstone(b"v", 2, 2)]), True), (LIVE, False)],
    ids=["row", "only cell", "overwritten"],
)
def test_a_large_row_counts_as_erased_however_it_was_deleted(new, is_erased):
    freed, old = FreedRanges(MIB), row.encode([row.cell(b"v", bytes(200_000), 1)])
    freed.note({key_of(1): (old, new)})
    assert freed.erased_bytes == (len(old) - len(new) if is_erased else 0)


def test_purged_ranges_take_turns_with_the_worst_first():
    purged = PurgedRanges()
    less, more = keys_in(1, WORTH_MARKERS), keys_in(2, WORTH_MARKERS + 1)
    purged.note(more)
    purged.note(less[:500])
    purged.note(less[500:])
    for partition in range(3, 3_000):  # Single rows displace neither.
        purged.note([key_of(partition)])
    assert purged.take(0) == (more[0], more[-1])
    purged.rest(0, S)
    assert purged.take(20 * S) is None
    assert purged.take(21 * S) == (less[0], less[-1])
    assert purged.take(99 * S) is None


@pytest.mark.parametrize("live_rows", [0, 3])
@counts_bytes_read
def test_a_backward_scan_reads_no_markers_below_its_range(store, live_rows):
    keys = keys_in(1, 30_000 + live_rows)
    gone, live = keys[:30_000], keys[30_000:]
    store.write([(key, None) for key in gone] + [(key, LIVE) for key in live], ())
    store.database.flush()
    before = bytes_read()
    page = store.page_back(gone[-1], END, 10, MIB)
    assert page == ([(key, LIVE) for key in reversed(live)], False)
    assert bytes_read() - before < 16 * KIB


def test_backward_scans_find_every_record_between_runs_of_markers(store):
    random, keys, live = Random(1), keys_in(1, 3_000), {}
    store.write([(key, LIVE) for key in keys], ())
    store.database.flush()
    at = 0
    while at < len(keys):
        gone = keys[at : at + random.choice((1, 40, 60, 300))]
        store.write([(key, None) for key in gone], ())
        kept = keys[at + len(gone) : at + len(gone) + random.randint(1, 4)]
        live |= dict.fromkeys(kept, LIVE)
        at += len(gone) + len(kept)
    for _ in range(200):
        start, end = sorted(random.sample(keys, 2))
        most = random.randint(1, 30)
        expected = [(key, LIVE) for key in reversed(live) if start <= key < end]
        assert store.page_back(start, end, most, MIB) == (expected[:most], len(expected) > most)
