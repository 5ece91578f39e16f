"""Gaps hide no live row and no timestamp, whatever is written, and save scans their work."""

from itertools import islice
from random import Random

import pytest

from anel.data import mutation, row
from anel.programs.read_set import ReadSet
from anel.programs.rows import GapSkipper, Rows, pages
from anel.storage import gaps, large_rows
from anel.storage.memory import MemoryStore
from anel.storage.summary import after, leaf_of
from tests.process.kit.evidence import by_length
from tests.unit.storage.rows import END, TABLE, open_store, prefix

PREFIXES = sorted(prefix(number) for number in range(3))


def suffix(number):
    return mutation.ROW + b"%04d" % number


def live(stamp, name=b"value"):
    return row.encode([row.cell(name, b"v", stamp)])


def deleted(stamp):
    return row.encode([row.row_deletion(stamp, stamp)])


def write(store, numbers, value, partition=PREFIXES[0]):
    store.apply(mutation.encode(1, partition, [(suffix(each), value) for each in numbers]))


def live_among(records):
    return [record for record in records if not gaps.is_deleted_row(record)]


class Scan:
    """A program's scan of one partition, which counts the records that the store returns."""

    def __init__(self, store, start=b"", end=b"\xff", *, backward=False, partition=PREFIXES[0]):
        self.rows, self.read = Rows({}), 0
        self.bounds = partition + max(start, mutation.ROW), partition + end
        self._page = store.page_back if backward else store.page
        skipper = GapSkipper(store.gaps, self.rows)
        self.records = pages(self._counted, *self.bounds, backward, skipper=skipper)

    def _counted(self, *bounds):
        page = self._page(*bounds)
        self.read += len(page.records)
        return page

    def numbers(self):
        return [int(key[-4:]) for key, _ in live_among(self.records)]


@pytest.fixture
def store():
    """Rows 0 and 999 are live, and those between them deleted."""
    store = MemoryStore(int)
    write(store, (0, 999), live(1))
    write(store, range(1, 999), deleted(2))
    return store


@pytest.mark.parametrize("backward", [False, True])
def test_a_gap_that_one_scan_has_found_serves_both_directions(store, backward):
    first = Scan(store, backward=backward)
    assert (sorted(first.numbers()), first.read) == ([0, 999], 1_000)
    for again in (Scan(store), Scan(store, backward=True)):
        assert sorted(again.numbers()) == [0, 999]
        assert again.read < 2 * gaps.GAP_ROWS_MIN


@pytest.mark.parametrize("backward", [False, True])
def test_a_gap_grows_to_its_first_row(store, backward):
    for _ in range(3):
        (scan := Scan(store, backward=backward)).numbers()
    assert scan.read == 5  # One page up to the gap, and one row beyond it.


def test_a_live_row_splits_its_gap_and_its_deletion_joins_the_halves(store):
    Scan(store).numbers()
    write(store, [500], live(3))
    scan = Scan(store)
    assert scan.numbers() == [0, 500, 999]
    assert scan.read < 2 * gaps.GAP_ROWS_MIN
    write(store, [500], deleted(4))
    Scan(store).numbers()
    assert len(store.gaps.bounds) == 2


def test_a_scan_that_pauses_makes_no_gap_over_a_row_written_meanwhile(store):
    paused = Scan(store)
    list(islice(paused.records, 12))
    write(store, [50], live(3))
    paused.numbers()
    assert Scan(store).numbers() == [0, 50, 999]


class StoredRows(Rows):
    def __init__(self, store):
        super().__init__({})
        self._store = store

    def _scan(self, start, end, backward, _bytes_max):
        for key, value in Scan(self._store, start, end, backward=backward).records:
            yield mutation.suffix_in(key), value


