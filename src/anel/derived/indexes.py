"""A node's indexes: updated with each write, and built in the background for existing rows.

::

    CREATE INDEX   from now on entries are written with the rows; a scan of the table adds those
                   of earlier rows, and stores its position in the same batch
    a restart      the scan resumes at that position
    DROP INDEX     its entries are removed

The indexes of a table without local rows, as on a new node, are complete at once. An incomplete
index refuses lookups, and so does one that has failed (`anel.derived.index_builder`). No failure of
a user's index keeps a row from being written.

Source: CORRECTNESS 5 and 23; docs/design/cql.md#indexes and
docs/design/processes.md#failures-that-all-replicas-share.
"""

from collections.abc import Sequence
from functools import cache, partial
from typing import Protocol

from anel.data.mutation import STATIC
from anel.data.schema.comparing import changed_tables
from anel.data.schema.keyspace import Index, Keyspace, Table, View
from anel.data.schema.table_shape import TableShape, shape_of
from anel.derived.due_index import DUE_INDEX_ID, DueIndex, by_due_cell, may_be_due
from anel.derived.index_builder import STATE, Entries, IndexBuilder, StoredIndex
from anel.derived.index_entries import IndexEntries
from anel.derived.index_search import Lookup
from anel.derived.locked_partitions import LockedPartitions
from anel.derived.sorted_index import SortedIndex, SortKey
from anel.derived.vector_index import VectorIndex
from anel.derived.vectors import has_extra, similarity_of
from anel.derived.view_keys import ViewKeys
from anel.env import Callback, Env
from anel.errors import NotSupported, Overloaded
from anel.registry import STATIC_DUE_ROWS, Due, due_work, index_class, load
from anel.storage.store import Changes, Derive, Store
from anel.storage.summary import after
from anel.storage.syncer import ImmediateSyncer, Syncer

_COUNTED_MAX = 200  # Entries: a fifth of a millisecond for each condition.


class SchemaPort(Protocol):
    """The node's present schema."""

    def keyspaces(self) -> list[Keyspace]:
        """List the keyspaces."""


