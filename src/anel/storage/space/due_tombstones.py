"""The partition and range tombstones that a purge is about to remove from one partition.

A repair may restore a row, together with its tombstone, in the part that the purge has already
passed. That tombstone then stays for the next purge. Other writes keep nothing.

Source: CORRECTNESS 8.
"""

from anel.data.covers import Covers, Tombstone
from anel.data.mutation import FIRST_ROW_KIND, ROW, STATIC, range_of_deletion
from anel.data.purging import purged
from anel.limits import PURGE_TOMBSTONES_MAX
from anel.storage.summary import after


class DueTombstones:
    """Collects tombstones, and follows the partition's changes until they have been removed.

    Attributes:
        has_kept: A change has kept a tombstone from being removed.
        kept_from: In a table with a grace: the issue time and suffix of the oldest range tombstone
            for which the partition has room. None unless the purge has had to count them.
    """

    def __init__(self, prefix: bytes, instant: int) -> None:
        self.prefix = prefix
        self._instant = instant
        self._values: dict[bytes, bytes] = {}
        self._covers: Covers | None = None
        self._span: tuple[bytes, bytes] | None = None
        self._passed = b""  # The rows up to this suffix have been purged of what they cover.
        self.has_kept = False
        self.kept_from: tuple[int, bytes] | None = None

    def __len__(self) -> int:
        return len(self._values)

    @property
    def is_full(self) -> bool:
        """Whether these tombstones must be removed before any more are added."""
        return len(self._values) >= PURGE_TOMBSTONES_MAX and self._passed < STATIC

    def add(self, suffix: bytes, value: bytes) -> None:
        """Add a tombstone. No row counts as passed after that."""
        self._values[suffix] = value
        self._covers, self._span, self._passed = None, None, b""

    def pass_row(self, suffix: bytes) -> None:
        """Note that the purge has written what it leaves of the records up to this one."""
        self._passed = suffix

    def over(self, suffix: bytes) -> int | None:
        """Return the greatest timestamp of the tombstones over a row, or None."""
        if self._covers is None:
            self._covers = Covers(self._values.items())
        return self._covers.over(suffix)

    def span(self) -> tuple[bytes, bytes]:
        """Return the suffixes from which and up to which the tombstones cover rows."""
        ranges = [range_of_deletion(suffix) for suffix in self._values if suffix[1:]]
        if len(ranges) < len(self._values):
            return STATIC, after(ROW)
        starts = (ROW + start for start, _ in ranges)
        ends = (ROW + end if end else after(ROW) for _, end in ranges)
        return min(starts, default=ROW), max(ends, default=ROW)

    def may_cover(self, start: bytes, end: bytes) -> bool:
        """Return whether the tombstones may cover a row between two store keys."""
        first, last = self._span = self._span or self.span()
        return start < self.prefix + last and self.prefix + first < end

    def in_order(self) -> list[bytes]:
        """Note that all rows were passed, and list the suffixes in the order of their removal.

        The oldest come first, so the newest tombstone over a row can be kept while any is left.
        """
        self._passed = after(ROW)
        return sorted(self._values, key=lambda suffix: self._values[suffix] + suffix)

    def take(self, suffixes: list[bytes]) -> list[Tombstone]:
        """Return those of some tombstones that may be removed now, and stop following them."""
        return [(each, self._values.pop(each)) for each in suffixes if each in self._values]

    def on_change(self, suffix: bytes, old: bytes, new: bytes) -> None:
        del old
        if suffix[0] < FIRST_ROW_KIND:
            self._keep(suffix)
        elif new and suffix <= self._passed and self._is_covered(suffix, new):
            assert self._covers is not None
            newest = self._covers.newest_over(suffix)
            assert newest is not None
            self._keep(newest[0])

    def _is_covered(self, suffix: bytes, value: bytes) -> bool:
        """Return whether a row has something that goes only with these tombstones."""
        covered, instant = self.over(suffix), self._instant
        return covered is not None and purged(value, instant, covered) != purged(value, instant)

    def _keep(self, suffix: bytes) -> None:
        if self._values.pop(suffix, None) is not None:
            self.has_kept = True
