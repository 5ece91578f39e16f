"""A node's indexes: updated with each write, and built in the background for existing rows.

::

    CREATE INDEX   from now on entries are written with the rows; a scan of the table adds those
                   of earlier rows, and stores its position in the same batch
    a restart      the scan resumes at that position
    DROP INDEX     its entries are removed

The indexes of a table without local rows, as on a new node, are complete at once. An incomplete
index refuses lookups.

Source: CORRECTNESS 5 and 23; decision 0035.
"""

import logging
from collections.abc import Sequence
from functools import partial
from typing import Protocol, TypeAlias

from anel.data.mutation import STATIC, TABLE_SIZE
from anel.data.schema.comparing import changed_tables
from anel.data.schema.keyspace import Index, Keyspace, Table
from anel.data.schema.schema_view import INDEX_ID_SIZE
from anel.data.schema.table_shape import TableShape, shape_of
from anel.derived.due_index import DUE_INDEX_ID, DueIndex, by_due_cell, may_be_due
from anel.derived.index_entries import IndexEntries
from anel.derived.index_search import Lookup
from anel.derived.locked_partitions import LockedPartitions
from anel.derived.sorted_index import SortedIndex, SortKey
from anel.derived.vector_index import VectorIndex
from anel.derived.vectors import has_extra, similarity_of
from anel.derived.view_keys import ViewKeys
from anel.env import Callback, Env
from anel.errors import CorruptData, DiskFailed, Overloaded, RequestRefused
from anel.flow import Flow, pause
from anel.limits import SLICE_NS_MAX
from anel.registry import STATIC_DUE_ROWS, Due, due_work, index_class, load
from anel.storage.integrity import triage
from anel.storage.store import Changes, Derive, Store
from anel.storage.summary import after
from anel.storage.syncer import ImmediateSyncer, Syncer

STATE = b"index"  # On disk: never change. STATE + table + index holds the build's position.
_WHOLE = b""
_RECORDS = 100  # In one step, as a purge's.
_BYTES = 256 * 1024
_COUNTED_MAX = 200  # Entries: a fifth of a millisecond for each condition.
_REST_MS = 1  # Between slices: clients go first.
_RETRY_MS = 1_000  # When the disk refuses.

_log = logging.getLogger("anel.indexes")


Entries: TypeAlias = IndexEntries | SortedIndex


class SchemaPort(Protocol):
    """The node's present schema."""

    def keyspaces(self) -> list[Keyspace]:
        """List the keyspaces."""