@pytest.mark.parametrize("backward", [False, True])
def test_a_script_runs_again_for_a_new_row_but_not_for_a_new_gap(store, backward):
    write(store, [500], live(3))
    reads = ReadSet(StoredRows(store))
    assert len(list(islice(reads.scan(b"", b"\xff", backward=backward), 2))) == 2
    passed, beyond = (700, 300) if backward else (300, 700)
    write(store, [beyond], live(4))
    assert len(reads.read_again(StoredRows(store))) == 2
    write(store, [passed], live(4))
    assert reads.read_again(StoredRows(store)) is None


def test_a_program_gets_no_stamp_from_another_partition(store):
    write(store, [0, 999], deleted(2))
    write(store, range(20), deleted(9), PREFIXES[1])
    store.gaps.learn(store.page(TABLE, END, 2_000, 1 << 30), TABLE, END, backward=False)
    assert len(store.gaps.bounds) == 2
    scan = Scan(store)
    assert (scan.numbers(), scan.rows.newest) == ([], 2)


def test_a_range_tombstone_is_in_no_gap_although_it_looks_like_a_deleted_row():
    tombstone = mutation.encode_deletion(mutation.Deletion(1, 6 << 16))
    assert row.is_deleted(tombstone)
    assert not gaps.is_deleted_row((PREFIXES[0] + mutation.PARTITION_DELETION, tombstone))


def test_a_row_of_tombstones_is_deleted_unless_it_has_a_cell_or_a_liveness_marker():
    def is_deleted(*others):
        value = row.encode([row.tombstone(b"a", 5, 5), *others])
        return gaps.is_deleted_row((PREFIXES[0] + suffix(0), value))

    assert is_deleted()
    assert is_deleted(row.tombstone(b"b", 9, 7))
    assert not is_deleted(row.cell(b"b", b"", 1))
    assert not is_deleted(row.liveness(1))


def purge(store, instant):
    running = store.purge({TABLE: None}, instant)
    while running.go_on(1 << 62):
        pass


def test_gaps_go_with_their_rows_also_if_no_scan_has_joined_their_pieces(store):
    Scan(store).numbers()
    for value in (live(3), deleted(4)):
        write(store, (300, 600), value)
    assert len(store.gaps.bounds) == 6
    purge(store, 5)
    assert (store.gaps.bounds, store.gaps.size_bytes) == ([], 0)


def test_a_gap_outlasts_the_purge_of_its_older_rows(store):
    write(store, range(500, 999), deleted(9))
    Scan(store).numbers()
    purge(store, 5)
    assert store.get(PREFIXES[0] + suffix(499)) is None
    scan = Scan(store)
    assert scan.numbers() == [0, 999]
    assert scan.read < 2 * gaps.GAP_ROWS_MIN


def test_the_least_recently_used_gap_makes_room(store, monkeypatch):
    monkeypatch.setattr(gaps, "GAPS_BYTES_MAX", 1_000)
    for partition in PREFIXES[1:]:
        write(store, range(100), deleted(2), partition)
    for partition in (*[PREFIXES[0]] * 3, PREFIXES[1], PREFIXES[0], PREFIXES[2]):
        Scan(store, partition=partition).numbers()
    kept = [mutation.prefix_of_key(start) for start in store.gaps.bounds[::2]]
    assert kept == [PREFIXES[0], PREFIXES[2]]


