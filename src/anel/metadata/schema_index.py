"""What a node's schema says now, ready to be asked for with every request.

Tables that a change did not touch stay the same objects, so that whatever was made from one
(a plan, a shape) is known to hold as long as the table is the one it was made from. Where the
ring has moved a keyspace's copies, or moves them now, its replication is what the ring says.
"""

from typing import TypeVar

import msgspec

from anel.data.replication import Replication
from anel.data.schema.schema import Keyspace, Schema, Table

K = TypeVar("K")
V = TypeVar("V")


class SchemaIndex:
    """The winning definitions by name and by id.

    Attributes:
        schema: What this node knows now.
    """

    def __init__(self) -> None:
        self.schema = Schema()
        self._defined: dict[str, Keyspace] = {}
        self._keyspaces: dict[str, Keyspace] = {}
        self._tables: dict[bytes, Table] = {}
        self._named: dict[tuple[str, str], Table] = {}
        self._dropped: dict[bytes, bool] = {}
        # Asked for every request: the dictionaries themselves answer.
        self.keyspace = self._keyspaces.get  # type: ignore[method-assign, assignment]
        self.table_by_id = self._tables.get  # type: ignore[method-assign, assignment]

    def keyspace(self, name: str) -> Keyspace | None:
        """Return a keyspace as it is now."""
        return self._keyspaces.get(name)

    def keyspaces(self) -> list[Keyspace]:
        """List the keyspaces in order of name."""
        return list(self._keyspaces.values())

    def table(self, keyspace: str, name: str) -> Table | None:
        """Return a table as it is now."""
        return self._named.get((keyspace, name))

    def table_by_id(self, table: bytes) -> Table | None:
        """Return a table by id: None for one unknown here and for one dropped."""
        return self._tables.get(table)

    def is_dropped(self, table: bytes) -> bool:
        """Return whether a table is gone for good, so that hints for it can be thrown away."""
        return table in self._dropped

    def drops_of(self, keyspace: str) -> int:
        """Return how often a keyspace's name was dropped: tells one from a later one."""
        state = self.schema.states.get(keyspace)
        return 0 if state is None else state.drops

    def placement_of(self, keyspace: Keyspace) -> Replication:
        """Return where a keyspace's copies are."""
        return keyspace.replication

    def _show(self, schema: Schema) -> None:
        """Show another schema."""
        found = [self._keyspace_in(schema, name) for name in sorted(schema.states)]
        keyspaces = [keyspace for keyspace in found if keyspace is not None]
        tables = [table for keyspace in keyspaces for table in keyspace.tables]
        self.schema = schema
        self._defined = {keyspace.name: keyspace for keyspace in keyspaces}
        self._place()
        _refill(self._tables, {table.id: table for table in tables})
        _refill(self._named, {(table.keyspace, table.name): table for table in tables})
        self._dropped = dict.fromkeys(schema.dropped_tables(), True)

    def _place(self) -> None:
        """Show the keyspaces where the ring has them now."""
        placed = {name: self._placed(each) for name, each in self._defined.items()}
        _refill(self._keyspaces, placed)

    def _placed(self, keyspace: Keyspace) -> Keyspace:
        replication = self.placement_of(keyspace)
        if replication == keyspace.replication:
            return keyspace
        return msgspec.structs.replace(keyspace, replication=replication)

    def _keyspace_in(self, schema: Schema, name: str) -> Keyspace | None:
        """Return a keyspace of another schema; the present one where nothing changed in it."""
        before = self._defined.get(name)
        if before is not None and schema.states[name] == self.schema.states[name]:
            return before
        return schema.keyspace(name, before)


def _refill(index: dict[K, V], content: dict[K, V]) -> None:
    """Replace what a dictionary holds, for those that hold the dictionary."""
    index.clear()
    index.update(content)
