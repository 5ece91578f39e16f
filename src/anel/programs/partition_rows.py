"""Encodes lists of a partition's rows."""

from collections.abc import Sequence
from struct import Struct

from anel.data.sized import read_sized, sized
from anel.storage.store import Record

_U16 = Struct(">H")
_U32 = Struct(">I")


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
