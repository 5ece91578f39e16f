"""Range tombstones in a store: lookups at a constant cost, and their purge amid writes."""

from collections.abc import Callable
from random import Random

import pytest

from anel.data import mutation, row
from anel.data.mutation import ROW, STATIC, covered_to
from anel.limits import LEAVES
from anel.storage import purge, tombstones
from anel.storage.memory import MemoryStore
from anel.storage.space import due_tombstones
from anel.storage.space.due_tombstones import DueTombstones
from anel.storage.store import Page, Record
from anel.storage.tombstones import TombstoneCache
from tests.unit.storage.rows import TABLE, prefix

PREFIX = prefix(0)
INSTANT = 1_000
Patch = pytest.MonkeyPatch


class CountingStore(MemoryStore):
    """Counts the records that scans return."""

    def __init__(self) -> None:
        self.scanned = 0
        super().__init__(lambda: 0, sync=lambda done: done())

    def scan(self, start: bytes, end: bytes, records_max: int, bytes_max: int) -> Page:
        page = super().scan(start, end, records_max, bytes_max)
        self.scanned += len(page.records)
        return page

    def restart(self) -> None:
        self.tombstones, self.scanned = TombstoneCache(self.scan), 0

    def merge(self, *records: Record, looks: bool = False) -> object:
        return self.apply(mutation.encode(1, PREFIX, records), looks)

    def held(self, start: bytes = b"", end: bytes = b"\xff") -> list[Record]:
        page = MemoryStore.scan(self, PREFIX + start, PREFIX + end, 1 << 30, 1 << 30)
        return [(key[len(PREFIX) :], value) for key, value in page.records]

    def shown(self) -> list[bytes]:
        """List the rows that a reader sees, by looking at every tombstone."""
        over = self.held(end=STATIC)
        return [
            suffix
            for suffix, value in self.held(STATIC)
            if row.live(row.decode(value), 0, covered_to(suffix, over)).exists
        ]


def name(number: int) -> bytes:
    return number.to_bytes(2, "big")


def a_row(number: int, stamp: int) -> Record:
    return ROW + name(number), row.encode([row.cell(b"value", b"v", stamp)])


def a_range(first: int, end: int, stamp: int, issued: int = 1) -> Record:
    suffix = mutation.range_deletion_suffix(name(first), name(end))
    return suffix, mutation.encode_deletion(mutation.Deletion(stamp, issued))


def window(count: int) -> CountingStore:
    """Return a store in which each of `count` rows lies under a range tombstone of its own."""
    store = CountingStore()
    for number in range(count):
        store.merge(a_range(number, number + 1, 10), a_row(number, 5))
    return store


def purge_amid(store: CountingStore, write: Callable[[int], object]) -> None:
    """Purge, and call `write` with the number of each step that has been taken."""
    steps, step = store.purge({TABLE: None}, INSTANT), 0
    while steps.go_on(0):
        write(step := step + 1)


@pytest.fixture
def small_steps(monkeypatch: Patch) -> None:
    monkeypatch.setattr(purge, "_RECORDS", 3)
    monkeypatch.setattr(due_tombstones, "PURGE_TOMBSTONES_MAX", 7)


def test_only_the_first_lookup_after_a_start_reads_the_partitions_tombstones() -> None:
    store = window(500)
    assert store.merge(a_row(7, 6), looks=True) == 10
    assert store.scanned < 5
    store.restart()
    assert store.merge(a_row(7, 6), looks=True) == 10
    assert store.scanned == 500
    for number in range(500, 600):
        store.merge(a_range(number, number + 1, 20))
        assert store.merge(a_row(number, 6), looks=True) == 20
    assert store.tombstones.between(PREFIX, name(7), name(7)) == [a_range(7, 8, 10)]
    assert store.scanned == 500


def test_a_window_that_slides_takes_no_more_memory() -> None:
    store, sizes = CountingStore(), set()
    for end in range(1, 200):
        store.merge(a_range(0, end, end))
        assert store.tombstones.over(PREFIX, [ROW + name(0)]) == [a_range(0, end, end)]
        sizes.add(store.tombstones.size_bytes)
    assert len(sizes) == 1


def test_a_partition_that_exceeds_the_cache_keeps_the_part_in_use(monkeypatch: Patch) -> None:
    monkeypatch.setattr(tombstones, "CACHE_BYTES_MAX", 20_000)
    store = window(500)
    for number in range(500, 1_000):
        store.merge(a_range(number, number + 1, 20))
        assert store.merge(a_row(number, 6), looks=True) == 20
        assert 0 < store.tombstones.size_bytes <= 20_000
    assert store.scanned < 5
    assert store.merge(a_row(7, 6), looks=True) == 10


