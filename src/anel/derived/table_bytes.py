"""Counts the bytes of a table's records on this node, and reads again only what has changed.

A table is counted in blocks of token space. Each block's size is kept with the block's hash, which
anti-entropy maintains anyway (`anel.storage.summary`). So a write costs nothing more, and a later
count skips the blocks whose hashes are still the same.

Source: docs/design/console.md#sizes.
"""

from collections.abc import Iterator
from typing import NamedTuple

from anel.limits import KIB, LEAVES
from anel.storage.parts.stubs import file_of, is_stub
from anel.storage.store import Store
from anel.storage.summary import BLOCK_SHIFT, leaf_bounds

_BLOCK_LEAVES = 1 << BLOCK_SHIFT  # The summary has the hashes of such blocks ready.
_PAGE_ROWS, _PAGE_BYTES = 512, 256 * KIB  # Each is about a millisecond of work.
_SEEK_ROWS = 32  # A seek costs as much as reading so many rows.
_SLICE_ROWS = 1_024


class _Block(NamedTuple):
    digest: int
    size_bytes: int


class TableBytes:
    """Counts the keys, values and part files of one table. Deleted rows count until they are purged.

    Attributes:
        size_bytes: What the present count has found so far.
        is_complete: That count has reached the end of the table.
    """

    def __init__(self, store: Store, table: bytes) -> None:
        self._store = store
        self._table = table
        self._blocks: dict[int, _Block] = {}  # By first leaf; empty ones are left out.
        self.restart()

    def restart(self) -> None:
        """Begin a new count."""
        self.size_bytes, self.is_complete = 0, False
        self._began_at = self._digest(0, LEAVES - 1)
        self._steps = self._count()

    def has_changed(self) -> bool:
        """Return whether the table may have been written since the present count began."""
        return self._began_at is None or self._began_at != self._digest(0, LEAVES - 1)

    def _digest(self, first: int, last: int) -> int | None:
        """Return the hash of some leaves; None while the summary is rebuilt after a crash."""
        summary = self._store.summary(self._table)
        return summary.span(first, last) if summary.is_complete else None

    def go_on(self) -> None:
        """Count for about two milliseconds. After an error of the store, restart the count."""
        work = 0
        for rows in self._steps:
            work += rows
            if work >= _SLICE_ROWS:
                return

    def _count(self) -> Iterator[int]:
        """Add up the blocks, and yield the cost of each step in rows."""
        for first in range(0, LEAVES, _BLOCK_LEAVES):
            last = first + _BLOCK_LEAVES - 1
            digest = self._digest(first, last)
            known = self._blocks.pop(first, _Block(0, 0))
            if known.digest == digest:
                size_bytes = known.size_bytes
                self.size_bytes += size_bytes
            else:
                before = self.size_bytes
                yield from self._read(first, last)
                size_bytes = self.size_bytes - before
            if digest:
                self._blocks[first] = _Block(digest, size_bytes)
            yield 1
        self.is_complete = True

    def _read(self, first: int, last: int) -> Iterator[int]:
        start, end = leaf_bounds(self._table, first)[0], leaf_bounds(self._table, last)[1]
        while True:
            with self._store.triage.only_reading():
                records, more = self._store.outline(start, end, _PAGE_ROWS, _PAGE_BYTES)
            read_bytes = sum(len(key) + len(value) for key, value in records)
            self.size_bytes += read_bytes
            self.size_bytes += sum(file_of(it).size_bytes for _, it in records if is_stub(it))
            cost = _SEEK_ROWS + len(records) + read_bytes * _PAGE_ROWS // _PAGE_BYTES
            is_last = not (more and records)
            start = b"" if is_last else records[-1][0] + b"\0"
            del records  # A count may rest here for long.
            yield cost
            if is_last:
                return
