"""The stub that a store holds in place of a row whose one large value is in a file.

::

    stub = FF number(8) size(4) crc32c(4) hash(16) hollow

The hash is the `record_hash` of the whole row. The *hollow* row is that row with an empty value.
Together they suffice to compare, overwrite, delete and purge the row without reading its file.
"""

import struct
from collections.abc import Iterable
from struct import Struct
from typing import NamedTuple

from anel.data import row
from anel.data.mutation import PREFIX_HEAD_SIZE, ROW, read_prefix, read_record

STUB = b"\xff"  # On disk since format 3. Any other record begins with 1.
_HEAD = Struct(">cQII16s")
_SIZE = Struct(">I")
_SHAPE_BYTES_MAX = 128  # A cell, a deletion beneath it and a liveness marker take half of this.


class PartFile(NamedTuple):
    """The file of one part, with the CRC-32C of its bytes."""

    number: int
    size_bytes: int
    crc: int


class LonePart(NamedTuple):
    """The only row of a mutation, which has one plain cell. The views point into the mutation."""

    key: bytes
    hollow_row: bytes
    whole_row: memoryview
    data: memoryview


def is_stub(value: bytes) -> bool:
    return value[:1] == STUB


def stub_of(file: PartFile, row_hash: int, hollow_row: bytes) -> bytes:
    return _HEAD.pack(STUB, *file, row_hash.to_bytes(16, "big")) + hollow_row


def file_of(stub: bytes) -> PartFile:
    return PartFile(*_HEAD.unpack_from(stub)[1:4])


def hash_in(stub: bytes) -> int:
    return int.from_bytes(_HEAD.unpack_from(stub)[4], "big")


def hollow(value: bytes) -> bytes:
    """Return a stub's hollow row, or any other record unchanged."""
    return value[_HEAD.size :] if value[:1] == STUB else value


def filled(hollow_row: bytes, data: bytes) -> bytes:
    """Put a part's bytes back into its row."""
    return b"".join((hollow_row[: -_SIZE.size], _SIZE.pack(len(data)), data))


def whole_size(value: bytes) -> int:
    """Return the size of a record as its readers get it."""
    return len(value) + (file_of(value).size_bytes - _HEAD.size if value[:1] == STUB else 0)


def whole_bytes(records: Iterable[tuple[bytes, bytes]]) -> int:
    return sum([whole_size(value) for _, value in records])


def split(value: bytes) -> tuple[bytes, bytes] | None:
    """Return a row's hollow row and its value; None unless it has one live value and no other."""
    shape_bytes = _SIZE.unpack_from(value, row.SHAPE_AT)[0]
    size_at = row.HEADER_SIZE + shape_bytes
    data_at = size_at + _SIZE.size
    if shape_bytes > _SHAPE_BYTES_MAX or len(value) < data_at or row.is_deleted(value):
        return None
    if data_at + _SIZE.unpack_from(value, size_at)[0] != len(value):
        return None
    return value[:size_at] + _SIZE.pack(0), value[data_at:]


def lone_part(mutation: bytes) -> LonePart | None:
    """Parse a mutation without copying its value; None unless it is one row with one plain cell."""
    try:
        prefix_end = 8 + PREFIX_HEAD_SIZE + read_prefix(mutation, 8)[2]
        count, suffix_size, kind = read_record(mutation, prefix_end)
        suffix_at = prefix_end + 4
        suffix_end = suffix_at + suffix_size
        row_at = suffix_end + _SIZE.size
        row_end = row_at + _SIZE.unpack_from(mutation, suffix_end)[0]
        shape_bytes = _SIZE.unpack_from(mutation, row_at + row.SHAPE_AT)[0]
        size_at = row_at + row.HEADER_SIZE + shape_bytes
        data_at = size_at + _SIZE.size
        data_end = data_at + _SIZE.unpack_from(mutation, size_at)[0]
    except struct.error:
        return None
    is_alone = count == 1 and kind == ROW[0] and row_end == data_end == len(mutation)
    is_plain = mutation[row_at + 1] == row.SIMPLE and shape_bytes <= _SHAPE_BYTES_MAX
    if not (is_alone and is_plain):
        return None
    key = mutation[8:prefix_end] + mutation[suffix_at:suffix_end]
    view = memoryview(mutation)
    return LonePart(
        key, mutation[row_at:size_at] + _SIZE.pack(0), view[row_at:], view[data_at:]
    )


def cell_in(value: bytes) -> row.Entry | None:
    """Return a row's first entry that has a value."""
    kinds = row.Kind.CELL, row.Kind.EXPIRING
    return next((entry for entry in row.decode(value) if entry.kind in kinds), None)


def supersedes(new: bytes, stub: bytes) -> bool:
    """Return whether a row wins the slot of a stub's value, whatever that value is."""
    cell = cell_in(hollow(stub))
    assert cell is not None
    return any(
        entry.slot == cell.slot and entry.rank[:2] > cell.rank[:2] for entry in row.decode(new)
    )
