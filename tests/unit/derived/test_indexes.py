"""Entries follow from rows, however these change; a built index has what was there before."""

from collections.abc import Callable, Iterator
from itertools import pairwise
from pathlib import Path
from random import Random

import pytest

from anel.data import row
from anel.data.mutation import (
    PARTITION_DELETION,
    ROW,
    STATIC,
    Deletion,
    encode,
    encode_deletion,
    one_row,
    prefix_of,
)
from anel.data.replication import simple
from anel.data.schema.keyspace import UserType
from anel.data.schema.schema import REDIS_TABLE_ID, Schema, Stamp
from anel.data.schema.schema_state import (
    Column,
    IndexDefinition,
    KeyspaceDefinition,
    TableDefinition,
)
from anel.data.schema.table_shape import TableShape, shape_of
from anel.data.schema.views import ViewDefinition
from anel.data.types.scalars import INT, TEXT
from anel.derived.due_index import DUE_INDEX_ID, by_due_cell, due_cell
from anel.derived.index_builder import STATE
from anel.derived.index_entries import VALUE_BYTES_MAX, IndexEntries, cut
from anel.derived.index_search import IndexSearch, Lookup, find
from anel.derived.indexes import Indexes
from anel.derived.sorted_index import SortedIndex
from anel.limits import LEAVES
from anel.simulation.world import World
from anel.storage.memory import MemoryStore
from anel.storage.records import RecordStore
from anel.storage.store import Store
from anel.storage.summary import after, leaf_of
from tests.kit.machines import BareMachine, settle
from tests.unit.storage.rows import open_store

COLUMNS = (
    Column("p", "int", "partition"),
    Column("c", "int", "clustering", descending=True),
    Column("s", "text", "static"),
    Column("v", "text"),
    Column("w", "set<int>"),
)
STAMP = Stamp(1, b"n")


class Book:
    """The schema of a node, as `Indexes` reads it."""

    def __init__(self) -> None:
        self.schema = (
            Schema()
            .create_keyspace("k", KeyspaceDefinition(simple(1)), STAMP)
            .create_table("k", "t", TableDefinition(COLUMNS), STAMP)
        )

    def index(self, column: str) -> None:
        definition = IndexDefinition(column)
        self.schema = self.schema.create_index("k", "t", "", definition, STAMP)

    def keyspaces(self) -> list:
        return self.schema.keyspaces()

    @property
    def shape(self) -> TableShape:
        return shape_of(self.keyspaces()[0].tables[0])

    def lookup(self, column: str, value: bytes) -> Lookup:
        (index,) = (each for each in self.shape.table.indexes if each.column == column)
        return Lookup(index.id, cut(value))


