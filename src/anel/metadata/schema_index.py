"""Fast lookups of keyspaces and tables in a node's current schema, for every request.

A table that a change does not touch remains the same object, so callers can validate a cached
plan by identity. A keyspace is returned with its effective replication from the ring view.
"""

import msgspec

from anel.data.replication import Replication
from anel.data.schema.comparing import changed_tables
from anel.data.schema.schema import Keyspace, Schema, Table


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

    def creating_node(self, keyspace: str, table: str = "") -> bytes:
        return self.schema.creating_node(keyspace, table)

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

    def _show(self, schema: Schema) -> list[Table]:
        """Make `schema` the current one, update the lookups, and return the dropped tables."""
        keyspaces = schema.keyspaces_since(self.schema, self._defined)
        removed, added = changed_tables(self._defined.values(), keyspaces.values())
        self.schema, self._defined = schema, keyspaces
        self._place()
        for table in removed:
            del self._tables[table.id], self._named[table.keyspace, table.name]
        for table in added:
            self._tables[table.id] = self._named[table.keyspace, table.name] = table
        self._was_dropped = schema.dropped_check()
        return [table for table in removed if table.id not in self._tables]

    def _place(self) -> None:
        """Refresh the effective replication of all keyspaces."""
        placed = {name: self._placed(each) for name, each in self._defined.items()}
        self._keyspaces.clear()  # In place, because callers hold its bound `get` method.
        self._keyspaces.update(placed)

    def _placed(self, keyspace: Keyspace) -> Keyspace:
        replication = self.placement_of(keyspace)
        if replication == keyspace.replication:
            return keyspace
        return msgspec.structs.replace(keyspace, replication=replication)
