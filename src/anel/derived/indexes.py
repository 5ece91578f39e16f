"""The indexes of one node: kept with each write, built for rows that were there before.

::

    CREATE INDEX   from now on entries are written with the rows; a walk over the table adds those
                   of earlier rows, and keeps in the same batch how far it has come
    a restart      the walk goes on there
    DROP INDEX     its entries are removed
    a table that holds nothing here, as on a new node, has whole indexes at once

An index that is not whole yet finds nothing: who asks is told so.

Source: CORRECTNESS 5 and 23; decision 0035.
"""

import logging
from collections.abc import Sequence
from typing import Protocol

from anel.data.mutation import TABLE_SIZE
from anel.data.schema.keyspace import Keyspace, Table
from anel.data.schema.schema_view import INDEX_ID_SIZE
from anel.data.schema.table_shape import shape_of
from anel.derived.index_entries import IndexEntries
from anel.derived.index_search import Lookup
from anel.env import Env
from anel.errors import CorruptData, DiskFailed, Overloaded
from anel.flow import Flow, pause
from anel.limits import SLICE_NS_MAX
from anel.storage.store import Store
from anel.storage.summary import after

STATE = b"index"  # On disk: never change. Behind it table, index -> where the walk goes on.
_WHOLE = b""
_RECORDS = 100  # In one step, as a purge's.
_BYTES = 256 * 1024
_COUNTED_MAX = 200  # Entries: a fifth of a millisecond for each condition.
_REST_MS = 1  # Between slices: clients go first.
_RETRY_MS = 1_000  # When the disk refuses.

_log = logging.getLogger("anel.indexes")


class SchemaPort(Protocol):
    """The node's present schema."""

    def keyspaces(self) -> list[Keyspace]:
        """List the keyspaces."""


class Indexes:
    """The indexes of this node's store.

    Args:
        env: The node's world.
        store: Holds rows and entries.
        schema: Says which indexes there are.

    Attributes:
        unbuilt: What is still to be built, in this order, by the name of the index's state.
    """

    def __init__(self, env: Env, store: Store, schema: SchemaPort) -> None:
        self._env = env
        self._store = store
        self._schema = schema
        self._followed: dict[bytes, Table] = {}
        self._known: dict[bytes, IndexEntries] = {}
        self.unbuilt: dict[bytes, IndexEntries] = {}
        self._flow: Flow | None = None

    def whole(self, table: bytes, index: bytes) -> IndexEntries | None:
        """Return an index that has all rows of this node; None while it lacks some."""
        name = STATE + table + index
        return None if name in self.unbuilt else self._known.get(name)

    def rarest(self, table: bytes, lookups: Sequence[Lookup]) -> Lookup:
        """Return the lookup that finds fewest rows here, as far as a short look tells."""
        if len(lookups) == 1:
            return lookups[0]

        def count(lookup: Lookup) -> int:
            head = table + lookup.index_id
            end = head + lookup.end if lookup.end else after(head + lookup.value)
            return len(self._store.entries(head + lookup.value, end, _COUNTED_MAX))

        return min(lookups, key=count)

    def load(self) -> None:
        """Take up the indexes where an earlier process left them; before any row is written."""
        self._follow([name for name, _ in self._store.metas(STATE, STATE, 1 << 62)])

    def follow_schema(self) -> None:
        """Take up new indexes and forget those that are gone."""
        self._follow(list(self._known))

    def _follow(self, known: list[bytes]) -> None:
        """Follow the schema; `known` are the indexes that the store has entries of."""
        present: dict[bytes, IndexEntries] = {}
        followed: dict[bytes, Table] = {}
        for keyspace in self._schema.keyspaces():
            for table in keyspace.tables:
                if table.indexes:
                    followed[table.id] = table
                    shape = shape_of(table, keyspace.type)
                    if self._followed.get(table.id) is not table:
                        self._store.derive(table.id, IndexEntries(shape, table.indexes).changes)
                    for index in table.indexes:
                        name = STATE + table.id + index.id
                        present[name] = IndexEntries(shape, [index])
        for id_ in [id_ for id_ in self._followed if id_ not in followed]:
            self._store.derive(id_, None)
        self._followed = followed
        for name in known:
            if name not in present:
                self._store.drop_entries(name[len(STATE) :], [(name, None)])
                self.unbuilt.pop(name, None)
        self._known = present
        for name, entries in present.items():
            if name not in known:
                self._begin(name)
            if name in self.unbuilt or self._store.get_meta(name) != _WHOLE:
                self.unbuilt[name] = entries
        if self.unbuilt and (self._flow is None or self._flow.done):
            self._flow = Flow(self._env, self._build)

    def stop(self) -> None:
        """End at the present step."""
        if self._flow is not None:
            self._flow.close()

    def _begin(self, name: bytes) -> None:
        """Note a new index: it is whole where its table has no rows."""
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
                return  # The node will be refilled, with its indexes.
            except (DiskFailed, Overloaded):
                delay_ms = _RETRY_MS
            await pause(self._env, delay_ms)

    def _step(self, name: bytes, entries: IndexEntries) -> None:
        """Index the next rows of a table."""
        table = name[len(STATE) :][:TABLE_SIZE]
        start = self._store.get_meta(name) or table
        page = self._store.page(start, after(table), _RECORDS, _BYTES)
        added = [entry for record in page.records for entry in entries.of(*record)]
        cursor = page.records[-1][0] + b"\0" if page.more else _WHOLE
        self._store.put_entries(added, [(name, cursor)])
        if not page.more:
            del self.unbuilt[name]
            _log.info("built index %s of table %s", name[-INDEX_ID_SIZE:].hex(), table.hex())
