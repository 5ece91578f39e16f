"""Shows a row for each field of a packed Redis hash (`anel.data.packed_hashes`).

A read that begins among a key's elements needs the key's head too. It reads the head first, so a
hash that outgrows its head in between is found in both forms, and never in neither.
"""

import heapq
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import groupby, islice
from operator import itemgetter

from anel.coordinator.fault import guarded
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import PREFIX_HEAD_SIZE, ROW, prefix_of_key
from anel.data.packed_hashes import unpacked_rows
from anel.doors.cql.backend import RowSource
from anel.doors.kit.backend import Page, PageQuery, Table
from anel.errors import AnelError
from anel.storage.store import Record

_END = b"\0\0"  # Of a clustering value, within which zeros are escaped.
_key = itemgetter(0)


class HashRows:
    """A `RowSource` for `redis.data` that adds the rows of packed fields to the stored rows."""

    def __init__(self, source: RowSource) -> None:
        self._source = source

    def read_row(
        self,
        table: Table,
        key: bytes,
        level: ConsistencyLevel,
        done: Callable[[bytes | AnelError], None],
    ) -> None:
        def on_head(head: Record) -> None:
            if raw := dict(unpacked_rows(*head)).get(key):
                done(raw)
            else:
                self._source.read_row(table, key, level, done)

        self._read_head(table, key, level, on_head, done)

    def read_page(self, query: PageQuery, done: Callable[[Page | AnelError], None]) -> None:
        table, start, end, level, records_max, backward, *_ = query

        def read(low: bytes, head: Record) -> None:
            take = guarded(partial(on_page, low, head), done)
            self._source.read_page(query._replace(start=low), take)

        def on_page(low: bytes, head: Record, page: Page | AnelError) -> None:
            if isinstance(page, AnelError):
                done(page)
                return
            high, resume = page.resume or end, page.resume
            if backward:
                low, high = page.resume or low, end
                resume = low if low > start else None
                if _head_before(low) not in (b"", head[0]):  # It has ended within another key.
                    self._read_head(table, low, level, partial(read, low), done)
                    return
            merged = _with_fields(head, page.rows, backward=backward)
            rows = list(islice((each for each in merged if low <= each[0] < high), records_max))
            if len(rows) == records_max:
                resume = rows[-1][0] if backward else rows[-1][0] + b"\0"
            done(Page(rows, resume))

        self._read_head(table, start, level, partial(read, start), done)

    def _read_head(
        self,
        table: Table,
        bound: bytes,
        level: ConsistencyLevel,
        on_head: Callable[[Record], None],
        on_error: Callable[[AnelError], None],
    ) -> None:
        def take(raw: bytes | AnelError) -> None:
            if isinstance(raw, AnelError):
                on_error(raw)
            else:
                on_head((key, raw))

        if key := _head_before(bound):
            self._source.read_row(table, key, level, guarded(take, on_error))
        else:
            take(b"")


def _head_before(bound: bytes) -> bytes:
    """Return the store key of the head among whose elements a bound lies; b"" if there is none."""
    at = len(prefix_of_key(bound)) if len(bound) > PREFIX_HEAD_SIZE else len(bound)
    key, end, element = bound[at:].partition(_END)
    return bound[:at] + key + end + _END if key.startswith(ROW) and element > _END else b""


def _with_fields(head: Record, stored: Sequence[Record], *, backward: bool) -> Iterator[Record]:
    """Merge a page with the fields of its heads and of the `head` before it; stored rows win."""
    heads, step = ([*stored, head], -1) if backward else ([head, *stored], 1)
    fields = (field for each in heads for field in unpacked_rows(*each)[1:][::step])
    merged = heapq.merge(stored, fields, key=_key, reverse=backward)
    return (next(versions) for _, versions in groupby(merged, _key))
