"""Checks the kind, size and encoding of records before a store writes them."""

from collections.abc import Mapping, Sequence

from anel.data import row
from anel.data.mutation import (
    FIRST_ROW_KIND,
    PARTITION_DELETION,
    RANGE_DELETION,
    ROW,
    STATIC,
    TABLE_SIZE,
    decode_deletion,
)
from anel.errors import CorruptData, InvalidRequest
from anel.limits import ROW_BYTES_MAX
from anel.storage.store import RowChanges

_KINDS = (PARTITION_DELETION, RANGE_DELETION, STATIC, ROW)


def look_at(changes: Sequence[tuple[bytes, bytes, bytes]]) -> bool:
    """Check the sizes of (key, old, new) changes; return whether they write a tombstone record.

    Raises:
        InvalidRequest: A row is too large.
    """
    brings_tombstones = False
    for key, _, new in changes:
        if len(new) > ROW_BYTES_MAX:
            raise InvalidRequest(
                f"the row would have {len(new)} bytes, at most {ROW_BYTES_MAX} are allowed; "
                "split it into several rows"
            )
        if new and kind_of(key) < FIRST_ROW_KIND:
            brings_tombstones = True
    return brings_tombstones


def check(suffix: bytes, value: bytes) -> None:
    """Raise CorruptData if a record is malformed."""
    if suffix[:1] not in _KINDS:
        raise CorruptData("a record of an unknown kind")
    if suffix[0] < FIRST_ROW_KIND:
        decode_deletion(value)
    else:
        row.check(value)


def kind_of(key: bytes) -> int:
    """Return what kind of record a store key names."""
    return key[TABLE_SIZE + 10 + (key[24] << 8 | key[25])]


def by_table(rows: RowChanges) -> Mapping[bytes, RowChanges]:
    """Group the changes of rows by the id of their table."""
    if rows and max(rows).startswith(first := min(rows)[:TABLE_SIZE]):
        return {first: rows}
    tables: dict[bytes, dict[bytes, tuple[bytes, bytes]]] = {}
    for key, change in rows.items():
        tables.setdefault(key[:TABLE_SIZE], {})[key] = change
    return tables
