"""Remembers where, and from which instant on, a purge may find something to remove in a table.

A write that may leave garbage marks its leaf. The purge that reads the leaf replaces the mark by the
instant at which the first of the remaining records is due, such as the earliest expiry.

A partition lies in one leaf, however large it is. A purge therefore cuts a large leaf into *sections*
as it reads, and from then on each section has its own mark and instant. After a crash all leaves
are marked; a clean stop saves the marks (`purge_files`).

A partition or range tombstone that a table keeps is due when its grace ends. Until then its leaf is
marked also by a write that is old enough for that tombstone to cover it.

Source: CORRECTNESS 8; docs/design/repair.md#what-a-purge-reads and
docs/design/repair.md#the-grace-of-plain-tables.
"""

from bisect import bisect_right
from dataclasses import dataclass
from itertools import compress
from operator import attrgetter
from typing import NamedTuple

from anel.data import row
from anel.data.mutation import FIRST_ROW_KIND, prefix_of_key
from anel.data.purging import NEVER_DUE
from anel.data.row_expiry import may_end
from anel.limits import LEAVES
from anel.storage.record_forms import kind_of

MARKED = -NEVER_DUE  # As an instant: due at any purge.
_START = attrgetter("start")


@dataclass(slots=True)
class Section:
    """The records of a leaf from `start` up to the next section.

    A section starts after a row, so all tombstones of a partition lie in the same one.

    Attributes:
        due: No purge before this instant removes any of these records, unless an earlier section
            has their tombstone or their head row.
        head: If the first records are elements: the key of their head row, and the version that the
            head had when they were read.
    """

    start: bytes
    due: int = MARKED
    head: tuple[bytes, bytes] | None = None


class SavedMarks(NamedTuple):
    """The attributes of `PurgeMarks`."""

    whole: bytearray
    plain: bytes
    due: dict[int, int]
    sections: dict[int, list[Section]]
    sizes: dict[int, tuple[int, int]]
    grace_us: int = 0  # A stored file may lack these two.
    kept_to: dict[int, int] | None = None


class PurgeMarks:
    """The marks of one table.

    Attributes:
        whole: 1 for each leaf that the next purge must read from end to end.
        plain: The table's `RowExpiry.plain`. Overwriting any other row may leave elements behind.
        kept_to: By leaf, the greatest timestamp of the partition and range tombstones that a
            purge has kept for their grace.
    """

    def __init__(self) -> None:
        self.whole = bytearray(LEAVES)
        self.plain = b""
        self.kept_to: dict[int, int] = {}
        self._grace_us = 0  # For which the instants were computed.
        self._due: dict[int, int] = {}
        self._sections: dict[int, list[Section]] = {}
        # By leaf: how many records and sections it had after it was last read whole.
        self._sizes: dict[int, tuple[int, int]] = {}
        self._unfinished: dict[int, None] = {}  # Between `begin` and `end`.

    def saved(self) -> SavedMarks:
        whole = self.whole.copy()
        for leaf in self._unfinished:
            whole[leaf] = 1
        return SavedMarks(
            whole,
            self.plain,
            self._due,
            self._sections,
            self._sizes,
            self._grace_us,
            self.kept_to,
        )

    def restore(self, saved: SavedMarks) -> None:
        self.whole, self.plain, self._due, self._sections, self._sizes = saved[:5]
        self._grace_us, self.kept_to = saved.grace_us, saved.kept_to or {}

    def note(self, leaf: int, key: bytes, old: bytes, new: bytes) -> None:
        """Mark the place of a write if it may leave garbage; b"" stands for no record."""
        if new and (
            new[1] != row.SIMPLE
            or kind_of(key) < FIRST_ROW_KIND
            or may_end(new)
            or not (old or new).startswith(self.plain, row.SHAPE_AT)
            or (leaf in self.kept_to and row.stamp_of(new) <= self.kept_to[leaf])
        ):
            self.mark(leaf, key)

    def mark(self, leaf: int, key: bytes) -> None:
        """Make the next purge read a record, and the kept tombstones that may cover it."""
        if sections := self._sections.get(leaf):
            self._due[leaf] = sections[bisect_right(sections, key, key=_START) - 1].due = MARKED
            if leaf in self.kept_to:
                sections[
                    bisect_right(sections, prefix_of_key(key), key=_START) - 1
                ].due = MARKED
        else:
            self.whole[leaf] = 1

    def expect_elements(self, plain: bytes, records: list[int]) -> None:
        """Set `plain`, and mark the leaves that have records, given their counts."""
        self.plain = plain
        for leaf in compress(range(LEAVES), records):
            self.whole[leaf] = 1

    def expect_grace(self, grace_us: int) -> None:
        """Note the table's grace. If it was altered, mark the leaves whose instants it moves."""
        if grace_us != self._grace_us:
            self._grace_us = grace_us
            for leaf in self._due:
                self.whole[leaf] = 1

    def note_kept(self, leaf: int, timestamp: int) -> None:
        """Note that a purge keeps a partition or range tombstone."""
        self.kept_to[leaf] = max(timestamp, self.kept_to.get(leaf, timestamp))

    def leaves(self, instant: int = NEVER_DUE) -> list[int]:
        """List the leaves in which a purge up to an instant may find something."""
        whole = self.whole
        due = [
            leaf for leaf, since in self._due.items() if since <= instant and not whole[leaf]
        ]
        return sorted([*due, *compress(range(LEAVES), whole)] if 1 in whole else due)

    def begin(self, leaf: int, start: bytes, records: int) -> list[Section]:
        """Return the sections of a leaf that a purge is about to read, and may cut further.

        A leaf is cut anew once it has doubled or halved, which costs a few reads for each write.
        """
        sections = self._sections.get(leaf, [])
        cut_records, cut_sections = self._sizes.get(leaf, (0, 0))
        fits = cut_records / 2 <= records <= 2 * cut_records
        if self.whole[leaf] or not (fits and 0 < len(sections) <= 2 * cut_sections):
            sections = self._sections[leaf] = [Section(start)]
            self.kept_to.pop(leaf, None)
            self._sizes.pop(leaf, None)
        self.whole[leaf], self._unfinished[leaf] = 0, None
        return sections

    def end(self, leaf: int, records: int) -> None:
        """Note that a purge has finished a leaf, which has so many records left."""
        del self._unfinished[leaf]
        sections = self._sections[leaf]
        self._due[leaf] = min(section.due for section in sections)
        if self._due[leaf] == NEVER_DUE:
            del self._due[leaf]
            self.kept_to.pop(leaf, None)
        if records and len(sections) > 1:
            self._sizes.setdefault(leaf, (records, len(sections)))
        else:
            del self._sections[leaf]
            self._sizes.pop(leaf, None)
