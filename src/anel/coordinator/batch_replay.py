"""Writes the logged batches whose coordinators did not finish them.

    each second: the batches kept here for longer than any coordinator needs, the oldest first
        its tables dropped, or truncated since   that part is void
        every part at its replicas, or hinted    the batch is forgotten
        anything else                            it waits and is written again

A batch is written with the timestamps it was issued with, so that writing it twice, or after
newer writes, changes nothing. Source: Cassandra's `BatchlogManager`; CORRECTNESS 5.
"""

import logging
from typing import Protocol

from anel.coordinator.batch_write import BatchWrite, Delivery
from anel.coordinator.services import Services
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import issued_of, table_of
from anel.data.schema.schema import Keyspace
from anel.env import Timer
from anel.errors import StorageError
from anel.flow import Flow, Signal
from anel.repair.batch_log import BatchLog
from anel.repair.services import Slices

_log = logging.getLogger("anel.coordinator")

PAUSE_MS = 1000  # Between looks for batches that nobody finished.
TIMEOUTS = 2  # A coordinator waits one for the log and one for the replicas.


class Dropped(Protocol):
    """Tells which tables are gone for good (`anel.repair.services.Tables`)."""

    def is_dropped(self, table: bytes) -> bool:
        """Return whether a table is known to be gone; one never heard of is not."""


class BatchReplay:
    """Finishes the batches of the batch log.

    Attributes:
        replayed: Batches finished for coordinators that did not.
        put_off: Batches that could not be finished yet, each time.
        complaint: Why a batch could not be read, the last time; empty when that never happened.

    Args:
        services: The coordinator's.
        batches: The batch log.
        tables: Which tables were dropped.
    """

    def __init__(self, services: Services, batches: BatchLog, tables: Dropped) -> None:
        self._services = services
        self._env = services.env
        self._batches = batches
        self._tables = tables
        self._timer: Timer | None = None
        self._flow: Flow | None = None
        self.replayed = 0
        self.put_off = 0
        self.complaint = ""

    def start(self) -> None:
        """Look for work now and then."""
        self._timer = self._env.set_timer(PAUSE_MS, self._look)

    def stop(self) -> None:
        """End; batches stay."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._flow is not None:
            self._flow.close()

    def _look(self) -> None:
        self.start()
        if self._flow is None and self._batches.is_loaded and self._due() is not None:
            self._flow = Flow(self._env, self._run, self._end)

    def _end(self) -> None:
        self._flow = None

    def _due(self) -> bytes | None:
        return self._batches.due(TIMEOUTS * self._services.write_timeout_ms)

    async def _run(self) -> None:
        while (batch := self._due()) is not None:
            if await self._replay(batch):
                self.replayed += 1
                self._batches.remove(batch)
            else:
                self.put_off += 1
                self._batches.put_off(batch)

    async def _replay(self, batch: bytes) -> bool:
        """Write one batch; tell whether all of it is taken care of."""
        try:
            mutations = self._batches.read(batch)
        except StorageError as error:
            if str(error) != self.complaint:
                _log.error("batch %s cannot be read: %s", batch.hex(), error)
            self.complaint = str(error)
            return False
        if mutations:
            _log.info("replaying batch %s, which its coordinator did not finish", batch.hex())
        is_whole = True
        has_hints = False
        slices = Slices(self._env)
        written = []
        for mutation in mutations:
            keyspace = self._keyspace_of(mutation)
            if keyspace is None:
                is_whole = is_whole and self._is_void(mutation)
            else:
                written.append(self._write(keyspace, mutation))
            await slices.breathe()
        for delivered in written:
            delivery = await delivered
            is_whole = is_whole and delivery.is_whole
            has_hints = has_hints or delivery.has_hints
        if has_hints:
            synced: Signal[None] = Signal()
            self._services.replica.when_durable(lambda: synced.fire(None))
            await synced
        return is_whole

    def _keyspace_of(self, mutation: bytes) -> Keyspace | None:
        """Return the keyspace to write a mutation to; None where there is nothing to write."""
        table = self._services.schema.table_by_id(table_of(mutation))
        if table is None or (table.truncated_at and issued_of(mutation) <= table.truncated_at):
            return None
        return self._services.schema.keyspace(table.keyspace)

    def _is_void(self, mutation: bytes) -> bool:
        """Return whether nobody wants a mutation; of a table not known yet somebody may."""
        table = table_of(mutation)
        return self._services.schema.table_by_id(table) is not None or self._tables.is_dropped(
            table
        )

    def _write(self, keyspace: Keyspace, mutation: bytes) -> Signal[Delivery]:
        delivered: Signal[Delivery] = Signal()
        self._services.in_flight += 1
        BatchWrite(
            self._services,
            keyspace,
            mutation,
            # Written where it can be, and durably hinted where it cannot.
            ConsistencyLevel.ANY,
            done=_nothing,
            delivered=delivered.fire,
            server_stamped=False,
        ).start()
        return delivered


def _nothing(_: object) -> None:
    """Hear an outcome that `delivered` tells better."""
