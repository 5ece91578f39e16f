"""The blocks of an sstable, each of which ends with its compression and its checksum.

Source: RocksDB 9.8 (table/format.h, table/block_based/reader_common.cc).
"""

import re

_MISMATCH = re.compile(r"block checksum mismatch.*\.sst offset (\d+) size (\d+)")
_TRAILER_BYTES = 5


def bad_block(error: str) -> slice | None:
    """Return the place in its file of the block that an error of RocksDB is about, if any."""
    if (found := _MISMATCH.search(error)) is None:
        return None
    offset, size = map(int, found.groups())
    return slice(offset, offset + size + _TRAILER_BYTES)
