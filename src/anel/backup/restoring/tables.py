"""Copies a table row by row, and Redis's keys key by key (`anel.programs.restore_keys`)."""

from collections.abc import Callable, Iterable, Iterator
from itertools import chain, groupby, islice
from typing import Any

from anel.backup.restoring.writer import OUTCOMES, Writer
from anel.data.schema.keyspace import Table
from anel.doors.kit.backups.objects import tombstones_before
from anel.doors.kit.backups.rows import batches, head_key, living, name_of, size_of
from anel.limits import RANGE_RECORDS_MAX
from anel.storage.store import Record


class TableCopy:
    """Copies one table; `on_written` gets a key once all rows up to that one are written."""

    def __init__(
        self, writer: Writer, table: Table, on_written: Callable[[bytes], None]
    ) -> None:
        self._writer, self._table, self._name = writer, table, name_of(table)
        self._backup = writer.reader.backup
        self._on_written = on_written
        self._bytes_max = writer.link.batch_bytes

    def copy(self, start: bytes) -> None:
        """Write the rows that come after the key `start`."""
        read = 0

        def counted() -> Iterator[Record]:
            nonlocal read
            for record in self._backup.records(self._table, start):
                read += 1
                yield record

        records = counted()
        if self._table.is_serial:
            now_ms = self._writer.link.now_ms()
            passed = tombstones_before(self._backup, self._table, start)
            records = living(self._table, chain(passed, records), now_ms)
        if self._table.has_elements:
            self._copy_keys(records)
        else:
            for batch in batches(records, self._bytes_max):
                self._copy_batch(batch)
        counts = self._writer.counts[self._name]
        counts["skipped"] = read - counts.total()

    def _copy_keys(self, records: Iterable[Record]) -> None:
        """Write Redis keys: as many whole ones as fit into a request, and large ones in parts."""
        batch: list[Record] = []
        size = 0
        for _, rows in groupby(records, key=lambda record: head_key(record[0])):
            head = next(rows)
            parts = (
                [head, *part] for part in batches(rows, self._bytes_max, RANGE_RECORDS_MAX - 1)
            )
            first, *second = list(islice(parts, 2)) or [[head]]
            is_full = (
                len(batch) + len(first) > RANGE_RECORDS_MAX
                or size + size_of(first) > self._bytes_max
            )
            if batch and (is_full or second):
                self._copy_batch(batch)
                batch, size = [], 0
            if second:
                self._copy_large_key(first, chain(second, parts))
            else:
                batch += first
                size += size_of(first)
        if batch:
            self._copy_batch(batch)

    def _copy_large_key(self, part: list[Record], later: Iterator[list[Record]]) -> None:
        """Write one large Redis key in several requests, the last of which commits it.

        Each request starts with the key's head row.
        """
        put, rows = self._writer.put_batch, len(part)
        outcome: dict[str, Any] = {"staged": None, "kept": 0}
        for following in later:
            if not outcome["kept"]:
                outcome = put(self._name, part, staged=outcome["staged"], has_more=True)
            part = following
            rows += len(part) - 1
        if not outcome["kept"]:
            outcome = put(self._name, part, staged=outcome["staged"])
        self._note({what: rows if outcome[what] else 0 for what in OUTCOMES}, part)

    def _copy_batch(self, batch: list[Record]) -> None:
        self._note(self._writer.put_batch(self._name, batch), batch)

    def _note(self, outcome: dict[str, int], batch: list[Record]) -> None:
        self._on_written(batch[-1][0])
        for what in OUTCOMES:
            self._writer.count(self._name, what, outcome[what])
