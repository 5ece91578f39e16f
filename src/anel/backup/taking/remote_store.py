"""Reads a checkpoint's store on its node, so that a backup is checked without a copy of it.

Joining lists that the nodes export would need space, and a second implementation of merging. The
cost here is that every backup scans all references, and that each node holds its commit log in
memory once more until the check ends. If a node does not answer, the backup is taken unchecked.

Source: docs/design/backups.md#verification.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from functools import cached_property

from anel.backup.reading.copies import opened_schema
from anel.data.mutation import TABLE_SIZE
from anel.doors.kit.backups.backup_orders import Find, Page, Scan
from anel.doors.kit.backups.references import part_tables
from anel.storage.store import Record
from anel.storage.store_copy import CopiedStates
from anel.storage.summary import after


class RemoteStore(CopiedStates):
    """Implements `CopiedStore` and `PartIndex`, for deriving lost parts only.

    Of the tables in `PartTable.sources` it has just the declared kinds of rows. It reads those
    tables a page ahead, so that many short reads in the order of their keys take few requests.
    """

    def __init__(self, ask: Callable[[Scan | Find], Page]) -> None:
        self._ask = ask
        self._last_pages: dict[bytes, tuple[bytes, Page]] = {}  # By table, with their starts.

    def states(self, start: bytes, end: bytes) -> Iterator[Record]:
        while start < end:
            page = self._ask(Scan(start, end, of_states=True))
            yield from page.records
            start = page.stop

    def read_state(self, name: bytes) -> bytes | None:
        return dict(self.states(name, name + b"\0")).get(name)

    def records(self, start: bytes, end: bytes) -> Iterator[Record]:
        while start < end:
            page = self._page_at(start, end)
            rows = page.records
            yield from rows[bisect_left(rows, (start,)) : bisect_left(rows, (end,))]
            start = page.stop

    def has_values(self, keys: Sequence[bytes]) -> Iterator[bool | None]:
        while keys:
            verdicts = self._ask(Find(list(keys))).verdicts
            yield from verdicts
            keys = keys[len(verdicts) :]

    def _page_at(self, start: bytes, end: bytes) -> Page:
        if (table := start[:TABLE_SIZE]) not in self._kinds:
            return self._ask(Scan(start, end))
        first, page = self._last_pages.get(table, (b"", Page()))
        if not first <= start < page.stop:
            page = self._ask(Scan(start, after(table), self._kinds[table]))
            self._last_pages[table] = start, page
        return page

    @cached_property
    def _kinds(self) -> dict[bytes, bytes]:
        schema = opened_schema(self)
        return {
            table.id: kinds
            for each in part_tables()
            for name, kinds in each.sources.items()
            if (table := schema.table(*name.split(".")))
        }
