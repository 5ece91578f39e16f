"""What becomes of the rows that a SELECT finds: encoded one by one, or kept to be sorted.

A sink takes the row that its `RowView` shows and holds the result's bytes. Those that group
rows and add them up are `aggregation`'s.
"""

from collections.abc import Callable, Sequence
from struct import Struct
from typing import NamedTuple, Protocol, TypeAlias

from anel.data.types.cql_type import CqlType
from anel.data.types.json_text import key_of_name
from anel.data.types.parse import parse_type
from anel.doors.cql.call import Call, ColumnSpec
from anel.doors.cql.functions.context import Context
from anel.doors.cql.statements.select.row_reader import Cells, Values
from anel.errors import InvalidRequest
from anel.limits import CQL_RESULT_BYTES_MAX

_U32 = Struct(">I")
NULL = b"\xff\xff\xff\xff"
TITLE = "[json]"


class RowView:
    """The row at hand, as filters and selectors see it; one for each run.

    Attributes:
        values: By slot.
        cells: By slot, where the plan needs them.
        prefix: The partition's store prefix.
        clustering: The row's clustering bytes.
        call: The run's.
        context: For functions: time and identifiers.
        now_ms: What expiry is judged by.
        results: Of the group at hand, each aggregate's value.
    """

    __slots__ = (
        "call",
        "cells",
        "clustering",
        "context",
        "now_ms",
        "prefix",
        "results",
        "values",
    )

    def __init__(self, call: Call, context: Context, slots: int, now_ms: int) -> None:
        self.call = call
        self.now_ms = now_ms
        self.context = context
        self.values: Values = [None] * slots
        self.cells: Cells = [()] * slots
        self.prefix = self.clustering = b""
        self.results: list[bytes | None] = []


Evaluate: TypeAlias = Callable[[RowView], bytes | None]
"""Gives a value of the row, or the group, at hand."""


class SortKey(NamedTuple):
    """What rows of several partitions are sorted by.

    Attributes:
        of: Gives bytes that order as the table's clustering order does.
        backward: The greatest first.
    """

    of: Callable[[RowView], bytes]
    backward: bool


Encode: TypeAlias = Callable[[RowView], bytes]
"""Gives a row of the result: each value with its size."""


class Sink(Protocol):
    """Takes rows and gives the result's content.

    Attributes:
        columns: Of the result.
        rows_count: Rows of the result so far.
        size_bytes: Of the result so far.
        is_grouping: Several rows may become one; then `is_new_group` and `finish_group` are
            used. Groups end with their partition where the result has pages.
        pages: The result may go on in another page.
    """

    @property
    def columns(self) -> tuple[ColumnSpec, ...]:
        """See above."""

    @property
    def rows_count(self) -> int:
        """See above."""

    @property
    def size_bytes(self) -> int:
        """See above."""

    @property
    def is_grouping(self) -> bool:
        """See above."""

    @property
    def pages(self) -> bool:
        """See above."""

    def add(self, view: RowView) -> None:
        """Take a row."""

    def is_new_group(self, view: RowView) -> bool:
        """Return whether a row belongs to another group than the one before it."""

    def finish_group(self) -> bool:
        """Give out the group at hand as a row; False when there is none."""

    def content(self) -> bytes:
        """Return the rows of the result."""


class PlainSink:
    """Encodes each row at once.

    Args:
        columns: Of the result.
        encode: Encodes a row.
    """

    is_grouping = False
    pages = True

    def __init__(self, columns: tuple[ColumnSpec, ...], encode: Encode) -> None:
        self.columns = columns
        self.rows_count = 0
        self.size_bytes = 0
        self._encode = encode
        self._parts: list[bytes] = []

    def add(self, view: RowView) -> None:
        """Encode a row."""
        data = self._encode(view)
        self.rows_count += 1
        self.size_bytes += len(data)
        self._parts.append(data)

    def is_new_group(self, view: RowView) -> bool:
        """Not asked."""
        raise NotImplementedError

    def finish_group(self) -> bool:
        """Not asked."""
        raise NotImplementedError

    def content(self) -> bytes:
        """Return the rows in the order they came, and let go of them."""
        parts, self._parts = self._parts, []
        return b"".join(parts)


class SortedSink(PlainSink):
    """Encodes each row and sorts at the end: for ORDER BY over several partitions.

    Args:
        columns: Of the result.
        encode: Encodes a row.
        key: What the rows are sorted by.
        limit: LIMIT: rows given in the end.
    """

    pages = False

    def __init__(
        self, columns: tuple[ColumnSpec, ...], encode: Encode, key: SortKey, limit: int
    ) -> None:
        super().__init__(columns, encode)
        self._key = key
        self._limit = limit
        self._keys: list[bytes] = []

    def add(self, view: RowView) -> None:
        """Encode a row and note where it belongs."""
        super().add(view)
        self._keys.append(self._key.of(view))

    def content(self) -> bytes:
        """Return the first rows in clustering order; equal ones in the order they came."""
        found = first_of(self._parts, self._keys, self._limit, backward=self._key.backward)
        self.rows_count = len(found)
        return b"".join(found)


def first_of(
    rows: Sequence[bytes], keys: Sequence[bytes], limit: int, *, backward: bool
) -> list[bytes]:
    """Sort rows by their keys, equal ones as they came, and give the first so many."""
    order = sorted(range(len(keys)), key=keys.__getitem__, reverse=backward)
    return [rows[index] for index in order[:limit]]


def pack_selected(values: Sequence[bytes | None]) -> bytes:
    """Write what a SELECT names as a row of a result.

    Raises:
        InvalidRequest: It is too long: a statement may name one large column many times.
    """
    size = sum(map(len, filter(None, values)))
    if size > CQL_RESULT_BYTES_MAX:
        raise InvalidRequest(
            f"a row of the result would have {size} bytes and {CQL_RESULT_BYTES_MAX} is the "
            "most: select less at once"
        )
    return pack_values(values)


def pack_values(values: Sequence[bytes | None]) -> bytes:
    """Write values as a row of a result."""
    return b"".join(
        [NULL if value is None else _U32.pack(len(value)) + value for value in values]
    )


def json_column(keyspace: str, table: str) -> ColumnSpec:
    """Return the one column of the result."""
    return ColumnSpec(keyspace, table, TITLE, parse_type("text"))


def json_encoder(selected: Sequence[tuple[str, CqlType, Evaluate]]) -> Encode:
    """Make what encodes a row, from the names, types and values of its columns.

    Source: CQL 3.4.7, "SELECT JSON".
    """
    parts = [(f"{key_of_name(name)}: ", type_, get) for name, type_, get in selected]

    def encode(view: RowView) -> bytes:
        texts = []
        for key, type_, evaluate in parts:
            value = evaluate(view)
            texts.append(key + ("null" if value is None else type_.to_json(value)))
        return pack_values([("{" + ", ".join(texts) + "}").encode()])

    return encode
