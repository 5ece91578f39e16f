"""Names the hot partitions of a keyspace, and measures what takes its space, for `anel top`.

`Usage` does so for tables as CQL knows them. A door that keeps named things in shared tables, such
as queues or topics, registers a subclass (`anel.registry.Door.usage`). Both leave out whatever the
role may not read.
"""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, Literal, NamedTuple

import msgspec

from anel.data.schema.keyspace import Keyspace, Table
from anel.data.schema.table_shape import shape_of
from anel.doors.kit.many_reads import for_each
from anel.doors.kit.views import Browse, cell
from anel.errors import AnelError
from anel.security.permissions import Permission, table_path
from anel.storage.summary import after

_SAMPLE_ROWS = 200
_SAMPLE_BYTES = 1 << 20  # Large rows end a sample early.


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

    async def sizes(self, rows: Mapping[bytes, float]) -> list[Size]:
        """Measure everything in the keyspace that the role may see.

        Args:
            rows: About how many rows one copy of each table has, by its id; 0 if it is missing.
        """
        return await self.table_sizes(self.keyspace.tables, rows)

    async def table_sizes(
        self, tables: Sequence[Table], rows: Mapping[bytes, float]
    ) -> list[Size]:
        shown = [
            each
            for each in tables
            if rows.get(each.id) and self.request.may_read(table_path(each.keyspace, each.name))
        ]
        found = await for_each(self.request.ring, shown, partial(self._table_size, rows))
        return sizes_or_unknown(self.kind, list(map(self.name_of, shown)), found)

    async def _table_size(self, rows: Mapping[bytes, float], table: Table) -> Size:
        """Multiply the number of rows by the mean size of the first ones, whose tokens are hashes."""
        sizes: list[int] = []
        pages = self.request.ring.scan(table, table.id, after(table.id), rows_max=_SAMPLE_ROWS)
        async for page in pages:
            sizes += (len(key) + len(raw) for key, raw in page.rows)
            if page.resume is not None and _is_sample(sizes):
                estimate = sum(sizes) / len(sizes) * max(rows[table.id], len(sizes))
                return Size(self.kind, self.name_of(table), round(estimate), "about")
        return Size(self.kind, self.name_of(table), sum(sizes), "exact")


def _is_sample(sizes: Sequence[int]) -> bool:
    """Return whether so many rows have been read that their mean will do."""
    return len(sizes) >= _SAMPLE_ROWS or sum(sizes) >= _SAMPLE_BYTES


def sizes_or_unknown(
    kind: str, names: Sequence[str], found: Sequence[Size | AnelError]
) -> list[Size]:
    """Put a size that is `unknown` in the place of each error."""
    return [
        Size(kind, name, 0, "unknown") if isinstance(size, AnelError) else size
        for name, size in zip(names, found, strict=True)
    ]