class Indexes:
    """Maintains the indexes of this node's store, and builds new ones in the background.

    Args:
        worker: Runs the arithmetic of vector indexes; without one it runs inline.

    Attributes:
        unbuilt: The indexes that are still to be built, in order, keyed by the metadata name under
            which their progress is stored.
        due: The indexes whose sort key is a time.
        on_due: Called when a due index may have an entry that is due earlier than before.
        locked: The partitions that transactions hold.
    """

    def __init__(
        self, env: Env, store: Store, schema: SchemaPort, worker: Syncer | None = None
    ) -> None:
        self._worker = worker or ImmediateSyncer()
        self._vectors: dict[tuple[bytes, bytes], VectorIndex] = {}
        self._env = env
        self._store = store
        self._schema = schema
        self._defined: dict[str, Keyspace] = {}  # As last followed.
        self._followed: dict[bytes, dict[bytes, Entries]] = {}  # By table, as in `_known`.
        self._known: dict[bytes, Entries] = {}
        self.unbuilt: dict[bytes, Entries] = {}
        self.due: list[DueIndex] = []
        self.on_due: Callback = lambda: None
        self.locked = LockedPartitions(store)
        self._flow: Flow | None = None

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

    def _built(self, name: bytes) -> Entries | None:
        return None if name in self.unbuilt else self._known.get(name)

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
        for name, index in self._known.items():
            if name.endswith(DUE_INDEX_ID) and isinstance(index, DueIndex):
                self.locked.load(index)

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
        present: dict[bytes, Entries] = {}
        for table in removed:
            if table.id in self._followed:
                stored |= dict.fromkeys(self._followed.pop(table.id))
                self._store.derive(table.id, None)
        for table in added:
            keyspace = keyspaces[table.keyspace]
            if (
                table.indexes
                or table.views
                or due_work(keyspace.name, table.name, table.options)
            ):
                try:
                    self._followed[table.id] = self._derive(keyspace, table)
                except RequestRefused as error:
                    # The schema is on disk already, so the node would fail at every start.
                    _log.critical(
                        "table %s.%s cannot be indexed: %s", keyspace.name, table.name, error
                    )
                    continue
                present |= self._followed[table.id]
        living = {(table.id, index.id) for table in added for index in table.indexes}
        for table in removed:
            for key in [(table.id, index.id) for index in table.indexes]:
                if key in self._vectors and key not in living:
                    self._vectors.pop(key).stop()
        if not (stored or present):
            return
        for name in stored:
            if name not in present:
                self._store.drop_entries(name[len(STATE) :], [(name, None)])
                self.unbuilt.pop(name, None)
                self._known.pop(name, None)
        for name, entries in present.items():
            if name not in stored:
                self._begin(name)
            is_new = name not in self._known
            if name in self.unbuilt or (is_new and self._store.get_meta(name) != _WHOLE):
                self.unbuilt[name] = entries
        self._known |= present
        self.due = [each for each in self._known.values() if isinstance(each, DueIndex)]
        self.on_due()
        if self.unbuilt and (self._flow is None or self._flow.done):
            self._flow = Flow(self._env, self._build)

    def _derive(self, keyspace: Keyspace, table: Table) -> dict[bytes, Entries]:
        """Make the store update a table's index entries on every write.

        Returns:
            The table's indexes, by the metadata name under which their build progress is stored.
        """
        sorted_: dict[bytes, SortedIndex] = {}
        of_cql: list[Index] = []
        shape = shape_of(table, keyspace.type)
        derives: list[Derive] = []
        for view in table.views:
            keys = ViewKeys(shape, shape_of(view.table, keyspace.type))
            sorted_[view.index_id] = SortedIndex(table.id, view.index_id, keys.sort_key)
        for index in table.indexes:
            kind = index_class(index.class_name)
            if similarity := similarity_of(table, index):
                derives += (
                    [self._vector(shape, index, similarity).changes] if has_extra() else []
                )
            elif kind is None:
                of_cql.append(index)
            else:
                sort_key = load(kind.sort_key)(table, index)
                sorted_[index.id] = self._sorted(table, index.id, sort_key, kind.on_due)
        if work := due_work(keyspace.name, table.name, table.options):
            sorted_[DUE_INDEX_ID] = self._sorted(table, DUE_INDEX_ID, by_due_cell, work)
        found: dict[bytes, Entries] = dict(sorted_)
        derives += [index.changes for index in sorted_.values()]
        if work:
            derives.append(self.locked.changes)
        if of_cql:
            found |= {index.id: IndexEntries(shape, [index]) for index in of_cql}
            derives.append(IndexEntries(shape, of_cql).changes)
        derive = derives[0] if len(derives) == 1 else _joined(derives)
        has_only_due = not (table.indexes or table.views)
        self._store.derive(
            table.id,
            partial(_if_ever_due, derive) if has_only_due else derive,
            static_only=has_only_due and keyspace.name in STATIC_DUE_ROWS,
        )
        return {STATE + table.id + id_: entries for id_, entries in found.items()}

    def _vector(self, shape: TableShape, index: Index, similarity: str) -> VectorIndex:
        """Return a vector index, creating it if it is new or its table has been truncated."""
        name = (shape.table.id, index.id)
        known = self._vectors.get(name)
        if known is None or known.truncated_at != shape.table.truncated_at:
            if known is not None:
                known.stop()
            column = shape.columns[index.column]
            self._vectors[name] = VectorIndex(
                self._env, self._store, self._worker, shape, column, similarity
            )
        return self._vectors[name]

    def _sorted(
        self, table: Table, index: bytes, sort_key: SortKey, on_due: Due | None
    ) -> SortedIndex:
        if not on_due:
            return SortedIndex(table.id, index, sort_key)
        return DueIndex(table.id, index, sort_key, on_due, lambda: self.on_due())

    def stop(self) -> None:
        """Stop building indexes."""
        if self._flow is not None:
            self._flow.close()
        for index in self._vectors.values():
            index.stop()

    def _begin(self, name: bytes) -> None:
        """Register a new index, which is complete at once if its table has no rows."""
        table = name[len(STATE) :][:TABLE_SIZE]
        has_rows = self._store.page(table, after(table), 1, 1).records
        self._store.put_meta(name, table if has_rows else _WHOLE)

    # ------------------------------------------------------------------ building

    async def _build(self) -> None:
        while self.unbuilt:
            until_ns = self._env.now_ns() + SLICE_NS_MAX
            delay_ms = _REST_MS
            try:
                while self.unbuilt and self._env.now_ns() < until_ns:
                    self._step(*next(iter(self.unbuilt.items())))
            except CorruptData:
                if self._store.must_restart:
                    return  # The next start goes on.
                delay_ms = triage.RETRY_MS
            except (DiskFailed, Overloaded):
                delay_ms = _RETRY_MS
            await pause(self._env, delay_ms)

    def _step(self, name: bytes, entries: Entries) -> None:
        """Index the next rows of a table."""
        table = name[len(STATE) :][:TABLE_SIZE]
        start = self._store.get_meta(name) or table
        with self._store.triage.only_reading():
            page = self._store.page(start, after(table), _RECORDS, _BYTES)
        added = [entry for record in page.records for entry in entries.of(*record)]
        cursor = page.records[-1][0] + b"\0" if page.more else _WHOLE
        self._store.put_entries(added, [(name, cursor)])
        if not page.more:
            del self.unbuilt[name]
            _log.info("built index %s of table %s", name[-INDEX_ID_SIZE:].hex(), table.hex())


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

    return derive
