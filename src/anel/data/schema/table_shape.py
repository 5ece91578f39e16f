"""The shape of a table: its columns with parsed types, and the encoding of its keys.

    partition key    one column: its bytes; several: size(2) bytes 00 for each (Cassandra's)
    store key        table | token | size | partition key | kind | clustering
    clustering       each column's sort key, inverted where the order is descending

A shape is made once for each state of a table (`Table` objects are immutable) and shared.

Source: Cassandra's `CompositeType` for partition keys, by which drivers compute tokens.
"""

from collections.abc import Sequence
from struct import Struct
from typing import NamedTuple

from anel.data import clustering, spelling
from anel.data.clustering import flip
from anel.data.mutation import prefix_of
from anel.data.schema.schema import Table
from anel.data.schema.schema_state import Kind
from anel.data.token import murmur3_token
from anel.data.types.cql_type import CqlType
from anel.data.types.parse import FindUserType, parse_type
from anel.errors import InvalidRequest
from anel.limits import CLUSTERING_BYTES_MAX, PARTITION_KEY_BYTES_MAX

_U16 = Struct(">H")


class ShapeColumn(NamedTuple):
    """One declared column, with its parsed type and its position in the key.

    Attributes:
        cell: Its name in stored rows.
        kind: partition, clustering, static or regular.
        position: Its index in the partition key or the clustering key; -1 for other columns.
        is_descending: Whether it is a clustering column in descending order.
        dropped_at: When a column of this name was last dropped, or None. Cells with a timestamp
            up to this are ignored.
    """

    name: str
    cell: bytes
    type: CqlType
    kind: Kind
    position: int = -1
    is_descending: bool = False
    dropped_at: int | None = None


def order_of(name: str) -> bytes:
    """Return a column name's sort key. As in Cassandra, a non-ASCII first byte sorts first."""
    return flip(name.encode())


class TableShape:
    """A table's typed columns, with methods that encode and decode its keys.

    Attributes:
        partition, clustering: Key columns in key order.
        statics, regulars: The others, in order of name.
        columns: All by name, in the order of `SELECT *`: keys, statics, regulars.
        spelled: The clustering columns that contain decimals, each with its hidden cell as
            `cell` (`anel.data.spelling`).
    """

    def __init__(self, table: Table, columns: Sequence[ShapeColumn]) -> None:
        self.table = table
        self.keyspace = table.keyspace
        self.name = table.name
        self.partition = _of("partition", columns)
        self.clustering = _of("clustering", columns)
        self.statics = tuple(sorted(_of("static", columns), key=lambda c: order_of(c.name)))
        self.regulars = tuple(sorted(_of("regular", columns), key=lambda c: order_of(c.name)))
        ordered = (*self.partition, *self.clustering, *self.statics, *self.regulars)
        self.columns = {column.name: column for column in ordered}
        self.spelled = tuple(
            column._replace(cell=spelling.cell_name(column.position))
            for column in self.clustering
            if spelling.has_spelling(column.type)
        )

    def partition_key(self, values: Sequence[bytes]) -> bytes:
        """Join the partition key's values, one for each of its columns.

        Raises:
            InvalidRequest: It is empty or longer than PARTITION_KEY_BYTES_MAX.
        """
        check_key_size(sum(map(len, values)), PARTITION_KEY_BYTES_MAX)
        if len(values) == 1:
            if not values[0]:
                raise InvalidRequest("Key may not be empty")
            return values[0]
        key = b"".join(
            part for value in values for part in (_U16.pack(len(value)), value, b"\0")
        )
        check_key_size(len(key), PARTITION_KEY_BYTES_MAX)
        return key

    def partition_values(self, key: bytes) -> list[bytes]:
        """Split a partition key into its columns' values."""
        if len(self.partition) == 1:
            return [key]
        values = []
        at = 0
        while at < len(key):
            end = at + 2 + _U16.unpack_from(key, at)[0]
            values.append(key[at + 2 : end])
            at = end + 1
        return values

    def prefix(self, partition_key: bytes) -> bytes:
        """Return the part of store keys that names a partition."""
        return prefix_of(self.table.id, murmur3_token(partition_key), partition_key)

    def clustering_bytes(self, values: Sequence[bytes]) -> bytes:
        """Encode the clustering key, or its first columns as a prefix of it.

        Raises:
            InvalidRequest: Its values are longer than CLUSTERING_BYTES_MAX.
        """
        check_key_size(sum(map(len, values)), CLUSTERING_BYTES_MAX)
        return b"".join(
            clustering.invert(column.type.sort_key(value))
            if column.is_descending
            else column.type.sort_key(value)
            for column, value in zip(self.clustering, values, strict=False)
        )

    def clustering_values(self, data: bytes, at: int = 0) -> list[bytes]:
        """Decode clustering values, from an offset to the end."""
        values: list[bytes] = []
        for column in self.clustering:
            if at >= len(data):
                break
            if column.is_descending:
                # A sort key delimits itself, so inverting the bytes after it does no harm.
                value, size = column.type.from_sort_key(clustering.invert(data[at:]), 0)
                at += size
            else:
                value, at = column.type.from_sort_key(data, at)
            values.append(value)
        return values


