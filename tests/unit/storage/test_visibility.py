"""What hides a mutation: tombstones over rows, rows under them; many of them in slices."""

import pytest

from anel.data import mutation, row
from anel.storage.memory import MemoryStore
from anel.storage.visibility import Seen
from tests.unit.storage.rows import TABLE, delete_partition, prefix

ROWS = 1_000
STAMP = 100


def store_of(rows: int = ROWS, *, newest: dict[int, int] | None = None) -> MemoryStore:
    """A store with one partition of so many rows, some newer than the others."""
    store = MemoryStore(lambda: 0, sync=lambda done: done())
    for number in range(rows):
        stamp = (newest or {}).get(number, 1)
        value = row.encode([row.cell(b"value", b"v", stamp)])
        store.apply(mutation.one_row(stamp, prefix(0), suffix_of(number), value))
    return store


def suffix_of(number: int) -> bytes:
    return mutation.ROW + number.to_bytes(2, "big")


def delete_range(first: int, last: int, stamp: int = STAMP) -> bytes:
    suffix = mutation.range_deletion_suffix(suffix_of(first)[1:], suffix_of(last)[1:])
    value = mutation.encode_deletion(mutation.Deletion(stamp, stamp))
    return mutation.encode(stamp, prefix(0), [(suffix, value)])


def test_a_tombstone_over_few_rows_is_answered_at_once() -> None:
    store = store_of(10, newest={7: 200})
    assert store.apply(delete_partition(0, STAMP)) == 200
    assert store.apply(delete_range(0, 7)) is None
    assert store.apply(delete_range(0, 8)) == 200


def test_a_tombstone_over_many_rows_leaves_a_search() -> None:
    store = store_of(newest={ROWS - 1: 200})
    search = store.apply(delete_partition(0, STAMP))
    slices = 1
    while search.go_on(0):
        slices += 1
    assert search.hidden == 200
    assert slices == 3


def test_a_search_goes_on_as_long_as_it_may() -> None:
    store = store_of(newest={300: 150, 999: 140})
    search = store.apply(delete_partition(0, STAMP))
    assert not search.go_on(1)
    assert search.hidden == 150


def test_a_search_ends_where_the_range_does() -> None:
    store = store_of(newest={900: 200})
    search = store.apply(delete_range(0, 900))
    assert not search.go_on(1)
    assert search.hidden is None


@pytest.mark.parametrize("change", [delete_partition(0, STAMP), delete_range(0, ROWS)])
def test_who_does_not_ask_costs_no_search(change: bytes) -> None:
    store = store_of(newest={0: 200, ROWS - 1: 200})
    assert store.apply(change, looks=False) is None


def test_a_row_under_a_tombstone_is_hidden_only_from_who_asks() -> None:
    store = store_of(1)
    store.apply(delete_partition(0, STAMP))
    value = row.encode([row.cell(b"value", b"late", 50)])
    late = mutation.one_row(50, prefix(0), suffix_of(1), value)
    assert store.apply(late, looks=False) is None
    assert store.apply(late) == STAMP
    assert store.get(prefix(0) + suffix_of(1)) == value


def test_the_older_of_two_tombstones_is_hidden() -> None:
    store = store_of(0)
    store.apply(delete_partition(0, STAMP))
    assert store.apply(delete_partition(0, STAMP - 1)) == STAMP


def test_many_tombstones_of_a_partition_are_all_read() -> None:
    store = store_of(0)
    for number in range(600):
        store.apply(delete_range(number, number + 1, STAMP + number), looks=False)
    seen = Seen(store, prefix(0))
    seen.read_tombstones([suffix_of(599)])
    seen.look((suffix_of(599), row.encode([row.cell(b"value", b"v", 1)])), b"")
    assert seen.hidden == STAMP + 599
    assert store.has_tombstones(TABLE)


def test_an_empty_range_hides_nothing() -> None:
    store = store_of(10, newest={5: 200})
    assert store.apply(delete_range(5, 5)) is None
