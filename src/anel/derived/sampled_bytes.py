"""Estimates how many bytes a table's records have on this node, with a bounded amount of reading.

A table that fits into the budget is read whole. Of a larger one, rows are drawn from all over the
table by their rank, which the summary's counts translate into leaves. So a large partition is met
as often as it has rows, wherever it lies. A few huge rows among millions can still be missed, so
this serves only background checks. The sizes that users see are counted (`table_bytes`).

Source: Hansen and Hurwitz, "On the theory of sampling from finite populations" (1943).
"""

from bisect import bisect_right
from collections import Counter
from itertools import accumulate
from math import sqrt
from typing import NamedTuple

from anel.env import Env
from anel.flow import pause
from anel.limits import KIB, LEAVES
from anel.storage.store import Store
from anel.storage.summary import after, leaf_bounds

_DRAWN_ROWS = 64
_SLICE_ROWS, _SLICE_BYTES = 512, 256 * KIB  # Each is about a millisecond of work.
_PAUSE_MS = 1
_GOLDEN = (sqrt(5) - 1) / 2  # Its multiples cover [0, 1) evenly, however early they stop.
_DRAWS_MIN = 16  # Even if a few large rows use up the budget.


class Budget(NamedTuple):
    """How much may be read of a table: once in an attempt to read it whole, and once as a sample."""

    rows: int
    size_bytes: int


class _Range:
    """The progress of reading the records between two keys."""

    def __init__(self, start: bytes, end: bytes) -> None:
        self.start, self.end = start, end
        self.is_read = False
        self.rows = self.size_bytes = 0
        self.last_row_bytes = 0.0  # The mean of the latest page.

    def mean_row_bytes(self, rows: int) -> float:
        """Return the mean size of its `rows` rows, taking the unread ones to be like the latest."""
        unread = 0 if self.is_read else max(0, rows - self.rows)
        return (self.size_bytes + unread * self.last_row_bytes) / max(1, self.rows + unread)


class SampledBytes:
    """One estimate of a table without its part files. Deleted rows count until they are purged."""

    def __init__(self, env: Env, store: Store, table: bytes, budget: Budget) -> None:
        self._env = env
        self._store = store
        self._table = table
        self._budget = budget
        self._rows = self._bytes = 0  # Read in the present phase.
        self._slices = 0.0  # Of work since the last pause.

    async def measure(self) -> int:
        """Return the size; raise the store's errors."""
        whole = _Range(self._table, after(self._table))
        if self._table not in self._store.tables():
            return 0
        summary = self._store.summary(self._table)
        counts = summary.records_between(0, LEAVES) if summary.rows else []
        if summary.rows <= self._budget.rows:
            while not (whole.is_read or self._is_spent()):
                await self._read(whole, _SLICE_ROWS)
        if whole.is_read or not any(counts):
            return whole.size_bytes
        self._rows = self._bytes = 0
        return max(whole.size_bytes, round(await self._sample(counts)))

    async def _sample(self, counts: list[int]) -> float:
        ends = [*accumulate(counts)]
        usual_rows = sorted(counts)[LEAVES // 2]
        leaves: dict[int, _Range] = {}
        draws = Counter[int]()
        for draw in range(1, self._budget.rows // _DRAWN_ROWS + 1):
            if draw > _DRAWS_MIN and self._is_spent():
                break
            number = bisect_right(ends, draw * _GOLDEN % 1 * ends[-1])
            leaf = leaves.setdefault(number, _Range(*leaf_bounds(self._table, number)))
            draws[number] += 1
            # A leaf with many more rows than usual has a large partition, which may lie behind
            # the usual number of other rows.
            passed_rows = usual_rows if counts[number] > 2 * usual_rows else 0
            while leaf.rows < passed_rows and not (leaf.is_read or self._is_spent()):
                await self._read(leaf, _DRAWN_ROWS)
            if not leaf.is_read:
                await self._read(leaf, _DRAWN_ROWS)
        means = (leaves[n].mean_row_bytes(counts[n]) * times for n, times in draws.items())
        return ends[-1] * sum(means) / draws.total()

    def _is_spent(self) -> bool:
        return self._rows >= self._budget.rows or self._bytes >= self._budget.size_bytes

    async def _read(self, where: _Range, rows_max: int) -> None:
        if self._slices >= 1:
            self._slices = 0
            await pause(self._env, _PAUSE_MS)
        with self._store.triage.only_reading():
            records, more = self._store.outline(where.start, where.end, rows_max, _SLICE_BYTES)
        size_bytes = sum(len(key) + len(value) for key, value in records)
        where.is_read = not (more and records)
        if records:
            where.start = records[-1][0] + b"\0"
            where.rows += len(records)
            where.size_bytes += size_bytes
            where.last_row_bytes = size_bytes / len(records)
        self._rows += len(records)
        self._bytes += size_bytes
        # A seek costs as much as a short page.
        self._slices += max(len(records), _DRAWN_ROWS) / _SLICE_ROWS + size_bytes / _SLICE_BYTES
