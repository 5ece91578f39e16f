"""Erases the streams of a table when it is dropped, through whichever protocol.

The live node with the lowest id does this. If it fails, the records expire within a day.
"""

from functools import partial

from anel.data.schema.schema import AWS
from anel.doors.kit.backend import Backend
from anel.doors.kit.changes.outbox import Stream
from anel.doors.kit.changes.shards import STREAMS, Erase, shard_program
from anel.doors.kit.changes.tables import streams_of
from anel.doors.kit.ring import Ring, is_first_alive
from anel.jobs import Job


class DroppedStreams(Job):
    """Follows one node's schema."""

    survives_bugs = True

    def __init__(self, backend: Backend) -> None:
        super().__init__("erase dropped streams", backend)
        self._backend = backend
        self._streams = self._present()

    def start(self) -> None:
        self._backend.schema.listeners.append(self._on_schema_change)

    def _present(self) -> dict[str, tuple[bytes, Stream]]:
        """Return each stream with its table's id, by the stream's id."""
        return {
            stream.id: (table.id, stream)
            for keyspace in self._backend.schema.keyspaces()
            for table in keyspace.tables
            for stream in streams_of(table)
        }

    def _on_schema_change(self) -> None:
        backend = self._backend
        before, self._streams = self._streams, self._present()
        for table_id, stream in before.values():
            if backend.table_by_id(table_id) is None:
                self.spawn(partial(self._erase, stream))

    async def _erase(self, stream: Stream) -> None:
        backend = self._backend
        table = backend.table(AWS, STREAMS)
        if table and is_first_alive(backend):
            for index in range(stream.shards):
                if stream.id not in self._streams:  # A restore may have brought it back.
                    await Ring(backend).run(
                        table, shard_program(table, stream.shard(index), Erase())
                    )
