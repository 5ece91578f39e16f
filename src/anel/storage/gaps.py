"""Remembers long runs of deleted rows, so that scans can seek past them.

A deleted row stays until the purge, and every scan over it would have to read it again. A *gap* is
a range of keys in which this store holds nothing but deleted rows. Scans report the pages that they
read, and the store reports every record that it writes, whoever the writer is. Two things thus hold
at all times:

- A gap has no live row and no range tombstone: writing one splits it.
- No row in a gap is newer than the gap's stamp, which a reader uses in place of theirs.

Gaps exist only in memory, and forgetting one costs only the time to read its rows again.

Source: CORRECTNESS 11; decision 0129.
"""

from bisect import bisect_left, bisect_right
from collections import OrderedDict
from collections.abc import Sequence
from itertools import groupby
from operator import itemgetter
from typing import NamedTuple

from anel.data.mutation import (
    FIRST_ROW_KIND,
    Deletion,
    encode_deletion,
    prefix_of_key,
    suffix_in,
)
from anel.data.row import STAMP, is_deleted, stamp_of
from anel.limits import MIB

GAP_ROWS_MIN = 16  # Reading fewer rows takes less time than a seek.
GAPS_BYTES_MAX = 4 * MIB  # Some 10,000 gaps; beyond that the least recently used one goes.
_GAP_BYTES = 300  # What Python keeps for a gap besides its two keys.
_DELETION_SIZE = len(encode_deletion(Deletion(0, 0)))

_Record = tuple[bytes, bytes]


class Gap(NamedTuple):
    """The keys from `start` up to `end`, under which the store has only deleted rows.

    Attributes:
        newest: No timestamp in those rows is greater.
        is_shared: `newest` may stem from any of several partitions.
    """

    start: bytes
    end: bytes
    newest: int
    is_shared: bool


class Run(NamedTuple):
    """Consecutive records of a page, in its order, of which all or none are deleted rows.

    Attributes:
        newest: For deleted rows, a timestamp that none of theirs exceeds; otherwise None.
        gap: The gap in which they lie, if any.
    """

    records: list[_Record]
    newest: int | None = None
    gap: Gap | None = None

    def far_end(self, *, backward: bool) -> bytes | None:
        """Return where a scan may resume after these rows, if their gap goes on beyond them."""
        gap, last = self.gap, self.records[-1][0]
        if gap is None:
            return None
        if backward:
            return gap.start if gap.start < last else None
        return gap.end if gap.end > last + b"\0" else None


def is_deleted_row(record: _Record) -> bool:
    """Return whether a stored record is a deleted row. A range tombstone can look like one."""
    return is_deleted(record[1]) and (
        len(record[1]) != _DELETION_SIZE or suffix_in(record[0])[0] >= FIRST_ROW_KIND
    )


class Gaps:
    """The gaps of one store.

    Attributes:
        bounds: The start and the end of each gap, in order. A key is thus in a gap if an odd
            number of bounds are at or below it.
        size_bytes: An estimate of the memory in use, at most `GAPS_BYTES_MAX`.
    """

    def __init__(self) -> None:
        self.bounds: list[bytes] = []
        self.size_bytes = 0
        self._by_start: OrderedDict[bytes, Gap] = (
            OrderedDict()
        )  # The least recently used first.

    def learn(
        self,
        page: tuple[list[_Record], bool],
        start: bytes,
        end: bytes,
        *,
        backward: bool,
        is_one_partition: bool = False,
    ) -> list[Run]:
        """Divide a page into runs, and remember the long runs of deleted rows.

        Nothing may have been written since the page was read.

        Args:
            page: The store's `Page` for the range from `start` up to `end`.
            is_one_partition: The caller must not get the stamps of other partitions.
        """
        records, has_more = page
        if backward:
            start, records = records[-1][0] if has_more else start, records[::-1]
        elif has_more:
            end = records[-1][0] + b"\0"
        runs, count = [], 0
        for are_deleted, group in groupby(records, is_deleted_row):
            some = list(group)
            count += len(some)
            if are_deleted:
                next_key = records[count][0] if count < len(records) else end
                runs.append(self._learn_run(some, start, next_key, is_one_partition))
            else:
                runs.append(Run(some))
                start = some[-1][0] + b"\0"
            if backward:
                some.reverse()
        return runs[::-1] if backward else runs

    def _learn_run(
        self, rows: list[_Record], start: bytes, end: bytes, is_one_partition: bool
    ) -> Run:
        """Join deleted rows, which are all there is from `start` to `end`, with the gaps there."""
        first, last = rows[0][0], rows[-1][0] + b"\0"
        known = self._touching(start, end)
        if is_one_partition and any(gap.is_shared for gap in known):
            self.forget(start, end)
            known = []
        if len(known) == 1 and known[0].start <= first and last <= known[0].end:
            self._by_start.move_to_end(known[0].start)
            return Run(rows, known[0].newest, known[0])
        newest = stamp_of(max(map(itemgetter(1), rows), key=itemgetter(STAMP)))
        if not known and len(rows) < GAP_ROWS_MIN:
            return Run(rows, newest)
        is_shared = False
        for each in known:
            self._remove(each)
            first, last = min(first, each.start), max(last, each.end)
            newest, is_shared = max(newest, each.newest), is_shared or each.is_shared
        gap = Gap(first, last, newest, is_shared or not last.startswith(prefix_of_key(first)))
        self._add(gap)
        return Run(rows, newest, gap)

    def note_write(self, key: bytes, value: bytes) -> None:
        """Keep the gaps true after a record was written; b"" stands for its removal."""
        if (at := bisect_right(self.bounds, key)) & 1 and value:
            gap = self._by_start[self.bounds[at - 1]]
            if not is_deleted_row((key, value)):
                self._split(gap, key)
            elif (stamp := stamp_of(value)) > gap.newest:
                self._by_start[gap.start] = gap._replace(newest=stamp)

    def note_unknown_write(self, key: bytes) -> None:
        """Keep the gaps true after a change whose merged row is not known, and so may be live."""
        if (at := bisect_right(self.bounds, key)) & 1:
            self._split(self._by_start[self.bounds[at - 1]], key)

    def forget(self, start: bytes, end: bytes) -> None:
        """Forget the gaps that touch a range of keys."""
        for gap in self._touching(start, end):
            self._remove(gap)

    def _split(self, gap: Gap, key: bytes) -> None:
        self._remove(gap)
        for part in (gap._replace(end=key), gap._replace(start=key + b"\0")):
            if part.start < part.end:
                self._add(part)

    def _touching(self, start: bytes, end: bytes) -> Sequence[Gap]:
        """Return the gaps that overlap a range or are adjacent to it."""
        bounds = self.bounds
        first, last = bisect_left(bounds, start) & ~1, bisect_right(bounds, end)
        return [self._by_start[bound] for bound in bounds[first:last:2]]

    def _add(self, gap: Gap) -> None:
        at = bisect_right(self.bounds, gap.start)
        self.bounds[at:at] = gap.start, gap.end
        self._by_start[gap.start] = gap
        self.size_bytes += _size_bytes(gap)
        while self.size_bytes > GAPS_BYTES_MAX:
            self._remove(next(iter(self._by_start.values())))

    def _remove(self, gap: Gap) -> None:
        at = bisect_right(self.bounds, gap.start) - 1
        del self.bounds[at : at + 2]
        del self._by_start[gap.start]
        self.size_bytes -= _size_bytes(gap)


def _size_bytes(gap: Gap) -> int:
    return _GAP_BYTES + len(gap.start) + len(gap.end)
