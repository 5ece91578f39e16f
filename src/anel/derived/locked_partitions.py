r"""The partitions that a transaction may have locked, as a set in memory.

A lock is the hidden cell `\0lock` in a partition's static row. Every program must know whether
there is one, and nearly always there is none. A lookup in this set says so without a read.

Source: docs/design/transactions.md#transactions-with-locks.
"""

from collections.abc import Sequence

from anel.data import row
from anel.data.mutation import STATIC, suffix_in
from anel.derived.due_index import LOCK_DUE
from anel.derived.sorted_index import SortedIndex, SortedRange
from anel.limits import RANGE_RECORDS_MAX
from anel.storage.store import Changes, Store

LOCK = b"\0lock"  # On disk: never change.
_LOCK_AT = LOCK_DUE.stop + 4  # The second value of a row that is only a lock.


def lock_cell(static_row: bytes) -> row.Entry | None:
    """Return the lock's cell in a partition's raw static row, if it is locked."""
    if not static_row or static_row.startswith(row.UNLOCKED, row.SHAPE_AT):
        return None
    if static_row.startswith(row.LOCKED, row.SHAPE_AT):
        return row.cell(LOCK, static_row[_LOCK_AT:], row.stamp_of(static_row))
    if not row.may_have_cell(static_row, LOCK):
        return None
    return row.live(row.decode(static_row), now_ms=0).cells.get((LOCK, b""))


class LockedPartitions:
    """Tracks which partitions are locked in this node's store.

    Attributes:
        prefixes: The stamp of the latest lock, for every partition whose lock is stored here or
            was granted by this node and is not stored yet. Some may have been lost since, so
            whoever finds a prefix here reads its static row.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self.prefixes: dict[bytes, int] = {}

    def load(self, due: SortedIndex) -> None:
        """Find the stored locks of a table through its due index, where every lock has an entry."""
        start = b""
        while found := due.positions(self._store, SortedRange(start, b"", RANGE_RECORDS_MAX)):
            for _, key in found:
                if suffix_in(key) == STATIC:
                    self.changes(key, (), self._store.get(key) or b"")
            start = found[-1][0] + b"\0"

    def changes(self, key: bytes, before: Sequence[bytes], after: bytes) -> Changes:
        """Update `prefixes` when a static row changes. This is a `Derive` that adds no entries."""
        if suffix_in(key) != STATIC:
            return ()
        prefix, cell = key[:-1], lock_cell(after)
        if cell is not None:
            self.prefixes[prefix] = max(cell.timestamp, self.prefixes.get(prefix, 0))
        elif prefix in self.prefixes:
            # The release of one lock may be stored after the next lock was granted.
            newest = max((row.stamp_of(raw) for raw in (*before, after) if raw), default=0)
            if newest >= self.prefixes[prefix]:
                del self.prefixes[prefix]
        return ()

    def has_older(self, instant: int) -> bool:
        """Return whether a lock that was taken at or before `instant` is still held.

        Call this only once no Raft log has an entry from up to `instant`.
        """
        for prefix, stamp in list(self.prefixes.items()):
            cell = lock_cell(self._store.get(prefix + STATIC) or b"")
            if cell is not None and cell.timestamp <= instant:
                return True
            if cell is None and stamp <= instant:  # It was truncated, or never committed.
                del self.prefixes[prefix]
        return False