class Indexes:
    """Maintains the indexes of this node's store, and builds new ones in the background.

    Args:
        worker: Runs the arithmetic of vector indexes; without one it runs inline.

    Attributes:
        builder: Adds the entries that they lack, and reports their failures.
        due: The indexes whose sort key is a time.
        on_due: Called when a due index may have an entry that is due earlier than before.
        locked: The partitions that transactions hold.
    """

    def __init__(
        self,
        env: Env,
        store: Store,
        schema: SchemaPort,
        worker: Syncer | None = None,
    ) -> None:
        self._worker = worker or ImmediateSyncer()
        self._vectors: dict[tuple[bytes, bytes], VectorIndex] = {}
        self._env = env
        self._store = store
        self._schema = schema
        self._defined: dict[str, Keyspace] = {}  # As last followed.
        self._followed: dict[bytes, list[bytes]] = {}  # The names in `_known`, by table.
        self._known: dict[bytes, StoredIndex] = {}
        self.builder = IndexBuilder(env, store)
        self.due: list[DueIndex] = []
        self.on_due: Callback = lambda: None
        self.locked = LockedPartitions(store)

    def whole(self, table: bytes, index: bytes) -> IndexEntries | None:
        """Return a secondary index, or None if it is unknown or still being built."""
        found = self._built(STATE + table + index)
        return found if isinstance(found, IndexEntries) else None

    def sorted(self, table: bytes, index: bytes) -> SortedIndex | None:
        """Return a sorted index, or None if it is unknown or still being built."""
        found = self._built(STATE + table + index)
        return found if isinstance(found, SortedIndex) else None

    def is_built(self, table: bytes, index: bytes) -> bool:
        """Return whether an index of any kind has been built for all rows of this node."""
        return (self._built(STATE + table + index) or self.vector(table, index)) is not None

    def vector(self, table: bytes, index: bytes) -> VectorIndex | None:
        """Return a vector index, or None if it is unknown or still being built."""
        found = self._vectors.get((table, index))
        return found if found is not None and found.is_built else None

    def has_failed(self, table: bytes, index: bytes) -> bool:
        """Return whether an index will refuse queries until an operator acts."""
        return self.builder.has_failed(STATE + table + index)

    def check_again(self, table: bytes, index: bytes, error: Exception) -> None:
        """Scan the table of an index that has raised in a query, to find the row at fault."""
        self._env.report_bug(error)
        self.builder.scan_again(self._known[STATE + table + index])

    def _built(self, name: bytes) -> Entries | None:
        found = self._known.get(name)
        return None if found is None or name in self.builder.unbuilt else found.entries

    def rarest(self, table: bytes, lookups: Sequence[Lookup]) -> Lookup:
        """Return the lookup that matches the fewest local rows, judging by a small sample."""
        if len(lookups) == 1:
            return lookups[0]

        def count(lookup: Lookup) -> int:
            head = table + lookup.index_id
            end = head + lookup.end if lookup.end else after(head + lookup.value)
            return len(self._store.entries(head + lookup.value, end, _COUNTED_MAX))

        with self._store.triage.only_reading():
            return min(lookups, key=count)

    def load(self) -> None:
        """Load the indexes that an earlier process left. Call it before any row is written."""
        self._follow([name for name, _ in self._store.metas(STATE, STATE, 1 << 62)])
        for index in self._known.values():
            if index.id == DUE_INDEX_ID and isinstance(index.entries, DueIndex):
                self.locked.load(index.entries)

    def follow_schema(self) -> None:
        """Start building new indexes, and remove dropped ones."""
        self._follow([])

    def _follow(self, loaded: list[bytes]) -> None:
        """Add and remove indexes to match the current schema.

        `loaded` names the indexes that an earlier process stored; it is empty except at startup.
        """
        before, keyspaces = (
            self._defined,
            {each.name: each for each in self._schema.keyspaces()},
        )
        self._defined = keyspaces
        removed, added = changed_tables(before.values(), keyspaces.values())
        stored = dict.fromkeys(loaded)
        present: dict[bytes, StoredIndex] = {}
        living = {(table.id, index.id) for table in added for index in table.indexes}
        for table in removed:
            if table.id in self._followed:
                stored |= dict.fromkeys(self._followed.pop(table.id))
                self._store.derive(table.id, None)
            for id_ in _users_indexes(table):
                self.builder.forgive(STATE + table.id + id_)
                if (table.id, id_) in self._vectors and (table.id, id_) not in living:
                    self._vectors.pop((table.id, id_)).stop()
        for table in added:
            work = due_work(table.keyspace, table.name, table.options)
            if table.indexes or table.views or work:
                found = self._derive(keyspaces[table.keyspace], table, work)
                self._followed[table.id] = [index.name for index in found]
                present |= {index.name: index for index in found}
        if not (stored or present):
            return
        for name in stored:
            if name not in present:
                self._store.drop_entries(name[len(STATE) :], [(name, None)])
                self.builder.forget(name)
                self._known.pop(name, None)
        for name, index in present.items():
            if name not in stored:
                self.builder.begin(index)
            if name not in self._known or name in self.builder.unbuilt:
                self.builder.resume(index)
            self._known[name] = index
        known = (each.entries for each in self._known.values())
        self.due = [each for each in known if isinstance(each, DueIndex)]
        self.on_due()

    def _derive(self, keyspace: Keyspace, table: Table, work: Due | None) -> list[StoredIndex]:
        """Make the store update a table's indexes on every write; return those that it holds."""
        shape = cache(partial(shape_of, table, keyspace.type))
        found: list[StoredIndex] = []
        derives: list[Derive] = []
        for id_, definition in _users_indexes(table).items():
            title = _title(table, definition)
            try:
                made = self._make(keyspace, shape(), definition)
            except Exception as error:  # noqa: BLE001 - Every node would fail at every start.
                self.builder.give_up(STATE + table.id + id_, title, error)
                continue
            if isinstance(made, VectorIndex):
                derives.append(made.changes)
            elif made is not None:
                found.append(StoredIndex(table.id, id_, title, made))
        if found:
            derives.append(self._contained(shape(), tuple(found)))
        if work:
            due = self._sorted(table, DUE_INDEX_ID, by_due_cell, work)
            title = f"the due index of {table.keyspace}.{table.name}"
            found.append(StoredIndex(table.id, DUE_INDEX_ID, title, due))
            derives += [due.changes, self.locked.changes]
        has_only_due = not (table.indexes or table.views)
        self._store.derive(
            table.id,
            partial(_if_ever_due, _joined(derives)) if has_only_due else _joined(derives),
            static_only=has_only_due and keyspace.name in STATIC_DUE_ROWS,
        )
        return found

    def _make(
        self, keyspace: Keyspace, shape: TableShape, index: Index | View
    ) -> Entries | VectorIndex | None:
        """Return what maintains a user's index; None for a vector index without numpy."""
        table = shape.table
        if isinstance(index, View):
            keys = ViewKeys(shape, shape_of(index.table, keyspace.type, table))
            return SortedIndex(table.id, index.index_id, keys.sort_key)
        if similarity := similarity_of(table, index):
            return self._vector(shape, index, similarity) if has_extra() else None
        if kind := index_class(index.class_name):
            return self._sorted(table, index.id, load(kind.sort_key)(table, index), kind.on_due)
        return IndexEntries(shape, [index])

    def _contained(self, shape: TableShape, indexes: Sequence[StoredIndex]) -> Derive:
        """Return the `Derive` of a table's users' indexes, of which each can only fail alone."""
        derives: list[Derive] = [
            each.entries.changes for each in indexes if isinstance(each.entries, SortedIndex)
        ]
        if ids := [each.id for each in indexes if isinstance(each.entries, IndexEntries)]:
            of_cql = [index for index in shape.table.indexes if index.id in ids]
            derives.append(IndexEntries(shape, of_cql).changes)  # It decodes a row only once.
        together, singly = _joined(derives), self.builder.careful_changes

        def derive(key: bytes, before: Sequence[bytes], after: bytes) -> Changes:
            try:
                return together(key, before, after)
            except Exception as error:  # noqa: BLE001 - Every replica would fail on this row.
                if not isinstance(error, Overloaded | NotSupported):
                    self._env.report_bug(error)
            return [change for each in indexes for change in singly(each, key, before, after)]

        return derive

    def _vector(self, shape: TableShape, index: Index, similarity: str) -> VectorIndex:
        """Return a vector index, which is made anew after a failure or a truncation."""
        table = shape.table
        known = self._vectors.get((table.id, index.id))
        if known is None or known.is_stopped or known.truncated_at != table.truncated_at:
            if known is not None:
                known.stop()
            column, name = shape.columns[index.column], STATE + table.id + index.id
            give_up = partial(self.builder.give_up, name, _title(table, index))
            known = self._vectors[table.id, index.id] = VectorIndex(
                self._env, self._store, self._worker, shape, column, similarity, on_bug=give_up
            )
        return known

    def _sorted(
        self, table: Table, index: bytes, sort_key: SortKey, on_due: Due | None
    ) -> SortedIndex:
        if not on_due:
            return SortedIndex(table.id, index, sort_key)
        return DueIndex(table.id, index, sort_key, on_due, lambda: self.on_due())

    def stop(self) -> None:
        """Stop building indexes."""
        self.builder.stop()
        for index in self._vectors.values():
            index.stop()


def _users_indexes(table: Table) -> dict[bytes, Index | View]:
    """Return a table's views and indexes by their ids."""
    return {**{it.index_id: it for it in table.views}, **{it.id: it for it in table.indexes}}


def _title(table: Table, index: Index | View) -> str:
    if isinstance(index, View):
        return f"view {table.keyspace}.{index.table.name}"
    return f"index {table.keyspace}.{index.name}"


def _if_ever_due(derive: Derive, key: bytes, before: Sequence[bytes], after: bytes) -> Changes:
    """Call `derive` only for static rows, which hold locks, and rows that may have a due cell.

    Few rows are either, so each replica executes 20 fewer lines for a DynamoDB item.
    """
    if key.endswith(STATIC) or any(map(may_be_due, (after, *before))):
        return derive(key, before, after)
    return ()


def _joined(derives: Sequence[Derive]) -> Derive:
    def derive(key: bytes, before: Sequence[bytes], after: bytes) -> Changes:
        return [change for each in derives for change in each(key, before, after)]

    return derives[0] if len(derives) == 1 else derive
