"""The little that Anel must know about the format of sstables; RocksDB parses them.

Source: RocksDB 9.8 (table/format.h, table/block_based/reader_common.cc).
"""

import re

MAGIC = 0x88E241B785F4CFF7.to_bytes(8, "little")  # A table ends with it.
_MISMATCH = re.compile(r"block checksum mismatch.*\.sst offset (\d+) size (\d+)")
_TRAILER_BYTES = 5  # After each block: its compression and its checksum.


def bad_block(error: str) -> slice | None:
    """Return the place in its file of the block that an error of RocksDB is about, if any."""
    if (found := _MISMATCH.search(error)) is None:
        return None
    offset, size = map(int, found.groups())
    return slice(offset, offset + size + _TRAILER_BYTES)
