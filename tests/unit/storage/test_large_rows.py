"""Small changes of large rows: cheap to write, and nobody can tell them from a row written whole."""

from functools import reduce
from pathlib import Path
from random import Random

import pytest

from anel.data import mutation, row
from anel.errors import Overloaded
from anel.limits import LEAVES
from anel.storage.checkpoint import copy_database
from anel.storage.large_rows import CHANGE_STATE, WAITING_BYTES_MAX
from anel.storage.memory import MemoryStore
from anel.storage.records import RecordStore
from anel.storage.store import Changes
from anel.storage.store_copy import StoreCopy
from anel.storage.summary import after, record_hash
from tests.unit.storage.rows import END, TABLE, key_of, open_store, prefix

ELEMENTS = 2_000


def add(number: int, elements: range, stamp: int) -> bytes:
    """Make the mutation that adds elements to the set in a numbered row."""
    cells = [row.cell(b"members", b"", stamp, b"%06d" % element) for element in elements]
    return mutation.one_row(stamp, prefix(number), mutation.ROW, row.encode(cells))


def remove(number: int, element: int, stamp: int) -> bytes:
    """Make the mutation that removes one."""
    gone = row.tombstone(b"members", stamp, stamp, b"%06d" % element)
    return mutation.one_row(stamp, prefix(number), mutation.ROW, row.encode([gone]))


def span(store: RecordStore) -> int:
    return store.summary(TABLE).span(0, LEAVES - 1)


class Weighed(MemoryStore):
    """Sums up what it writes."""

    written_bytes = 0

    def _put(self, key: bytes, value: bytes) -> None:
        self.written_bytes += len(key) + len(value)
        super()._put(key, value)

    def write(self, records: Changes, states: Changes, *, may_wait: bool = True) -> None:
        self.written_bytes += sum(len(k) + len(v or b"") for k, v in [*records, *states])
        super().write(records, states, may_wait=may_wait)


def written_by_adding(elements: int) -> float:
    """Return what adding one element to a set of so many writes, on average."""
    store = Weighed(lambda: 0)
    store.apply(add(1, range(elements), 1))
    before = store.written_bytes
    for element in range(elements, elements + ELEMENTS):
        store.apply(add(1, range(element, element + 1), element + 2))
    return (store.written_bytes - before) / ELEMENTS


def test_an_element_added_to_a_set_writes_the_same_whatever_is_there() -> None:
    few, many = written_by_adding(1_000), written_by_adding(50_000)
    assert many < few * 2
    assert few < 1_000


def test_rows_changed_in_any_way_are_equal_and_so_are_their_leaves(tmp_path: Path) -> None:
    random, clock = Random(7), [0]
    changes = [add(number, range(500), 1) for number in range(3)]
    for stamp in range(2, 400):
        number, element = random.randrange(3), random.randrange(700)
        if random.random() < 0.3:
            changes.append(remove(number, element, stamp))
        else:
            changes.append(add(number, range(element, element + 1), stamp))
    one = open_store(tmp_path, now_ns=lambda: clock[0])
    other = MemoryStore(lambda: clock[0])
    for change in changes:
        one.apply(change, looks=random.random() < 0.5)
    for change in random.sample(changes, len(changes)):
        other.apply(change, looks=False)
    assert one.large.waiting or other.large.waiting
    for _ in range(10):  # Nobody reads them: the upkeep writes them whole.
        clock[0] += 10_000_000_000
        one.work(0)
        other.work(0)
    assert span(one) == span(other)
    assert one.page(TABLE, END, 10, 1 << 30) == other.page(TABLE, END, 10, 1 << 30)
    one.close()


