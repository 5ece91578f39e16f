"""Reads a program's rows from the store, and encodes lists of rows."""

from collections.abc import Collection, Sequence
from struct import Struct

from anel.data.mutation import STATIC
from anel.data.sized import read_sized, sized
from anel.errors import InvalidRequest
from anel.limits import PROGRAM_ROWS_BYTES_MAX, TOMBSTONES_SCANNED_MAX
from anel.storage.store import Record, Store

_U16 = Struct(">H")
_U32 = Struct(">I")


def too_large() -> InvalidRequest:
    """Return the error for a program that reads too much of a partition."""
    return InvalidRequest(
        f"one request may read at most {PROGRAM_ROWS_BYTES_MAX} bytes and "
        f"{TOMBSTONES_SCANNED_MAX} tombstones of a partition: select fewer rows at once"
    )


def records_in(store: Store, prefix: bytes, suffixes: Collection[bytes]) -> list[Record]:
    """Read the given rows of a partition, preceded by its partition and range tombstones.

    Raises:
        InvalidRequest: The rows are too large, or there are too many tombstones.
    """
    records: list[Record] = []
    if store.has_tombstones(prefix[:16]) and suffixes:
        page = store.page(
            prefix, prefix + STATIC, TOMBSTONES_SCANNED_MAX, PROGRAM_ROWS_BYTES_MAX
        )
        if page.more:
            raise too_large()
        records = [(key[len(prefix) :], value) for key, value in page.records]
    size = 0
    for suffix in suffixes:
        value = store.get(prefix + suffix)
        if value is not None:
            records.append((suffix, value))
            size += len(value)
            if size > PROGRAM_ROWS_BYTES_MAX:
                raise too_large()
    return records


def pack_records(records: Sequence[Record]) -> bytes:
    """Encode records as count(2), then suffix_size(2) suffix value_size(4) value for each."""
    parts = [_U16.pack(len(records))]
    for suffix, value in records:
        parts += (sized(suffix), _U32.pack(len(value)), value)
    return b"".join(parts)


def unpack_records(data: bytes, at: int) -> tuple[list[Record], int]:
    """Decode the records at offset `at`; return them and the offset after them."""
    count = _U16.unpack_from(data, at)[0]
    at += 2
    records = []
    for _ in range(count):
        suffix, value_at = read_sized(data, at)
        at = value_at + 4 + _U32.unpack_from(data, value_at)[0]
        records.append((suffix, data[value_at + 4 : at]))
    return records, at