class ViewShape(TableShape):
    """The shape of a view, whose partition key holds some columns in a normal form.

    A row's spelling may differ between replicas, and must not decide its place in the view. So the
    clustering columns of `base` are held by value. Nor must it matter how many fields a user type
    had when a value was written, so values are trimmed, except for the partition key of `base`.
    Both kinds of column are `spelled` too, with hidden cells after those of the view's clustering
    columns.
    """

    def __init__(self, table: Table, columns: Sequence[ShapeColumn], base: Table) -> None:
        super().__init__(table, columns)
        kinds = {it.name: it.kind for it in base.columns}
        self._by_value = tuple(
            column
            for column in self.partition
            if kinds[column.name] == "clustering" and spelling.has_spelling(column.type)
        )
        self._trimmed = tuple(
            column
            for column in self.partition
            if kinds[column.name] != "partition" and column.type.element_types
        )
        self.spelled += tuple(
            column._replace(cell=spelling.cell_name(len(self.clustering) + column.position))
            for column in self.partition
            if column in (*self._by_value, *self._trimmed)
        )

    def partition_key(self, values: Sequence[bytes]) -> bytes:
        plain = list(values)
        for column in self._by_value:
            sort_key = column.type.sort_key(plain[column.position])
            plain[column.position] = column.type.from_sort_key(sort_key, 0)[0]
        for column in self._trimmed:
            plain[column.position] = column.type.trimmed(plain[column.position])
        return super().partition_key(plain)


def shape_of(
    table: Table, find: FindUserType = lambda _: None, base: Table | None = None
) -> TableShape:
    """Build a table's `TableShape`, parsing the types of its columns.

    Args:
        find: Finds the user types of its keyspace.
        base: If `table` is a view, the table that it shows.
    """
    positions: dict[str, int] = {}
    columns = []
    for column in table.columns:
        position = -1
        if column.kind in {"partition", "clustering"}:
            position = positions.get(column.kind, 0)
            positions[column.kind] = position + 1
        dropped = table.dropped.get(column.name)
        columns.append(
            ShapeColumn(
                name=column.name,
                cell=column.name.encode(),
                type=parse_type(column.type, find),
                kind=column.kind,
                position=position,
                is_descending=column.descending,
                dropped_at=None if dropped is None else dropped.dropped_at,
            )
        )
    return TableShape(table, columns) if base is None else ViewShape(table, columns, base)


def check_key_size(size: int, most: int) -> None:
    """Refuse a key that is too long."""
    if size > most:
        raise InvalidRequest(f"Key length of {size} is longer than maximum of {most}")


def after(prefix: bytes) -> bytes:
    """Return the smallest bytes greater than all that begin with a prefix; b"" for no bound."""
    stripped = prefix.rstrip(b"\xff")
    return stripped[:-1] + bytes((stripped[-1] + 1,)) if stripped else b""


def _of(kind: Kind, columns: Sequence[ShapeColumn]) -> tuple[ShapeColumn, ...]:
    found = [column for column in columns if column.kind == kind]
    return tuple(sorted(found, key=lambda column: column.position))