def test_what_hides_a_change_is_told(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    store.apply(add(1, range(500), 5))
    assert store.apply(add(1, range(600, 601), 9)) is None
    assert (
        store.apply(add(1, range(700, 701), 8)) is None
    )  # Later than another, hidden by none.
    assert store.apply(remove(1, 600, 7)) == 9
    deletion = row.encode([row.row_deletion(10, 10)])
    assert store.apply(mutation.one_row(10, prefix(1), mutation.ROW, deletion)) is None
    assert store.apply(add(1, range(800, 801), 10)) == 10
    store.close()


def test_changes_outlive_the_process_and_are_in_copies(tmp_path: Path) -> None:
    store = open_store(tmp_path / "store")
    store.apply(add(1, range(500), 1))
    for element in range(500, 510):
        store.apply(add(1, range(element, element + 1), element))
    store.when_durable(lambda: None)
    copy_database(tmp_path / "store/live/db", tmp_path / "copy")
    leaves = span(store)
    store.close()
    store = open_store(tmp_path / "store")
    assert span(store) == leaves
    assert store.large.waiting
    copy = StoreCopy(tmp_path / "copy")
    found = [dict(copy.records(TABLE, END))[key_of(1)], store.get(key_of(1)) or b""]
    copy.close()
    store.close()
    assert [len(row.decode(each)) for each in found] == [510, 510]


def test_a_full_disk_still_serves_what_waits() -> None:
    store = MemoryStore(lambda: 0)
    store.apply(add(1, range(500), 1))
    store.apply(add(1, range(500, 501), 2))
    store.fill_disk(is_full=True)
    for _ in range(2):
        assert len(row.decode(store.get(key_of(1)) or b"")) == 501


def test_truncation_and_removal_take_what_waits(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    for _ in range(2):
        for number in (1, 2):
            store.apply(add(number, range(500), 1))
            store.apply(add(number, range(500, 501), 2))
        if store.summary(TABLE).rows == 2 and not store.metas(b"declared", b"", 1):
            store.remove(TABLE, 0, LEAVES - 1)
            store.put_meta(b"declared", b"")
        else:
            store.truncate(TABLE)
        assert span(store) == 0
        assert store.states(b"c", b"d", 10) == []
    store.close()


@pytest.mark.parametrize("seed", range(20))
def test_many_rows_merge_at_once_as_one_after_another(seed: int) -> None:
    random = Random(seed)
    rows = [
        row.encode(
            {
                entry.slot: entry
                for entry in (
                    random.choice([row.cell, lambda n, v, t, p: row.tombstone(n, t, t, p)])(
                        random.choice([b"a", b"b"]),
                        random.choice([b"", b"v"]),
                        random.randrange(5),
                        random.choice([b"", b"p", b"q"]),
                    )
                    for _ in range(4)
                )
            }.values()
        )
        for _ in range(5)
    ]
    assert row.merged(rows) == reduce(row.merge, rows)


def test_what_a_purge_removed_stays_away_though_the_disk_was_busy_before(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    store = open_store(tmp_path)
    store.apply(add(1, range(500), 1))
    store.apply(remove(1, 3, 5))  # Waits.
    with monkeypatch.context() as busy:
        busy.setattr(store, "rewrite", refuse)
        purge = store.purge({TABLE: None}, 10)
        while purge.go_on(0):
            pass
    assert span(store) == record_hash(key_of(1), store.get(key_of(1)) or b"")
    store.close()
    store = open_store(tmp_path)
    assert len(row.decode(store.get(key_of(1)) or b"")) == 499
    store.close()


def refuse(key: bytes, new: bytes) -> None:
    """Stand in for a write that RocksDB has no time for."""
    raise Overloaded("the disk cannot keep up")


def test_memory_for_what_waits_is_bounded_whatever_the_keys_size() -> None:
    store = MemoryStore(lambda: 0)
    partition = mutation.prefix_of(TABLE, 1, bytes(60_000))
    for elements, stamp in [(range(20_000), 1), *((range(k, k + 1), k) for k in range(2, 200))]:
        cells = [row.cell(b"members", b"", stamp, b"%06d" % element) for element in elements]
        store.apply(mutation.one_row(stamp, partition, mutation.ROW, row.encode(cells)))
        waiting = store.states(CHANGE_STATE, after(CHANGE_STATE), 1 << 30)
        assert sum(len(name) for name, _ in waiting) <= WAITING_BYTES_MAX
    assert waiting
