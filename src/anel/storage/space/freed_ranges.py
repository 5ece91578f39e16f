"""Finds the key ranges in which large values were overwritten by small ones.

Retention frees the space of a log this way. RocksDB reclaims the space only in a compaction,
which later writes trigger. For a partition that is no longer written, the store must request
one.
"""

from dataclasses import dataclass

from anel.data import row
from anel.data.mutation import KEY_TOKEN
from anel.limits import MIB, SMALL_WRITE_BYTES_MAX
from anel.storage.store import RowChanges

QUIET_NS = 5_000_000_000  # A partition is compacted once nothing was freed in it for this long,
_RANGES_MAX = 32  # or once it has this many ranges.
WORTH_BYTES = 8 * MIB  # Less is left to RocksDB.
_ROW_BYTES_MIN = 64  # A row that shrinks by less is not counted.


@dataclass(slots=True)
class _Range:
    first: bytes
    last: bytes
    freed_bytes: int = 0


class FreedRanges:
    """Tracks the key ranges in which writes have freed space, to have them compacted.

    A range lies within one token and ends once it has freed `range_bytes`, which bounds the
    cost of one compaction.

    Attributes:
        erased_bytes: What the deletions of large rows have freed, in any ranges.
    """

    def __init__(self, range_bytes: int) -> None:
        self._range_bytes = range_bytes
        self._ranges: dict[bytes, list[_Range]] = {}
        self._busy: dict[
            bytes, None
        ] = {}  # The tokens that have freed space since the last check.
        self._look_ns = self.erased_bytes = 0

    def note(self, rows: RowChanges) -> None:
        for key, (old, new) in rows.items():
            if (freed_bytes := len(old) - len(new)) < _ROW_BYTES_MIN:
                continue
            if freed_bytes > SMALL_WRITE_BYTES_MAX and row.is_deleted(new):
                self.erased_bytes += freed_bytes
            token = key[: KEY_TOKEN.stop]
            self._busy[token] = None
            ranges = self._ranges.setdefault(token, [])
            if not ranges or ranges[-1].freed_bytes >= self._range_bytes:
                ranges.append(_Range(key, key))
            latest = ranges[-1]
            latest.first, latest.last = min(latest.first, key), max(latest.last, key)
            latest.freed_bytes += freed_bytes

    def take(self, now_ns: int) -> list[tuple[bytes, bytes]]:
        """Return the first and last key of each range that should be compacted now."""
        if now_ns < self._look_ns:
            return []
        self._look_ns = now_ns + QUIET_NS
        busy, self._busy = self._busy, {}
        found = []
        for token, ranges in list(self._ranges.items()):
            if token not in busy or len(ranges) >= _RANGES_MAX:
                del self._ranges[token]
                if sum(each.freed_bytes for each in ranges) >= WORTH_BYTES:
                    found += [(each.first, each.last) for each in ranges]
        return found
