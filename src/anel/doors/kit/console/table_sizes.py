"""The sizes in the console's lists of tables: counted for a small table, estimated for a large one.

Rows are read in the order of their tokens, which are hashes. So the token at which the reading
stops tells which part of the table has been seen.
"""

from collections.abc import Callable, Sequence
from functools import partial

from anel.data.mutation import prefix_of_key
from anel.data.token import TOKEN_MAX, TOKEN_MIN, token_of_key
from anel.doors.kit.backend import Table
from anel.doors.kit.many_reads import for_each
from anel.doors.kit.ring import Ring
from anel.doors.kit.views import UNKNOWN, size_text
from anel.errors import AnelError
from anel.limits import MIB, VIEW_COUNTED_ROWS_MAX, VIEW_READS_MAX
from anel.storage.summary import after

_PAGE_ROWS = 250
_PARTITIONS_MIN = 16  # For an estimate; its standard error is then a quarter.

RowSize = Callable[[bytes, bytes], int | None]
"""Takes a store key and its raw row; returns the row's size, or None if it is not live."""


async def sizes_of(
    ring: Ring, tables: Sequence[Table], row_size: RowSize
) -> list[tuple[str, str]]:
    """Return the number of rows and the size of one copy of each table, as text."""
    found = await for_each(ring, tables, partial(_size_of, ring, row_size))
    return [(UNKNOWN, UNKNOWN) if isinstance(each, AnelError) else each for each in found]


async def _size_of(ring: Ring, row_size: RowSize, table: Table) -> tuple[str, str]:
    start, end = table.id, after(table.id)
    count = size_bytes = read_bytes = 0
    partitions = set()
    for _ in range(VIEW_READS_MAX):
        page = await ring.read_page(table, start, end, backward=False, rows_max=_PAGE_ROWS)
        for key, raw in page.rows:
            read_bytes += len(raw)
            if (size := row_size(key, raw)) is not None:
                count, size_bytes = count + 1, size_bytes + size
                partitions.add(prefix_of_key(key))
        if page.resume is None:
            return f"{count:,}", size_text(size_bytes)
        start = page.resume
        if count > VIEW_COUNTED_ROWS_MAX or read_bytes > MIB:
            break
    if len(partitions) < _PARTITIONS_MIN:
        return (
            (f"at least {count:,}", f"at least {size_text(size_bytes)}")
            if count
            else (UNKNOWN, UNKNOWN)
        )
    factor = (TOKEN_MAX - TOKEN_MIN) / (token_of_key(start) - TOKEN_MIN)
    estimate = float(f"{count * factor:.2g}")
    return f"about {estimate:,.0f}", f"about {size_text(int(size_bytes * factor))}"
