"""A program's partition as typed objects: each row holds one value in MessagePack.

The table has one clustering column of type blob. An evaluator gets and puts objects, and returns
`ObjectRows.records` in its outcome.

A program's timestamp is only above those of the rows that it has read. So read a row before
writing it, or else read and rewrite one common row, such as a head, with every change.
"""

from collections.abc import Collection, Iterator
from typing import Any, TypeVar

import msgspec

from anel.data import row
from anel.data.mutation import ROW
from anel.data.types.scalars import BLOB
from anel.derived.due_index import due_cell
from anel.programs.program import Moment
from anel.programs.rows import Rows
from anel.storage.store import Record

T = TypeVar("T")

_CELL = b"\0entry"  # On disk: never change.


def suffix_of(key: bytes) -> bytes:
    """Return the suffix of the row with a clustering key; suffixes sort as their keys do."""
    return ROW + BLOB.sort_key(key)


def object_in(raw: bytes, kind: type[T], now_ms: int) -> T | None:
    """Decode a raw row; None if it is missing, deleted or expired."""
    cell = row.live(row.decode(raw), now_ms).cells.get((_CELL, b""))
    return None if cell is None else msgspec.msgpack.decode(cell.value, type=kind)


class ObjectRows:
    """The rows of one partition; changes are collected until the program ends.

    Args:
        sometimes_due: The rows that are due at some times and not at others. Putting one of them
            without a due time clears the time that it had.
    """

    def __init__(
        self, rows: Rows, moment: Moment, sometimes_due: Collection[bytes] = ()
    ) -> None:
        self._rows = rows
        self._moment = moment
        self._sometimes_due = sometimes_due
        self._values: dict[bytes, Any] = {}
        self._changed: dict[bytes, tuple[int | None, int | None]] = {}

    @property
    def is_changed(self) -> bool:
        return bool(self._changed)

    def get(self, suffix: bytes, kind: type[T]) -> T | None:
        if suffix not in self._values:
            self._values[suffix] = object_in(self._rows.read(suffix), kind, self._moment.now_ms)
        value: T | None = self._values[suffix]
        return value

    def scan(self, start: bytes, end: bytes, kind: type[T]) -> Iterator[tuple[bytes, T]]:
        """Yield the objects with start <= suffix < end as they were before this program."""
        for suffix, raw in self._rows.scan(start, end):
            if (value := object_in(raw, kind, self._moment.now_ms)) is not None:
                yield suffix, value

    def put(
        self,
        suffix: bytes,
        value: object,
        *,
        due_ms: int | None = None,
        expiry_ms: int | None = None,
    ) -> None:
        self._values[suffix] = value
        self._changed[suffix] = due_ms, expiry_ms

    def delete(self, suffix: bytes) -> None:
        self.put(suffix, None)

    def records(self) -> tuple[Record, ...]:
        return tuple(
            (suffix, row.encode(self._entries(suffix, *times)))
            for suffix, times in self._changed.items()
        )

    def _entries(
        self, suffix: bytes, due_ms: int | None, expiry_ms: int | None
    ) -> list[row.Entry]:
        now = self._moment.timestamp
        if self._values[suffix] is None:
            return [row.row_deletion(now, now)]
        value = msgspec.msgpack.encode(self._values[suffix])
        if expiry_ms is None:
            entries = [row.cell(_CELL, value, now)]
        else:
            entries = [row.expiring_cell(_CELL, value, now, expiry_ms)]
        if due_ms is not None or suffix in self._sometimes_due:
            entries.append(due_cell(due_ms, now))
        return entries
