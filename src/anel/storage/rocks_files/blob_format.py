"""Parses RocksDB's blob files, which hold the large values.

::

    blob file = header(30) record* footer(32)
    record    = key size(8) value size(8) expiry(8) checksums(8) key value
    value     = plain size(varint) LZ4 block

Source: RocksDB 9.8 (db/blob/blob_log_format.h, util/compression.h).
"""

import os
from collections.abc import Iterator
from struct import Struct
from typing import BinaryIO, NamedTuple

import lz4.block

_HEADER_BYTES, _FOOTER_BYTES = 30, 32
_RECORD = Struct("<QQ16x")
_VARINT_BYTES_MAX = 4  # For 256 MiB, which no value reaches.


class BlobRecord(NamedTuple):
    """The offsets of a record in its file."""

    start: int
    key: int
    value: int
    end: int


def blob_records(file: BinaryIO) -> Iterator[BlobRecord]:
    """Yield a file's records, up to the first that does not fit. Checksums are not verified."""
    start, last = _HEADER_BYTES, file.seek(0, os.SEEK_END) - _FOOTER_BYTES
    while (key := start + _RECORD.size) <= last:
        file.seek(start)
        key_bytes, value_bytes = _RECORD.unpack(file.read(_RECORD.size))
        if (end := key + key_bytes + value_bytes) > last:
            return
        yield BlobRecord(start, key, key + key_bytes, end)
        start = end


def read_blob(file: BinaryIO, record: BlobRecord) -> tuple[bytes, bytes | None]:
    """Return a record's key and value; the value is None if it cannot be decompressed."""
    file.seek(record.key)
    key, stored = file.read(record.value - record.key), file.read(record.end - record.value)
    size = 0
    for at, byte in enumerate(stored[:_VARINT_BYTES_MAX]):
        size |= (byte & 0x7F) << 7 * at
        if byte < 0x80:
            try:
                return key, lz4.block.decompress(memoryview(stored)[at + 1 :], size)
            except lz4.block.LZ4BlockError:
                break
    return key, None
