"""Serves the generated rows of a system table like stored ones: by store key, in pages.

A table is a list of chunks in the order of store keys, and a chunk's rows are generated when a
read reaches it. So reading one partition of a large table generates only that partition. A read
that has generated many rows yields to other work before it continues.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple

from anel.data.consistency import ConsistencyLevel
from anel.doors.cql.system.system_table import Record
from anel.doors.kit.backend import Page, PageQuery, Table
from anel.doors.kit.ring import spawn
from anel.errors import AnelError
from anel.flow import Scheduler, next_turn
from anel.limits import CQL_SYSTEM_ROWS_PER_SLICE


def _always() -> bool:
    return True


class Chunk(NamedTuple):
    """Consecutive rows that are generated together.

    Attributes:
        start: A lower bound of its store keys, which are all below the next chunk's start.
        records: Makes the rows, in order of store key.
        is_cheap: Returns whether `records` takes negligible time.
    """

    start: bytes
    records: Callable[[], Sequence[Record]]
    is_cheap: Callable[[], bool] = _always


class SystemSource:
    """Serves the reads of one system table.

    Args:
        chunks: Returns the table's current chunks in order, as a list that is never mutated.
    """

    def __init__(self, chunks: Callable[[], Sequence[Chunk]], scheduler: Scheduler) -> None:
        self._chunks = chunks
        self._scheduler = scheduler

    def read_row(
        self,
        table: Table,
        key: bytes,
        level: ConsistencyLevel,
        done: Callable[[bytes | AnelError], None],
    ) -> None:
        """Read the row under a store key, b"" when there is none."""

        async def read() -> bytes:
            page = await self._read(key, key + b"\0", 1, backward=False)
            return page.rows[0][1] if page.rows else b""

        spawn(read, done)

    def read_page(self, query: PageQuery, done: Callable[[Page | AnelError], None]) -> None:
        """Read rows with start <= store key < end, in key order or backward."""
        spawn(
            partial(
                self._read, query.start, query.end, query.records_max, backward=query.backward
            ),
            done,
        )

    async def _read(self, start: bytes, end: bytes, rows_max: int, *, backward: bool) -> Page:
        chunks = self._chunks()
        first = max(bisect_right(chunks, start, key=_start_of) - 1, 0)
        places = range(first, bisect_left(chunks, end, key=_start_of))
        rows: list[Record] = []
        made = 0
        for at in reversed(places) if backward else places:
            room = rows_max - len(rows)
            if not room:
                return Page(rows, chunks[at + 1 if backward else at].start)
            if not chunks[at].is_cheap():
                if made >= CQL_SYSTEM_ROWS_PER_SLICE:
                    await next_turn(self._scheduler)
                    made = 0
                made += len(chunks[at].records())
            records = chunks[at].records()
            low, high = (bisect_left(records, key, key=_key_of) for key in (start, end))
            if backward:
                rows += reversed(records[max(high - room, low) : high])
            else:
                rows += records[low : min(low + room, high)]
            if high - low > room:
                return Page(rows, records[high - room if backward else low + room][0])
        return Page(rows, None)


def _start_of(chunk: Chunk) -> bytes:
    return chunk.start


def _key_of(record: Record) -> bytes:
    return record[0]
