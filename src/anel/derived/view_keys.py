"""Computes the position of a table's row in a materialized view.

A view has no rows of its own. It is a sorted index of its table, whose sort key is the store key
that the row would have if the view were a table::

    view key = token(8) size(2) partition_key ROW clustering      without a table id
    sort key = the view key, escaped and terminated

The escaping keeps the order, and makes any bound on view keys a bound on the index's positions.

A view's partition key omits the trailing nulls of user types and tuples, because a value that was
written before its type gained a field lacks that field. Padding instead would move every row at
each ALTER TYPE.

Source: docs/design/cql.md#materialized-views.
"""

from collections.abc import Mapping

from anel.data import spelling
from anel.data.clustering import encode_bytes
from anel.data.mutation import PREFIX_HEAD_SIZE, ROW, TABLE_SIZE, prefix_of, prefix_of_key
from anel.data.schema.table_shape import TableShape
from anel.data.token import TOKEN_MIN
from anel.derived.cell_reader import CellReader
from anel.errors import InvalidRequest, NotSupported
from anel.limits import CLUSTERING_BYTES_MAX, PARTITION_KEY_BYTES_MAX

_PART_FRAME_SIZE = 3  # Around each value of a partition key that has several.


class ViewKeys:
    """Computes the view keys of a table's rows."""

    def __init__(self, table: TableShape, view: TableShape) -> None:
        self._table = table
        self._view = view
        names = [column.name for column in (*table.partition, *table.clustering)]
        view_key = [column.name for column in (*view.partition, *view.clustering)]
        # A view's key has the table's key, and at most one more column.
        self._extra = next((name for name in view_key if name not in names), "")
        self._cells = CellReader(table, self._extra.encode())
        places = [[*names, self._extra].index(name) for name in view_key]
        self._partition = places[: len(view.partition)]
        self._clustering = places[len(view.partition) :]
        self._spelled = {it.cell: places[view_key.index(it.name)] for it in view.spelled}

    def values(self, key: bytes, raw: bytes, now_ms: int) -> list[bytes] | None:
        """Return a row's values for the view's key columns, or None if it is not in the view.

        The table's key columns come first, followed by the view's extra key column if it has one.
        """
        prefix = prefix_of_key(key)
        if not raw or key[len(prefix)] != ROW[0]:
            return None
        cell = self._cells.read(raw, now_ms) if self._extra else None
        if cell is None and (self._extra or not self._cells.exists(raw, now_ms)):
            return None
        hidden = spelling.cells_in(raw) if self._table.spelled else {}
        values = self._key_values(key, {name: it.value for name, it in hidden.items()})
        return values if cell is None else [*values, cell[0]]

    def _key_values(self, key: bytes, cells: Mapping[bytes, bytes]) -> list[bytes]:
        """Return the values of the table's key columns, as the hidden cells spell them."""
        prefix = prefix_of_key(key)
        values = self._table.partition_values(prefix[PREFIX_HEAD_SIZE:])
        values += self._table.clustering_values(key, len(prefix) + 1)
        for column in self._table.spelled:
            at = len(self._table.partition) + column.position
            values[at] = cells.get(column.cell, values[at])
        return values

    def room(self, key: bytes, cells: Mapping[bytes, bytes], name: bytes) -> int | None:
        """Return how many bytes a row's cell may have, or None if it is not in the view's key."""
        if name != self._extra.encode():
            return None
        values = self._key_values(key, cells)
        is_partition = len(values) in self._partition
        places = self._partition if is_partition else self._clustering
        taken = sum(len(values[at]) for at in places if at < len(values))
        if not is_partition:
            return CLUSTERING_BYTES_MAX - taken
        framing = _PART_FRAME_SIZE * len(places) if len(places) > 1 else 0
        return PARTITION_KEY_BYTES_MAX - taken - framing

    def check(self, key: bytes, cells: Mapping[bytes, bytes]) -> None:
        """Refuse a write of some cells, given by name, that would make a view key too long.

        Raises:
            InvalidRequest: It would.
        """
        extra = cells.get(self._extra.encode())
        if self._extra and extra is None:
            return
        values = self._key_values(key, cells)
        try:
            self.view_key(values if extra is None else [*values, extra])
        except NotSupported as error:
            view = self._view
            raise InvalidRequest(f"{error.text} ({view.keyspace}.{view.name})") from None

    def spellings(self, values: list[bytes]) -> dict[bytes, bytes]:
        """Return the view's hidden cells for the result of `values`, by name."""
        return {name: values[place] for name, place in self._spelled.items()}

    def view_key(self, values: list[bytes]) -> bytes:
        """Build a view key from the result of `values`.

        Raises:
            NotSupported: It is too long.
        """
        view = self._view
        partition = [values[place] for place in self._partition]
        try:
            clustering = view.clustering_bytes([values[at] for at in self._clustering])
            if partition == [b""]:  # Unlike a table, a view may have an empty partition key.
                prefix = prefix_of(view.table.id, TOKEN_MIN, b"")
            else:
                prefix = view.prefix(view.partition_key(partition))
        except InvalidRequest as error:
            raise NotSupported(f"{error.text} in a materialized view") from None
        return prefix[TABLE_SIZE:] + ROW + clustering

    def sort_key(self, key: bytes, raw: bytes) -> bytes | None:
        """Return a row's sort key, whether it has expired or not; a `SortKey`.

        Raises:
            UnknownFieldError: A new field of a user type has not reached this node yet.
            NotSupported: The view key is too long.
        """
        values = self.values(key, raw, now_ms=0)
        return None if values is None else encode_bytes(self.view_key(values))