@pytest.mark.usefixtures("small_steps")
@pytest.mark.parametrize("cache_bytes", [1, 5_000, 9_000, 1 << 20])
def test_lookups_follow_every_change_of_the_store(monkeypatch: Patch, cache_bytes: int) -> None:
    monkeypatch.setattr(tombstones, "CACHE_BYTES_MAX", cache_bytes)
    monkeypatch.setattr(tombstones, "_PARTITION_BYTES", 100)
    monkeypatch.setattr(tombstones, "_PIECES_MAX", 12)
    monkeypatch.setattr(tombstones, "_PAGE", (5, 1_000))
    random, store = Random(cache_bytes), CountingStore()
    for step in range(1, 500):
        first = random.randrange(200)
        end = first + random.choice([1, 1, 2, 30])
        suffix, value = a_range(first, end, random.randrange(99), random.randrange(2 * INSTANT))
        if step % 3 or not store.has_tombstones(TABLE):
            store.merge((suffix, value))
        else:
            old = store.get(PREFIX + suffix) or b""
            store.write_rows({PREFIX + suffix: (old, max(old, value))}, ())
        if step % 110 == 0:
            purge_amid(store, lambda _: store.tombstones.over(PREFIX, [ROW]))
        elif step == 300:
            store.remove(TABLE, 0, LEAVES - 1)
        elif step == 400:
            store.truncate(TABLE)
        first = random.randrange(200) if step % 10 == 0 else 100
        rows = [ROW + name(first + each) for each in range(3)]
        held = store.held(end=STATIC)
        for found in (
            store.tombstones.over(PREFIX, rows),
            store.tombstones.between(PREFIX, name(first), name(first + 2)),
        ):
            assert [covered_to(each, found) for each in rows] == [
                covered_to(each, held) for each in rows
            ]
            assert len(found) <= len(rows)
            assert set(found) <= set(held)
        assert store.tombstones.size_bytes <= cache_bytes


@pytest.mark.usefixtures("small_steps")
def test_any_number_of_tombstones_is_purged_while_their_partition_is_written() -> None:
    store = window(100)
    written = []

    def write(step: int) -> None:
        written.append(a_row(1_000 + step, 2 * INSTANT))
        assert store.merge(written[-1], looks=True) is None

    store.tombstones.over(PREFIX, [ROW])
    store.scanned = 0
    purge_amid(store, write)
    assert store.held() == written
    # Neither the writes nor the passes read the tombstones again.
    assert store.scanned <= 200 + len(written)


def restore_at(moment: int) -> CountingStore:
    """Purge a window, while a repair restores one row with its tombstone after some step."""
    store = window(20)
    store.merge(a_range(0, 3, 9))
    repair = a_range(1, 2, 10) if moment % 2 else a_range(0, 3, 9), a_row(1, 5)
    purge_amid(store, lambda step: step == moment // 2 and store.merge(*repair))
    return store


@pytest.mark.usefixtures("small_steps")
def test_a_row_that_a_repair_restores_keeps_its_tombstone_until_the_next_purge() -> None:
    for moment in range(80):
        store = restore_at(moment)
        assert store.shown() == []
        assert len(store.held()) <= 3
        purge_amid(store, lambda _: None)
        assert store.held() == []


@pytest.mark.usefixtures("small_steps")
def test_that_row_would_come_back_if_the_tombstone_went(monkeypatch: Patch) -> None:
    monkeypatch.setattr(DueTombstones, "_is_covered", lambda *_: False)
    assert any(restore_at(moment).shown() for moment in range(80))


@pytest.mark.usefixtures("small_steps")
@pytest.mark.parametrize("seed", range(30))
def test_no_step_of_a_purge_shows_a_deleted_row_whatever_is_written(seed: int) -> None:
    random, store = Random(seed), CountingStore()
    firsts = [random.randrange(20) for _ in range(25)]
    ranges = [a_range(at, at + random.randint(1, 6), random.randint(10, 15)) for at in firsts]
    for first, each in zip(firsts, ranges, strict=True):
        store.merge(each, a_row(first, 5))

    def write(_: int) -> None:
        assert store.shown() == []
        at = random.randrange(len(firsts))
        if random.random() < 0.2:
            store.merge(a_range(firsts[at], firsts[at] + 1, 30, 2 * INSTANT))
        elif dict(store.held()).get(ranges[at][0]):
            store.merge(a_row(firsts[at], 5))  # It takes the store's fast path.
        else:
            store.merge(ranges[at], a_row(firsts[at], 5))

    purge_amid(store, write)
    assert store.shown() == []
    assert store.summary(TABLE).rows == len(store.held())


@pytest.mark.usefixtures("small_steps")
@pytest.mark.parametrize("moment", range(1, 12))
def test_a_partition_may_go_to_another_node_during_its_purge(moment: int) -> None:
    store = window(10)
    purge_amid(store, lambda step: step == moment and store.remove(TABLE, 0, LEAVES - 1))
    assert (store.held(), store.summary(TABLE).rows) == ([], 0)
