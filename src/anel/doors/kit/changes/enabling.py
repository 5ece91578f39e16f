"""Ends the enabling of a stream on a table that exists already.

A node that is cut off, or has just started, may not know of the stream. So the stream `is_enabling`
at first. Once every leader of the table is certain to record its writes (`Backend.fence_schema`), a
second change of the schema ends that state. The request that has enabled the stream does this, and
a job takes over if that request fails.

Source: CORRECTNESS 13; decision 0049.
"""

from contextlib import suppress
from functools import partial

from anel.data.schema.keyspace import Table
from anel.data.schema.schema import Schema, Stamp
from anel.doors.kit.backend import Backend
from anel.doors.kit.changes.tables import enabled_options, enabling_stream
from anel.doors.kit.ring import Ring, call, is_first_alive
from anel.errors import Unconfirmed
from anel.jobs import Job

_PAUSE_MS = 2_000  # Nearly always, the request has done the work by then.


async def finish_enabling(ring: Ring, table: Table) -> None:
    """Make a table's stream enabled, if it is being enabled.

    Raises:
        RequestFailed: Some keys of the table have no leader, or the ring's log has no majority.
    """
    if (stream := enabling_stream(table)) is None:
        return
    await call(partial(ring.backend.fence_schema, table))

    def change(schema: Schema, stamp: Stamp) -> Schema:
        present = schema.table(table.keyspace, table.name)
        if present is None or enabling_stream(present) != stream:
            return schema
        return schema.set_options(table.keyspace, table.name, enabled_options(present), stamp)

    with suppress(Unconfirmed):  # Until a node learns of it, it only says too little.
        await ring.change_schema(f"enable the stream of {table.keyspace}.{table.name}", change)


class StreamEnabler(Job):
    """Takes over from failed requests, on the live node with the lowest id."""

    def __init__(self, backend: Backend) -> None:
        super().__init__("enable streams", backend)
        self._backend = backend

    def start(self) -> None:
        self._backend.schema.listeners.append(self._on_schema_change)
        self._on_schema_change()

    def _on_schema_change(self) -> None:
        if not (self.is_scheduled or self.is_running):
            self.after(_PAUSE_MS, self._check)

    def _check(self) -> None:
        keyspaces = self._backend.schema.keyspaces()
        tables = [it for each in keyspaces for it in each.tables if enabling_stream(it)]
        if tables and is_first_alive(self._backend):
            for table in tables:
                work = partial(finish_enabling, Ring(self._backend), table)
                self.spawn(work, self._on_schema_change)
        elif tables:
            self._on_schema_change()