@pytest.fixture(params=["memory", "rocks"])
def store(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[RecordStore]:
    made = MemoryStore(lambda: 0) if request.param == "memory" else open_store(tmp_path)
    yield made
    made.close()


def bare_env():
    return settle(World(1), BareMachine, [[]])[0].env


def number(value: int) -> bytes:
    return value.to_bytes(4, "big", signed=True)


def changes(shape: TableShape, random: Random) -> Iterator[bytes]:
    """Yield mutations of every kind, in no order of time."""
    while True:
        stamp = random.randrange(1_000)
        prefix = shape.prefix(number(random.randrange(8)))
        suffix = ROW + shape.clustering_bytes([number(random.randrange(4))])
        text = random.choice((b"a", b"b", b"x" * 5_000))
        elements = [
            row.cell(b"w", b"", stamp, INT.sort_key(number(each)))
            for each in random.sample(range(2_000), random.choice((1, 2, 300)))
        ]
        draw = random.randrange(8)
        if draw < 2:
            entries = [row.liveness(stamp), row.cell(b"v", text, stamp)]
        elif draw < 5:
            entries = elements
        elif draw == 5:
            entries = [row.row_deletion(stamp, stamp)]
        elif draw == 6:
            entries, suffix = [row.cell(b"s", text, stamp)], STATIC
        else:
            value = encode_deletion(Deletion(stamp, stamp))
            yield encode(stamp, prefix, [(PARTITION_DELETION, value)])
            continue
        yield one_row(stamp, prefix, suffix, row.encode(entries))


def check(store: Store, book: Book) -> int:
    """Compare the entries with what follows from the rows; return how many there are."""
    shape = book.shape
    table = shape.table.id
    rows = store.page(table, after(table), 1 << 30, 1 << 60).records  # Changes wait no more.
    entries = IndexEntries(shape, shape.table.indexes)
    due = {name: value for each in rows for name, value in entries.of(*each)}
    assert dict(store.entries(table, after(table), 1 << 30)) == due
    return len(due)


def test_entries_follow_from_rows_whatever_happens_to_these(store: RecordStore) -> None:
    book, random = Book(), Random(5)
    for column in ("c", "s", "v", "w"):
        book.index(column)
    world = World(1)
    (machine,) = settle(world, BareMachine, [[]])
    indexes = Indexes(machine.env, store, book)
    indexes.load()
    table = book.shape.table.id
    mutations = changes(book.shape, random)
    for round_ in range(8):
        for _ in range(25):
            store.apply(next(mutations))
        if round_ % 4 == 1:
            store.purge({table: None}, random.randrange(1_000)).go_on(1 << 62)
        elif round_ % 4 == 2:
            leaf = leaf_of(book.shape.prefix(number(random.randrange(8))))
            while store.remove(table, leaf, leaf):
                check(store, book)
        assert check(store, book) > 10
    store.truncate(table)
    assert check(store, book) == 0


def test_indexed_rows_are_removed_in_slices_before_the_tombstones_over_them(
    store: RecordStore,
) -> None:
    book = Book()
    book.index("v")
    Indexes(bare_env(), store, book).load()
    shape = book.shape
    table, prefix = shape.table.id, shape.prefix(number(1))
    for each in range(1_000):
        raw = row.encode([row.cell(b"v", b"a", 5)])
        store.apply(one_row(5, prefix, ROW + b"%04d" % each, raw))
    store.apply(encode(4, prefix, [(PARTITION_DELETION, encode_deletion(Deletion(4, 4)))]))
    left = [1_001]
    while store.remove(table, 0, LEAVES - 1):
        records = store.page(table, after(table), 1 << 30, 1 << 60).records
        left.append(len(records))
        assert records[0][0] == prefix + PARTITION_DELETION
        assert check(store, book) == len(records) - 1
    assert max(before - now for before, now in pairwise(left)) <= 100
    assert store.page(table, after(table), 1, 1).records == []


@pytest.mark.parametrize("is_locked", [False, True])
def test_redis_keys_are_removed_as_a_range_unless_one_is_locked(store, is_locked):
    table, prefix = REDIS_TABLE_ID, prefix_of(REDIS_TABLE_ID, 7, b"k")
    store.derive(table, SortedIndex(table, DUE_INDEX_ID, by_due_cell).changes, static_only=True)
    for each in range(1_000):
        store.apply(
            one_row(5, prefix, ROW + b"%04d" % each, row.encode([row.cell(b"v", b"", 5)]))
        )
    if is_locked:
        store.apply(one_row(5, prefix, STATIC, row.encode([due_cell(9, 5)])))
        assert store.entries(table, after(table), 1)
    steps = 1
    while store.remove(table, 0, LEAVES - 1):
        steps += 1
    assert (steps > 1) == is_locked
    assert store.page(table, after(table), 1, 1).records == []
    assert store.entries(table, after(table), 1) == []
    summary = store.summary(table)
    assert (summary.rows, summary.span(0, LEAVES - 1)) == (0, 0)
    assert summary.removed >= 1_000  # The next purge has their space freed.


def test_small_leaves_are_removed_without_a_walk_back_over_the_removed_ones(store, monkeypatch):
    book = Book()
    book.index("v")
    Indexes(bare_env(), store, book).load()
    table, raw = book.shape.table.id, row.encode([row.cell(b"v", b"a", 5)])
    for each in range(300):
        store.apply(one_row(5, book.shape.prefix(number(each)), ROW + b"0000", raw))
    scan_back, walks = type(store)._scan_back, []
    monkeypatch.setattr(
        type(store), "_scan_back", lambda *given: walks.append(given) or scan_back(*given)
    )
    steps = 1
    while store.remove(table, 0, LEAVES - 1):
        steps += 1
    assert store.page(table, after(table), 1, 1).records == []
    assert len(walks) <= steps  # Only a step's last leaf may not fit into it.


def test_the_removal_of_a_large_leaf_goes_on_where_it_stopped_unless_a_row_arrived(
    store, monkeypatch
):
    book = Book()
    book.index("v")
    Indexes(bare_env(), store, book).load()
    table, prefix = book.shape.table.id, book.shape.prefix(number(1))
    raw = row.encode([row.cell(b"v", b"a", 5)])
    for each in range(1_000):
        store.apply(one_row(5, prefix, ROW + b"%04d" % each, raw))
    store.remove(table, 0, LEAVES - 1)
    scan_back, ends = type(store)._scan_back, []
    monkeypatch.setattr(
        type(store), "_scan_back", lambda *given: ends.append(given[2]) or scan_back(*given)
    )
    for _ in range(3):
        store.remove(table, 0, LEAVES - 1)
    assert ends == [prefix + ROW + each for each in (b"0900", b"0800", b"0700")]
    store.apply(one_row(5, prefix, ROW + b"0950", raw))
    store.remove(table, 0, LEAVES - 1)
    assert store.get(prefix + ROW + b"0950") is None
    while store.remove(table, 0, LEAVES - 1):
        check(store, book)
    assert store.page(table, after(table), 1, 1).records == []


def test_rows_are_found_in_the_order_of_their_keys_page_by_page(store: RecordStore) -> None:
    book = Book()
    book.index("v")
    Indexes(bare_env(), store, book).load()
    shape = book.shape
    long = b"x" * (VALUE_BYTES_MAX + 1)
    for each in range(60):
        value = (b"a", long + b"1", long + b"2")[each % 3]
        raw = row.encode([row.cell(b"v", value, 1)])
        store.apply(one_row(1, shape.prefix(number(each)), ROW + b"x", raw))
    table = shape.table.id
    entries = IndexEntries(shape, shape.table.indexes)
    for value in (b"a", long + b"1", long + b"2"):
        lookup = book.lookup("v", TEXT.sort_key(value))
        start, found = table, []
        while True:
            page = find(store, entries, IndexSearch(lookup, start, after(table), 7, 1 << 20))
            found += page.records
            if not page.more:
                break
            start = found[-1][0] + b"\0"
        assert len(found) == 20
        assert found == sorted(found)
        assert all(value in raw for _, raw in found)


def test_an_index_is_built_in_slices_and_goes_on_after_a_crash() -> None:
    world, random = World(1), Random(3)
    (machine,) = settle(world, BareMachine, [[]])
    store, book = MemoryStore(machine.env.now_ns), Book()
    shape = book.shape

    def write(each: int) -> None:
        raw = row.encode([row.cell(b"v", b"%d" % (each % 9), each)])
        store.apply(one_row(each, shape.prefix(number(each % 2_000)), ROW + b"x", raw))

    for each in range(2_000):
        write(each)
    book.index("v")
    (index,) = book.shape.table.indexes
    table = book.shape.table.id
    crashes = 0
    while True:
        indexes = Indexes(machine.env, store, book)
        indexes.load()
        if indexes.whole(table, index.id):
            break
        for each in range(5):
            write(2_000 + random.randrange(9_000) + each)
        world.run(2)
        indexes.stop()
        store = store.crash(random)
        crashes += 1
    assert crashes
    assert check(store, book) > 10


def test_a_row_that_is_newer_than_the_schema_is_indexed_once_that_arrives(
    store: RecordStore,
) -> None:
    book = Book()
    columns = (Column("p", "int", "partition"), Column("v", "frozen<pair>"))
    book.schema = (
        book.schema.create_type(UserType("k", "pair", (("a", "int"),)), STAMP)
        .create_table("k", "u", TableDefinition(columns), STAMP)
        .create_index("k", "u", "", IndexDefinition("v"), STAMP)
    )
    (machine,) = settle(World(1), BareMachine, [[]])
    indexes = Indexes(machine.env, store, book)
    indexes.load()
    later = book.schema.add_fields("k", "pair", [("b", "int")], STAMP)
    table = book.keyspaces()[0].table("u")
    assert table is not None
    prefix = shape_of(table, book.keyspaces()[0].type).prefix(number(1))
    two = (number(4) + number(7)) * 2  # Each field behind its size.
    mutation = one_row(1, prefix, ROW, row.encode([row.cell(b"v", two, 1)]))
    store.apply(mutation)
    machine.env.world.run(100)
    name = table.id, table.indexes[0].id
    assert store.get(prefix + ROW)
    assert not indexes.is_built(*name)
    assert not indexes.has_failed(*name)
    book.schema = later
    indexes.follow_schema()
    machine.env.world.run(10)
    assert indexes.is_built(*name)
    assert len(store.entries(table.id, after(table.id), 10)) == 1


def test_dropped_indexes_leave_nothing(store: RecordStore) -> None:
    book = Book()
    book.index("v")
    book.index("c")
    world = World(1)
    (machine,) = settle(world, BareMachine, [[]])
    indexes = Indexes(machine.env, store, book)
    indexes.load()
    mutations: Callable[[], bytes] = changes(book.shape, Random(1)).__next__
    for _ in range(50):
        store.apply(mutations())
    book.schema = book.schema.drop_index("k", "t_v_idx")
    indexes.follow_schema()
    assert check(store, book) > 5
    book.schema = book.schema.drop_table("k", "t")
    indexes.follow_schema()
    assert not store.entries(b"\0", b"\xff" * 17, 10)
    assert not store.metas(b"index", b"index", 10)


def test_a_table_whose_types_cannot_be_read_does_not_stop_the_node(store, caplog):
    book = Book()
    book.index("v")
    broken = TableDefinition((Column("p", "tinqint", "partition"), Column("v", "text")))
    book.schema = book.schema.create_table("k", "u", broken, STAMP)
    book.schema = book.schema.create_index("k", "u", "", IndexDefinition("v"), STAMP)
    Indexes(bare_env(), store, book).load()
    assert "index k.u_v_idx has failed, and refuses queries" in caplog.text
    mutations = changes(book.shape, Random(1))
    for _ in range(20):
        store.apply(next(mutations))
    assert check(store, book)


@pytest.mark.parametrize(("type_", "is_kept"), [("frozen<pair>", False), ("text", True)])
def test_a_view_of_format_8_is_built_again_if_its_keys_may_have_trailing_nulls(
    type_: str, is_kept: bool
) -> None:
    book, store = Book(), MemoryStore(lambda: 0)
    columns = (Column("p", "int", "partition"), Column("v", type_))
    definition = ViewDefinition(("p",), ("v",), (("p", False),), None, ())
    book.schema = (
        book.schema.create_type(UserType("k", "pair", (("a", "int"),)), STAMP)
        .create_table("k", "u", TableDefinition(columns), STAMP)
        .create_view("k", "u", "by_v", definition, STAMP)
    )
    (view,) = book.keyspaces()[0].table("u").views
    head = view.base_id + view.table.id[:8]
    store.put_entries([(head + b"entry", b"\0\5")], [(STATE + head, b"")])
    Indexes(bare_env(), store, book).load()
    assert bool(store.entries(head, after(head), 1)) == is_kept
