"""Rows that are written whatever is there, all those of a tick in one write to the store.

For partitions whose only copy is here, and where an answer waits for the fsync anyway: one such
write costs a third of a mutation of its own.

Source: CORRECTNESS 5 and 9.
"""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from anel.coordinator.services import Services
from anel.data import row
from anel.data.schema.keyspace import Table
from anel.errors import AnelError
from anel.limits import MIB, ROW_BYTES_MAX

_WRITTEN_AT_ONCE = MIB  # Bytes, about: so that large values are not in memory twice.


class _Overwrite(NamedTuple):
    table: Table
    key: bytes
    row_at: Callable[[int], bytes]
    done: Callable[[bool], None]


class Overwrites:
    """Those of one node that wait for the end of the tick."""

    def __init__(self, services: Services) -> None:
        self._env = services.env
        self._clock = services.clock
        self._ring = services.ring
        self._replica = services.replica
        self._store = services.replica.store
        self._gathered: list[_Overwrite] = []
        self._epoch = 0

    def add(
        self,
        table: Table,
        key: bytes,
        row_at: Callable[[int], bytes],
        done: Callable[[bool], None],
    ) -> bool:
        """Write a row; see `SingleCopyPort.overwrite`. False: it is to be written alone."""
        if not self._store.waits or self._store.has_tombstones(table.id):
            return False
        if not self._gathered:
            self._epoch = self._ring.epoch
            self._env.post(self._write)
        self._gathered.append(_Overwrite(table, key, row_at, done))
        return True

    def _write(self) -> None:
        gathered, self._gathered = self._gathered, []
        store, first = self._store, self._clock.several(len(gathered))
        rows: dict[bytes, tuple[bytes, bytes]] = {}
        written: list[Callable[[bool], None]] = []
        refused: list[Callable[[bool], None]] = []
        size = 0
        tables = {each.table.id for each in gathered}
        if (
            self._epoch != self._ring.epoch
            or self._clock.last_us > self._clock.ceiling_us
            or not all(self._replica.takes(table, first) for table in tables)
        ):
            _tell([each.done for each in gathered], is_written=False)
            return
        for stamp, (_, key, row_at, done) in enumerate(gathered, first):
            new = row_at(stamp)
            try:
                old, present = rows[key] if key in rows else (store.get(key) or b"",) * 2
            except AnelError:  # The program meets it again, and says so.
                refused.append(done)
                continue
            if len(new) > ROW_BYTES_MAX or row.dominant(present, new) is not None:
                refused.append(done)
                continue
            rows[key] = old, row.merge(present, new) if present else new
            written.append(done)
            size += len(new)
            if size > _WRITTEN_AT_ONCE:
                self._store_rows(rows, written)
                rows, written, size = {}, [], 0
        self._store_rows(rows, written)
        _tell(refused, is_written=False)

    def _store_rows(
        self, rows: dict[bytes, tuple[bytes, bytes]], written: list[Callable[[bool], None]]
    ) -> None:
        if not rows:
            return
        try:
            self._store.write_rows(rows, ())
        except AnelError:  # As above.
            self._env.post(partial(_tell, written, is_written=False))
            return
        self._replica.mutations += len(written)
        self._store.when_durable(partial(_tell, written, is_written=True))


def _tell(waiting: list[Callable[[bool], None]], *, is_written: bool) -> None:
    for done in waiting:
        done(is_written)
