"""Reads a table that another door writes, converting each row for CQL."""

from collections.abc import Callable

from anel.coordinator.fault import guarded
from anel.data.consistency import ConsistencyLevel
from anel.doors.cql.backend import RowSource
from anel.doors.kit.backend import Page, PageQuery, Table
from anel.errors import AnelError


class RowView:
    """A `RowSource` that passes every raw row of `source` through `show`."""

    def __init__(self, source: RowSource, show: Callable[[bytes], bytes]) -> None:
        self._source = source
        self._show = show

    def read_row(
        self,
        table: Table,
        key: bytes,
        level: ConsistencyLevel,
        done: Callable[[bytes | AnelError], None],
    ) -> None:
        def take(raw: bytes | AnelError) -> None:
            done(raw if isinstance(raw, AnelError) else self._show(raw))

        self._source.read_row(table, key, level, guarded(take, done))

    def read_page(self, query: PageQuery, done: Callable[[Page | AnelError], None]) -> None:

        def take(page: Page | AnelError) -> None:
            if isinstance(page, AnelError):
                done(page)
                return
            rows = [(key, shown) for key, raw in page.rows if (shown := self._show(raw))]
            done(Page(rows, page.resume))

        self._source.read_page(query, guarded(take, done))
