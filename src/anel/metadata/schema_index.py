"""Fast lookups of keyspaces and tables in a node's current schema, for every request.

A table that a change does not touch remains the same object, so callers can validate a cached
plan by identity. A keyspace is returned with its effective replication from the ring view.
"""

from typing import TypeVar

import msgspec

from anel.data.replication import Replication
from anel.data.schema.schema import Keyspace, Schema, Table

K = TypeVar("K")
V = TypeVar("V")


class SchemaIndex:
    """The current keyspaces and tables, by name and by id."""

    def __init__(self) -> None:
        self.schema = Schema()
        self._defined: dict[str, Keyspace] = {}
        self._keyspaces: dict[str, Keyspace] = {}
        self._tables: dict[bytes, Table] = {}
        self._named: dict[tuple[str, str], Table] = {}
        self._was_dropped = self.schema.dropped_check()
        # These are called for every request, so bind the dictionaries' own methods.
        self.keyspace = self._keyspaces.get  # type: ignore[method-assign, assignment]
        self.table_by_id = self._tables.get  # type: ignore[method-assign, assignment]

    def keyspace(self, name: str) -> Keyspace | None:
        return self._keyspaces.get(name)

    def keyspaces(self) -> list[Keyspace]:
        """Return all keyspaces, sorted by name."""
        return list(self._keyspaces.values())

    def table(self, keyspace: str, name: str) -> Table | None:
        return self._named.get((keyspace, name))

    def table_by_id(self, table: bytes) -> Table | None:
        """Return the table with this id, or None if it was dropped or is not known here yet."""
        return self._tables.get(table)

    def is_dropped(self, table: bytes) -> bool:
        """Return whether a table is known to be dropped, so that its hints can be discarded."""
        return table not in self._tables and self._was_dropped(table)

    def drops_of(self, keyspace: str) -> int:
        """Return how often a keyspace name was dropped, which tells apart keyspaces of one name."""
        state = self.schema.states.get(keyspace)
        return 0 if state is None else state.drops

    def placement_of(self, keyspace: Keyspace) -> Replication:
        """Return a keyspace's effective replication. The subclass consults the ring view."""
        return keyspace.replication

    def _show(self, schema: Schema) -> None:
        """Make `schema` the current one, and rebuild the lookup tables."""
        found = [self._keyspace_in(schema, name) for name in sorted(schema.states)]
        keyspaces = [keyspace for keyspace in found if keyspace is not None]
        tables = [table for keyspace in keyspaces for table in keyspace.tables]
        self.schema = schema
        self._defined = {keyspace.name: keyspace for keyspace in keyspaces}
        self._place()
        _refill(self._tables, {table.id: table for table in tables})
        _refill(self._named, {(table.keyspace, table.name): table for table in tables})
        self._was_dropped = schema.dropped_check()

    def _place(self) -> None:
        """Refresh the effective replication of all keyspaces."""
        placed = {name: self._placed(each) for name, each in self._defined.items()}
        _refill(self._keyspaces, placed)

    def _placed(self, keyspace: Keyspace) -> Keyspace:
        replication = self.placement_of(keyspace)
        if replication == keyspace.replication:
            return keyspace
        return msgspec.structs.replace(keyspace, replication=replication)

    def _keyspace_in(self, schema: Schema, name: str) -> Keyspace | None:
        """Return a keyspace of the new schema, reusing the current object if it is unchanged."""
        before = self._defined.get(name)
        if before is not None and schema.states[name] == self.schema.states[name]:
            return before
        return schema.keyspace(name, before)


def _refill(index: dict[K, V], content: dict[K, V]) -> None:
    """Replace a dictionary's content in place, because callers hold its bound `get` method."""
    index.clear()
    index.update(content)
