"""Finds the key ranges that are worth a compaction of their own.

Retention overwrites the large values of a log with small ones. A purge leaves one of RocksDB's
deletion markers for each record, and every scan steps over them. RocksDB drops both only in a
compaction, which later writes trigger. For a partition that is seldom written, the store must
request one.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from heapq import nlargest

from anel.data.mutation import KEY_TOKEN, TABLE_SIZE
from anel.limits import MIB, SMALL_WRITE_BYTES_MAX
from anel.storage.gaps import is_deleted_row
from anel.storage.store import RowChanges

QUIET_NS = 5_000_000_000  # A partition is compacted once nothing was freed in it for this long,
_RANGES_MAX = 32  # or once it has this many ranges.
WORTH_BYTES = 8 * MIB  # Less is left to RocksDB.
_ROW_BYTES_MIN = 64  # A row that shrinks by less is not counted.
WORTH_MARKERS = 1_000  # A scan steps over fewer in less than a millisecond.
SMALL_BYTES = MIB  # Less is not worth a table's compaction, which also rewrites all of level 0,
_SMALL_REMOVALS_MAX = 16  # unless there have been so many removals: each slows scans a little.
_PURGED_KEPT = 256  # The partitions with the most markers; at most twice as many are tracked.
_REST = 20  # After a purged range, the pause is so many times as long as its compaction was.


@dataclass(slots=True)
class _Range:
    first: bytes
    last: bytes
    freed_bytes: int = 0
    markers: int = 0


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
        # The tokens that have freed space since the last check.
        self._busy: dict[bytes, None] = {}
        self._look_ns = self.erased_bytes = 0
        self._removals: list[tuple[bytes, int, int]] = []
        self._erased = Counter[bytes]()  # As `erased_bytes`, by table since its last removal.

    def tables_due(
        self, table: bytes, records: int, size_bytes: int, store_bytes: int
    ) -> list[bytes]:
        """Note a removal from a table, and return the tables that are now worth a compaction."""
        self._removals.append((table, records, size_bytes + self._erased.pop(table, 0)))
        tables, counts, sizes = zip(*self._removals, strict=True)
        is_small = sum(counts) < WORTH_MARKERS and sum(sizes) < SMALL_BYTES
        if is_small and len(tables) < _SMALL_REMOVALS_MAX and store_bytes > WORTH_BYTES:
            return []
        self._removals = []
        return list(dict.fromkeys(tables))

    def note(self, rows: RowChanges) -> None:
        for key, (old, new) in rows.items():
            if (freed_bytes := len(old) - len(new)) < _ROW_BYTES_MIN:
                continue
            if freed_bytes > SMALL_WRITE_BYTES_MAX and is_deleted_row((key, new)):
                self.erased_bytes += freed_bytes
                self._erased[key[:TABLE_SIZE]] += freed_bytes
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


class PurgedRanges:
    """Tracks the partitions in which purges have left the most deletion markers.

    A compaction rewrites whole files, however few markers they hold. The ranges therefore take
    turns, the worst first, in a twentieth of the time. Markers that are spread thinly are left to
    the compaction of the whole table (`anel.storage.purge`).
    """

    def __init__(self) -> None:
        self._ranges: dict[bytes, _Range] = {}
        self._busy = b""  # The token in which the purge may still be at work.
        self._due_ns = 0

    def note(self, keys: Iterable[bytes]) -> None:
        """Count the keys that one step of a purge has removed."""
        if len(self._ranges) > 2 * _PURGED_KEPT:
            kept = nlargest(_PURGED_KEPT, self._ranges, key=self._markers)
            self._ranges = {token: self._ranges[token] for token in kept}
        for key in keys:
            self._busy = token = key[: KEY_TOKEN.stop]
            if (found := self._ranges.get(token)) is None:
                found = self._ranges[token] = _Range(key, key)
            found.first, found.last = min(found.first, key), max(found.last, key)
            found.markers += 1

    def take(self, now_ns: int) -> tuple[bytes, bytes] | None:
        """Return the first and last key of the range that should be compacted now, if any."""
        busy, self._busy = self._busy, b""
        quiet = (token for token in self._ranges if token != busy)
        token = max(quiet, key=self._markers, default=None)
        if token is None or self._markers(token) < WORTH_MARKERS or now_ns < self._due_ns:
            return None
        found = self._ranges.pop(token)
        return found.first, found.last

    def rest(self, began_ns: int, ended_ns: int) -> None:
        """Delay the next range by the duration of a compaction. Any thread may call this."""
        self._due_ns = ended_ns + _REST * (ended_ns - began_ns)

    def _markers(self, token: bytes) -> int:
        return self._ranges[token].markers
