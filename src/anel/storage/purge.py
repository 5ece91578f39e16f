"""Purges tombstones that all replicas are known to have, leaf by leaf, in time slices.

Only leaves that received something purgeable since the last purge are read; after a start, all
are. A partition's tombstones sort before its rows, but are removed after them::

    P  tombstones   remembered, and removed last unless a covered row arrives (`DueTombstones`)
       rows         covered data (`anel.data.purging`) and elements of ended keys are removed

If there are too many to remember, those read so far get a pass of their own over their rows.

Overwriting a key that has elements writes nothing purgeable. In tables whose rows have
elements, the purge therefore also reads leaves whose number of records has changed, and leaves
with elements after any change.

Source: CORRECTNESS 1, 8 and 23.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Protocol, TypeAlias

from anel.data.element_lives import ElementLives
from anel.data.mutation import FIRST_ROW_KIND, decode_deletion, prefix_of_key
from anel.data.purging import is_purgeable, purged
from anel.data.row_expiry import RowExpiry, may_end
from anel.errors import AnelError
from anel.limits import LEAVES
from anel.storage.due_tombstones import DueTombstones
from anel.storage.parts.stubs import hollow
from anel.storage.store import Page
from anel.storage.summary import TableSummary, leaf_bounds
from anel.storage.tombstones import TombstoneCache

_RECORDS = 100  # Per step, as in the upkeep: about 0.1 ms, or 1 ms if all are removed.
_BYTES = 256 * 1024
_MARKED = 256  # Leaves in one step: about 0.1 ms.
_WORTH_IT = 8  # A table is compacted once an eighth of its records has been removed.

_Change: TypeAlias = tuple[bytes, bytes, bytes]


class _Purged(Protocol):
    @property
    def now_ns(self) -> Callable[[], int]: ...

    @property
    def tombstones(self) -> TombstoneCache: ...

    def summary(self, table: bytes) -> TableSummary: ...
    def outline(self, start: bytes, end: bytes, records_max: int, bytes_max: int) -> Page: ...
    def replace(self, changes: Sequence[_Change]) -> None: ...
    def reclaim(self, table: bytes) -> None: ...


class Purge:
    """Runs one purge on this node's store, in slices; implements `anel.storage.store.Purge`.

    Attributes:
        removed: The number of records that were removed entirely.
        removed_bytes: The size of the removed keys and values.
    """

    def __init__(
        self, store: _Purged, tables: Mapping[bytes, RowExpiry | None], instant: int
    ) -> None:
        self._store = store
        self._tables = list(tables.items())
        self._instant = instant
        self._summary: TableSummary | None = None
        self._expiry: RowExpiry | None = None  # Of the current table.
        self._leaf = -1  # The current leaf, or -1 between leaves.
        self._next_leaf = 0
        self._unmarked = range(0)  # Leaves that `_mark_changed` has yet to examine.
        self._steps: Iterator[bool] = iter(())  # Those that are left of the current leaf.
        self._prefix = b""
        self._due: DueTombstones | None = None  # Of the current partition.
        self._passed: list[DueTombstones] = []  # Of earlier partitions, to be removed next.
        self._is_purgeable = False
        self._has_elements = False
        self._lives: ElementLives | None = None
        self.removed = 0
        self.removed_bytes = 0

    def go_on(self, until_ns: int) -> bool:
        """Work until this monotonic time; return whether work remains."""
        while self._leaf >= 0 or self._begin_leaf():
            if self._leaf >= 0:
                self._step()
            if self._store.now_ns() >= until_ns:
                return True
        return False

    def _begin_leaf(self) -> bool:
        """Advance towards the next leaf to purge; return False if there is none."""
        while self._tables:
            table, self._expiry = self._tables[-1]
            summary = self._store.summary(table)
            if summary is not self._summary:  # Another table, or it was truncated.
                self._summary = summary
                self._next_leaf = 0
                has_lives = self._expiry is not None and self._expiry.life_of is not None
                self._unmarked = range(LEAVES if has_lives else 0)
            if self._unmarked:
                _mark_changed(summary, self._unmarked[:_MARKED])
                self._unmarked = self._unmarked[_MARKED:]
                return True
            leaf = summary.purgeable.find(1, self._next_leaf)
            if leaf >= 0:
                summary.purgeable[leaf] = 0  # Any purgeable write from now on sets it again.
                self._leaf, self._next_leaf = leaf, leaf + 1
                self._steps = self._purge_leaf(summary, leaf)
                return True
            if summary.removed * _WORTH_IT > summary.rows:
                summary.removed = 0
                self._store.reclaim(summary.table)
            self._tables.pop()
            self._summary = None
        return False

    def _step(self) -> None:
        summary = self._summary
        assert summary is not None
        try:
            is_truncated = self._store.summary(summary.table) is not summary
            if is_truncated or not next(self._steps, False):
                self._end_leaf()
        except AnelError:  # The leaf begins again.
            summary.purgeable[self._leaf] = 1
            self._next_leaf = self._leaf
            self._end_leaf()
            raise

    def _end_leaf(self) -> None:
        self._begin_partition(b"")
        for due in self._passed:
            self._store.tombstones.end_purge(due.prefix)
        self._leaf, self._passed = -1, []

    def _purge_leaf(self, summary: TableSummary, leaf: int) -> Iterator[bool]:
        """Purge one leaf, and yield True between its steps."""
        begun_records, begun_xor = summary.records[leaf], summary.leaf(leaf)
        self._is_purgeable = self._has_elements = False
        for records, more in self._pages(*leaf_bounds(summary.table, leaf)):
            changes: list[_Change] = []
            for key, value in records:
                self._look(key, value, changes)
            if not more:
                self._begin_partition(b"")
            self._replace(changes)
            due = self._due
            if due is not None:
                due.pass_row(records[-1][0][len(due.prefix) :])
            yield from self._remove_passed()
            if due is not None and due.is_full:
                yield from self._purge_covered(due)
                yield from self._remove(due, due.in_order())
            if more:
                yield True
        if self._is_purgeable:
            summary.purgeable[leaf] = 1
        if not summary.records[leaf]:
            summary.looked.pop(leaf, None)
        elif self._lives is not None:
            summary.looked[leaf] = begun_records, begun_xor if self._has_elements else None

    def _pages(self, start: bytes, end: bytes) -> Iterator[Page]:
        """Yield the pages of a key range, each of which is read when it is asked for."""
        while True:
            page = self._store.outline(start, end, _RECORDS, _BYTES)
            yield page
            if not page.more:
                return
            start = page.records[-1][0] + b"\0"

    def _begin_partition(self, prefix: bytes) -> None:
        """End the current partition, all of whose records have been seen, and begin another."""
        if self._lives is not None:
            self._has_elements = self._has_elements or self._lives.has_elements
            self._is_purgeable = self._is_purgeable or self._lives.has_unreplicated
        if self._due is not None:
            self._passed.append(self._due)
        self._prefix, self._due = prefix, None
        life_of = self._expiry.life_of if self._expiry is not None else None
        self._lives = ElementLives(self._instant, life_of) if life_of is not None else None

    def _look(self, key: bytes, stored: bytes, changes: list[_Change]) -> None:
        value = hollow(stored)
        if not self._prefix or not key.startswith(self._prefix):
            self._begin_partition(prefix_of_key(key))
        suffix = key[len(self._prefix) :]
        if suffix[0] < FIRST_ROW_KIND:
            self._look_at_tombstone(suffix, value)
            return
        left = purged(value, self._instant, self._due.over(suffix) if self._due else None)
        if left and self._expiry is not None and self._expiry.has_ended(left, self._instant):
            left = b""
        if self._lives is not None and self._lives.is_left_over(suffix, value, left):
            left = b""
        if left != value:
            changes.append((key, stored, left))
        if left and (is_purgeable(left) or (self._expiry is not None and may_end(left))):
            self._is_purgeable = True

    def _look_at_tombstone(self, suffix: bytes, value: bytes) -> None:
        if decode_deletion(value).issued > self._instant:
            self._is_purgeable = True
            return
        if self._due is None:
            self._due = DueTombstones(self._prefix, self._instant)
            self._store.tombstones.begin_purge(self._prefix, self._due)
        self._due.add(suffix, value)

    def _purge_covered(self, due: DueTombstones) -> Iterator[bool]:
        """Remove only what these tombstones cover, ahead of the pass over all rows."""
        prefix, size = due.prefix, len(due.prefix)
        start, end = due.span()
        if start >= end:
            return
        yield True
        for records, more in self._pages(prefix + start, prefix + end):
            changes: list[_Change] = []
            for key, stored in records:
                covered, value = due.over(key[size:]), hollow(stored)
                left = value if covered is None else purged(value, self._instant, covered)
                if left != value:
                    changes.append((key, stored, left))
            self._replace(changes)
            if more:
                due.pass_row(records[-1][0][size:])
                yield True

    def _remove_passed(self) -> Iterator[bool]:
        """Remove the tombstones of the partitions whose rows have all been purged."""
        for due, suffixes in [(due, due.in_order()) for due in self._passed]:
            yield from self._remove(due, suffixes)
            self._store.tombstones.end_purge(due.prefix)
        self._passed = []

    def _remove(self, due: DueTombstones, suffixes: list[bytes]) -> Iterator[bool]:
        for at in range(0, len(suffixes), _RECORDS):
            yield True
            if self._store.tombstones.is_purging(due.prefix):  # Or it has gone to another node.
                taken = due.take(suffixes[at : at + _RECORDS])
                self._replace([(due.prefix + suffix, value, b"") for suffix, value in taken])
        self._is_purgeable = self._is_purgeable or due.has_kept

    def _replace(self, changes: list[_Change]) -> None:
        if not changes:
            return
        self._store.replace(changes)
        removed = sum(not left for _, _, left in changes)
        self.removed += removed
        if self._summary is not None:
            self._summary.removed += removed
        for key, value, left in changes:
            self.removed_bytes += len(value) - len(left) + (0 if left else len(key))


def _mark_changed(summary: TableSummary, leaves: range) -> None:
    """Mark as purgeable the leaves in which a deleted key may have left elements behind."""
    for leaf in leaves:
        records = summary.records[leaf]
        if records:
            known, xor = summary.looked.get(leaf, (0, None))
            if records != known or (xor is not None and summary.leaf(leaf) != xor):
                summary.purgeable[leaf] = 1
