"""Parses RocksDB's log format, which its commit logs and its manifest use.

A file consists of blocks of 32 KiB; no record crosses their bounds::

    record = crc32c(4, masked) size(2) kind(1) payload      kind: 1 whole, 2 first, 3 middle, 4 last
    a block's last 1 to 6 bytes are zero where no header fits

RocksDB 9.8 loops forever if a damaged header has one of certain record kinds that it does not
write here (facebook/rocksdb#13333). A single flipped bit is enough, so files are checked before
RocksDB reads them.

Source: RocksDB 9.8 (db/log_format.h, db/log_reader.cc).
"""

from collections.abc import Iterator
from pathlib import Path
from struct import Struct

BLOCK_BYTES = 32 * 1024
HEADER = Struct("<IHB")
BROKEN, WHOLE, FIRST, LAST = 0, 1, 2, 4
_CRC_MASK = 0xA282EAD8


def records(path: Path) -> Iterator[tuple[int, bytes, int]]:
    """Yield the kind and the payload of each complete record, and the offset of the next header.

    An invalid header ends them, as an empty record of the kind `BROKEN` with its own offset.
    Checksums are left for RocksDB to verify, because that would take seconds here.
    """
    first = 0
    with path.open("rb") as file:
        while block := file.read(BLOCK_BYTES):
            at, length = 0, len(block)
            while (start := at + HEADER.size) <= length:
                _, size, kind = HEADER.unpack_from(block, at)
                if not WHOLE <= kind <= LAST or start + size > BLOCK_BYTES:
                    yield BROKEN, b"", first + at
                    return
                if (at := start + size) <= length:
                    end = at if at + HEADER.size <= BLOCK_BYTES else BLOCK_BYTES
                    yield kind, block[start:at], first + end
            first += length


def broken_header(path: Path) -> int | None:
    """Return the offset of the first invalid header, or None."""
    return next((at for kind, _, at in records(path) if kind == BROKEN), None)


def record_end(data: bytes, at: int, *, checked: bool) -> int:
    """Return the end of the record at `at`, including block padding; 0 if it is invalid.

    Args:
        data: Must start at a block boundary.
        checked: Whether to verify the checksum too.
    """
    start = at + HEADER.size
    if start > len(data):
        return 0
    crc, size, kind = HEADER.unpack_from(data, at)
    end = start + size
    block_end = at - at % BLOCK_BYTES + BLOCK_BYTES
    if not WHOLE <= kind <= LAST or end > min(len(data), block_end):
        return 0
    if checked and crc != masked_crc32c(data[start - 1 : end]):
        return 0
    return end if block_end - end >= HEADER.size else min(len(data), block_end)


def masked_crc32c(data: bytes) -> int:
    import google_crc32c  # Not at the start of a node.

    crc: int = google_crc32c.value(data)
    return ((crc >> 15 | crc << 17) + _CRC_MASK) & 0xFFFFFFFF
