"""Names the hot partitions of a keyspace, and measures what takes its space, for `anel top`.

`Usage` does so for tables as CQL knows them. A door that keeps named things in shared tables, such
as queues or topics, registers a subclass (`anel.registry.Door.usage`). Both leave out whatever the
role may not read.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Literal, NamedTuple

import msgspec

from anel.data.schema.keyspace import Keyspace, Table
from anel.data.schema.table_shape import shape_of
from anel.doors.kit.console.table_survey import Stored
from anel.doors.kit.views import Browse, cell
from anel.errors import AnelError
from anel.security.permissions import Permission, table_path


class Place(NamedTuple):
    """What users call a partition.

    Attributes:
        kind, name: What it is a part of, such as a `table` or a `queue`, and the name of that.
        key: Which part it is; empty if it is the whole.
    """

    kind: str
    name: str
    key: str = ""


class Size(msgspec.Struct):
    """The size of one copy of a table, queue, topic or bucket, before compression.

    Attributes:
        precision: `unknown` if it could not be read; `bytes` is then 0.
    """

    kind: str
    name: str
    bytes: int
    precision: Literal["exact", "about", "at least", "unknown"]


class Usage:
    """One keyspace, as one role may see it.

    Args:
        door: The shared state of the door that has registered the class; None for this one.
    """

    kind = "table"

    def __init__(self, door: Any, request: Browse, keyspace: Keyspace) -> None:
        self.door = door
        self.request = request
        self.keyspace = keyspace

    async def place_of(self, table: Table, key: bytes) -> Place | None:
        """Name the partition with this key; return None if the role may not see it."""
        resource = table_path(table.keyspace, table.name)
        may_unmask = not table.masks or self.request.principal.may(Permission.UNMASK, resource)
        if not (self.request.may_read(resource) and may_unmask):
            return None
        shape = shape_of(table, self.keyspace.type)
        values = zip(shape.partition, shape.partition_values(key), strict=True)
        text = ", ".join(column.type.to_text(value) for column, value in values)
        return Place(self.kind, self.name_of(table), cell(text))

    def name_of(self, table: Table) -> str:
        return f"{table.keyspace}.{table.name}"

    async def sizes(self, stored: Mapping[bytes, Stored]) -> list[Size]:
        """Measure everything in the keyspace that the role may see.

        Args:
            stored: What the nodes store of each of `tables`, by its id, if that is known.
        """
        found = []
        for table in self.tables():
            name, figures = self.name_of(table), stored.get(table.id)
            if figures is None or (figures.is_partial and not figures.rows):
                found.append(Size(self.kind, name, 0, "unknown"))
            elif figures.is_partial or figures.is_counting:
                found.append(Size(self.kind, name, figures.size_bytes, "at least"))
            elif figures.rows:
                found.append(Size(self.kind, name, figures.size_bytes, "about"))
        return found

    def tables(self) -> list[Table]:
        """List the tables that `sizes` shows as such."""
        may_read = self.request.may_read
        return [it for it in self.keyspace.tables if may_read(table_path(it.keyspace, it.name))]


def sizes_or_unknown(
    kind: str, names: Sequence[str], found: Sequence[Size | AnelError]
) -> list[Size]:
    """Put a size that is `unknown` in the place of each error."""
    return [
        Size(kind, name, 0, "unknown") if isinstance(size, AnelError) else size
        for name, size in zip(names, found, strict=True)
    ]
