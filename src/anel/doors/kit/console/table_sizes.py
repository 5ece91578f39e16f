"""The sizes in the console's lists of tables: counted for a small table, estimated for a large one.

The first rows of a large table tell only how much of what is stored is live. How much is stored, the
nodes count (`table_survey`).
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple

from anel.doors.kit.backend import Table
from anel.doors.kit.console.table_survey import Stored, survey
from anel.doors.kit.many_reads import for_each
from anel.doors.kit.ring import Ring
from anel.doors.kit.views import UNKNOWN, size_text
from anel.errors import AnelError
from anel.limits import MIB, VIEW_COUNTED_ROWS_MAX, VIEW_READS_MAX
from anel.storage.summary import after

_PAGE_ROWS = 250

type RowSize = Callable[[bytes, bytes], int | None]
"""Takes a store key and its raw row; returns the row's size, or None if it is not live."""


class _Count(NamedTuple):
    """The first rows of a table: all that were read, and the live ones among them."""

    rows: int
    size_bytes: int
    live_rows: int
    live_bytes: int
    is_whole: bool


async def sizes_of(
    ring: Ring, tables: Sequence[Table], row_size: RowSize
) -> list[tuple[str, str]]:
    """Return the number of rows and the size of one copy of each table, as text."""
    counts = await for_each(ring, tables, partial(_count, ring, row_size))
    pairs = list(zip(tables, counts, strict=True))
    large = [table for table, it in pairs if isinstance(it, _Count) and not it.is_whole]
    stored = (await survey(ring, large)).tables if large else {}
    return [_texts(count, stored.get(table.id)) for table, count in pairs]


async def _count(ring: Ring, row_size: RowSize, table: Table) -> _Count:
    start, end = table.id, after(table.id)
    rows = size_bytes = live_rows = live_bytes = 0
    for _ in range(VIEW_READS_MAX):
        page = await ring.read_page(table, start, end, backward=False, rows_max=_PAGE_ROWS)
        for key, raw in page.rows:
            rows, size_bytes = rows + 1, size_bytes + len(key) + len(raw)
            if (size := row_size(key, raw)) is not None:
                live_rows, live_bytes = live_rows + 1, live_bytes + size
        if page.resume is None:
            return _Count(rows, size_bytes, live_rows, live_bytes, is_whole=True)
        if live_rows > VIEW_COUNTED_ROWS_MAX or size_bytes > MIB:
            break
        start = page.resume
    return _Count(rows, size_bytes, live_rows, live_bytes, is_whole=False)


def _texts(count: _Count | AnelError, stored: Stored | None) -> tuple[str, str]:
    if isinstance(count, AnelError) or not (count.is_whole or count.live_rows):
        return UNKNOWN, UNKNOWN
    rows, size = f"{count.live_rows:,}", size_text(count.live_bytes)
    if count.is_whole:
        return rows, size
    if stored is None or stored.is_partial:
        return f"at least {rows}", f"at least {size}"
    factor = max(1, stored.rows / count.rows)
    # Unlike the size of a row, what the store adds to it varies little.
    added_bytes = (count.size_bytes - count.live_bytes) * factor
    size = size_text(max(count.live_bytes, round(stored.size_bytes - added_bytes)))
    precision = "at least" if stored.is_counting else "about"
    return f"about {float(f'{count.live_rows * factor:.2g}'):,.0f}", f"{precision} {size}"
