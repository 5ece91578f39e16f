"""Generated rows, read as the ring's are: by store key, a page at a time, both ways.

A table is a list of chunks in order of store key; a chunk's rows are made when a read comes to
it. So one partition of a great table costs one partition, and a scan makes no more rows than
its page holds. Making rows takes its time: a read that has made many lets the loop have a turn
before it goes on.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Sequence
from typing import NamedTuple

from anel.coordinator.fault import guarded
from anel.data.consistency import ConsistencyLevel
from anel.derived.index_search import Lookup
from anel.doors.cql.system.system_table import Record
from anel.doors.kit.backend import Page, Table
from anel.env import Callback
from anel.errors import AnelError
from anel.limits import CQL_SYSTEM_ROWS_PER_SLICE


def _always() -> bool:
    return True


class Chunk(NamedTuple):
    """A run of rows.

    Attributes:
        start: No store key in it is smaller; all are smaller than the next chunk's.
        records: Makes the rows, in order of store key.
        is_cheap: Tells whether that takes no time to speak of.
    """

    start: bytes
    records: Callable[[], Sequence[Record]]
    is_cheap: Callable[[], bool] = _always


class SystemSource:
    """Serves the reads of one system table.

    Args:
        chunks: Gives the table's chunks as they are now, in order; the list does not change.
        post: Has something run in the loop's next turn.
    """

    def __init__(
        self, chunks: Callable[[], Sequence[Chunk]], post: Callable[[Callback], None]
    ) -> None:
        self._chunks = chunks
        self._post = post

    def read_row(
        self,
        table: Table,
        key: bytes,
        level: ConsistencyLevel,
        done: Callable[[bytes | AnelError], None],
    ) -> None:
        """Read the row under a store key, b"" when there is none."""

        def taken(page: Page | AnelError) -> None:
            assert not isinstance(page, AnelError)
            done(page.rows[0][1] if page.rows else b"")

        self.read_page(table, key, key + b"\0", level, taken, records_max=1)

    def read_page(
        self,
        table: Table,
        start: bytes,
        end: bytes,
        level: ConsistencyLevel,
        done: Callable[[Page | AnelError], None],
        *,
        records_max: int,
        backward: bool = False,
        lookup: Lookup | None = None,
    ) -> None:
        """Read rows with start <= store key < end, in key order or backward."""
        del lookup  # They have no indexes.
        walk = _BackwardWalk if backward else _Walk
        walk(self._chunks(), (start, end), records_max, done=done, post=self._post).run()


class _Walk:
    """One page being read, from its first key on."""

    __slots__ = ("_done", "_post", "at", "chunks", "end", "room", "rows", "start")

    def __init__(
        self,
        chunks: Sequence[Chunk],
        bounds: tuple[bytes, bytes],
        records_max: int,
        *,
        done: Callable[[Page | AnelError], None],
        post: Callable[[Callback], None],
    ) -> None:
        self.chunks = chunks
        self.start, self.end = bounds
        self.room = records_max
        self.rows: list[Record] = []
        self._done = done
        self._post = post
        self.at = self.first()

    def run(self) -> None:
        """Go on, for a slice."""
        made = 0
        while self.has_more():
            chunk = self.chunks[self.at]
            if not self.room:
                self._done(Page(self.rows, self.resume_at(chunk)))
                return
            if not chunk.is_cheap():
                if made >= CQL_SYSTEM_ROWS_PER_SLICE:
                    self._post(guarded(self.run, self._done))
                    return
                made += len(chunk.records())
            resume = self.take(chunk.records())
            if resume is not None:
                self._done(Page(self.rows, resume))
                return
        self._done(Page(self.rows, None))

    def first(self) -> int:
        """Find the chunk to begin with."""
        return max(bisect_right(self.chunks, self.start, key=_start_of) - 1, 0)

    def has_more(self) -> bool:
        """Return whether the chunk at hand has to do with the page."""
        return self.at < len(self.chunks) and self.chunks[self.at].start < self.end

    def resume_at(self, chunk: Chunk) -> bytes:
        """Return where the next page begins that begins with a chunk."""
        return chunk.start

    def take(self, records: Sequence[Record]) -> bytes | None:
        """Take a chunk's rows; give where the next page begins if not all of them fit."""
        first = bisect_left(records, self.start, key=_key_of)
        last = bisect_left(records, self.end, key=_key_of)
        after = min(first + self.room, last)
        self.rows += records[first:after]
        self.room -= after - first
        self.at += 1
        return records[after][0] if after < last else None


class _BackwardWalk(_Walk):
    """One page being read, from its last key back; `resume` is the next one's end."""

    __slots__ = ()

    def first(self) -> int:
        return bisect_left(self.chunks, self.end, key=_start_of) - 1

    def has_more(self) -> bool:
        # The chunk before the one in which the page begins has smaller keys only.
        at = self.at
        return at >= 0 and (
            at + 1 >= len(self.chunks) or self.chunks[at + 1].start > self.start
        )

    def resume_at(self, chunk: Chunk) -> bytes:
        del chunk
        return self.chunks[self.at + 1].start

    def take(self, records: Sequence[Record]) -> bytes | None:
        first = bisect_left(records, self.start, key=_key_of)
        last = bisect_left(records, self.end, key=_key_of)
        before = max(last - self.room, first)
        self.rows += reversed(records[before:last])
        self.room -= last - before
        self.at -= 1
        return records[before][0] if before > first else None


def _start_of(chunk: Chunk) -> bytes:
    return chunk.start


def _key_of(record: Record) -> bytes:
    return record[0]