class Model:
    """Changes a store in every way that it can be changed, and compares scans with its records."""

    def __init__(self, store, random):
        self.store, self.random, self.stamp = store, random, 10
        self.paused = iter(())

    def step(self):
        self.stamp += 1
        weights = {
            self.delete: 8, self.insert: 8, self.add_cell: 2, self.delete_range: 1, self.purge: 0.3,
            self.remove: 0.1, self.truncate: 0.1, self.scan: 8, self.go_on: 3, self.read_page: 4,
        }  # fmt: skip
        self.random.choices(list(weights), list(weights.values()))[0]()
        self.check_gaps()

    def stored(self, start=TABLE, end=END):
        return self.store.page(start, end, 1 << 30, 1 << 30).records

    def write(self, numbers, value):
        store, partition = self.store, self.random.choice(PREFIXES)
        records = [(suffix(number), value) for number in numbers]
        match self.random.randrange(3):
            case 0:  # As clients, hints and repairs do.
                store.apply(mutation.encode(1, partition, records), self.random.random() < 0.5)
            case 1:
                store.apply_with(partition, records, ())
            case 2:  # As entries and snapshots do.
                old = {partition + each: store.get(partition + each) for each, _ in records}
                rows = {key: (raw or b"", row.merge(raw, value)) for key, raw in old.items()}
                store.write_rows(rows, ())

    def delete(self):
        first = self.random.randrange(-10, 40)
        numbers = range(max(first, 0), min(max(first, 0) + self.random.randint(1, 30), 40))
        self.write(numbers, deleted(self.stamp - self.random.randrange(9)))

    def insert(self):
        self.write([self.random.randrange(40)], live(self.stamp - self.random.randrange(9)))

    def add_cell(self):
        """Make a row so wide that later changes wait beside it."""
        cells = [row.cell(b"column %d" % each, b"v", self.stamp - 8) for each in range(30)]
        self.write([self.random.randrange(40)], row.encode(cells))

    def delete_range(self):
        name = mutation.range_deletion_suffix(b"0003", b"0005")
        value = mutation.encode_deletion(mutation.Deletion(self.stamp, 6 << 16))
        self.store.apply(mutation.encode(1, self.random.choice(PREFIXES), [(name, value)]))

    def purge(self):
        purge(self.store, self.stamp - 10)

    def remove(self):
        leaf = leaf_of(self.random.choice(PREFIXES))
        self.store.remove(TABLE, leaf, leaf)

    def truncate(self):
        self.store.truncate(TABLE)

    def some_scan(self, backward):
        start, end = sorted(suffix(self.random.randrange(41)) for _ in range(2))
        partition = self.random.choice(PREFIXES)
        return Scan(self.store, start, end, backward=backward, partition=partition)

    def scan(self):
        backward = self.random.random() < 0.5
        scan = self.some_scan(backward)
        found, stored = list(scan.records), self.stored(*scan.bounds)
        assert live_among(found[::-1] if backward else found) == live_among(stored)
        newest = max([scan.rows.newest, *(row.stamp_of(value) for _, value in found)])
        assert all(row.stamp_of(value) <= newest for _, value in stored)

    def go_on(self):
        if next(self.paused, None) is None:
            self.paused = self.some_scan(self.random.random() < 0.5).records

    def read_page(self):
        backward, bounds = (
            self.random.random() < 0.5,
            (self.random.choice(PREFIXES), after(TABLE)),
        )
        read = self.store.page_back if backward else self.store.page
        page = read(*bounds, self.random.randint(1, 90), 1 << 30)
        runs = self.store.gaps.learn(page, *bounds, backward=backward)
        assert [record for run in runs for record in run.records] == page.records

    def check_gaps(self):
        known = self.store.gaps
        assert known.bounds == sorted(known.bounds)
        assert known.bounds[::2] == sorted(known._by_start)
        assert 0 <= known.size_bytes <= gaps.GAPS_BYTES_MAX
        for gap in list(known._by_start.values()):
            stored = self.stored(gap.start, gap.end)
            assert not live_among(stored)
            assert all(row.stamp_of(value) <= gap.newest for _, value in stored)


@pytest.fixture
def small_limits(monkeypatch):
    monkeypatch.setattr(gaps, "GAP_ROWS_MIN", 3)
    monkeypatch.setattr(gaps, "GAPS_BYTES_MAX", 3_000)
    monkeypatch.setattr(large_rows, "SHAPE_BYTES_MIN", 100)


@pytest.mark.parametrize("seed", range(by_length(6, 300)))
def test_gaps_stay_true_under_random_changes(seed, small_limits):
    model = Model(MemoryStore(int), Random(seed))
    for _ in range(500):
        model.step()


def test_gaps_stay_true_on_rocksdb(tmp_path, small_limits):
    store = open_store(tmp_path / "store")
    model = Model(store, Random(1))
    for _ in range(500):
        model.step()
    store.close()
