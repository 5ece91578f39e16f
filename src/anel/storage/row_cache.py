"""Keeps the small rows that were used last in memory, in front of RocksDB.

Every write reads its row first, on each replica. A dictionary answers in a tenth of the time that
RocksDB takes for a row in its own cache. The store reports each change once RocksDB has accepted
it, so a cached row is always the stored one. The absence of a row is cached too, since a leader looks
for a new row when it evaluates a program, and again when it applies the entry.

Dropping or truncating one table empties the whole cache. A cached row is served even if its bytes
are damaged on disk, but the scrub still finds that damage.

Source: docs/design/storage.md#caches.
"""

from collections import OrderedDict
from collections.abc import Callable

CACHED_ROW_BYTES_MAX = 4096  # Larger rows are left to RocksDB's cache of blocks.
_ENTRY_BYTES = 200  # What Python keeps for a row besides its key and value.
_ABSENT = b"absent"  # It is told from a row by its identity.


class RowCache:
    """A write-through cache that evicts the least recently used rows.

    Args:
        read: Reads a row from the disk.

    Attributes:
        size_bytes: An estimate of the memory in use, at most `bytes_max`.
    """

    def __init__(self, read: Callable[[bytes], bytes | None], bytes_max: int) -> None:
        self._read = read
        self._bytes_max = bytes_max
        self._rows: OrderedDict[bytes, bytes] = OrderedDict()
        self.size_bytes = 0

    def get(self, key: bytes) -> bytes | None:
        """Read a row from the cache, or else from the disk."""
        value = self._rows.get(key)
        if value is not None:
            self._rows.move_to_end(key)
            return None if value is _ABSENT else value
        value = self._read(key)
        self.put(key, _ABSENT if value is None else value)
        return value

    def put(self, key: bytes, value: bytes | None) -> None:
        """Note a row's stored value; None if it was removed."""
        rows = self._rows
        old = rows.get(key)
        if value is None or len(value) > CACHED_ROW_BYTES_MAX:
            if old is not None:
                del rows[key]
                self.size_bytes -= _ENTRY_BYTES + len(key) + len(old)
            return
        rows[key] = value
        self.size_bytes += len(value) + (_ENTRY_BYTES + len(key) if old is None else -len(old))
        while self.size_bytes > self._bytes_max:
            key, value = rows.popitem(last=False)
            self.size_bytes -= _ENTRY_BYTES + len(key) + len(value)

    def clear(self) -> None:
        """Empty the cache, after a change that names no single rows, such as a truncation."""
        self._rows.clear()
        self.size_bytes = 0
