"""Tells caches, subscribers and blocked clients of the changes that no command on keys has made.

Evictions, sweeps and restores call their own node's door, which publishes the change like a
command's, so that its loss is noticed. A node without that door calls all the others instead.
Truncations need no message, since every node finds them in its schema.

Source: docs/design/redis-scripts.md#client-side-caches.
"""

from anel.data.schema.schema import REDIS_TABLE_ID
from anel.doors.kit.peer_calls import SELF
from anel.doors.resp.client import RespDoor
from anel.env import NodeId


class OtherWriters:
    """Handles those calls for one door."""

    def __init__(self, door: RespDoor) -> None:
        self._door = door
        self._truncated_at = self._last_truncation()

    def listen(self) -> None:
        self._door.backend.schema.listeners.append(self._on_schema)
        self._door.calls.functions |= {
            "evicted": self._on_evicted,
            "count_evicted": self._count_evicted,
            "swept": self._on_swept,
            "requeued": self._on_requeued,
            "any_written": self._on_any_written,
        }

    def _on_evicted(
        self, peer: NodeId, database: int, keys: list[bytes], doubtful: list[bytes]
    ) -> None:
        door = self._door
        door.watches.notify([door.databases[database].name(key) for key in keys])
        for key in keys:
            door.events.report(database, b"evicted", key, is_local=peer != SELF)
        for key in doubtful:
            door.events.report(database, b"", key, is_local=peer != SELF)

    def _count_evicted(self, peer: NodeId, database: int, count: int) -> None:
        self._door.statistics.evicted[database] += count

    def _on_swept(
        self, peer: NodeId, database: int, key: bytes, fields: int, events: list[bytes]
    ) -> None:
        self._door.statistics.expired_fields += fields
        for event in events:
            self._door.events.report(database, event, key, is_local=peer != SELF)

    def _on_requeued(self, peer: NodeId, database: int, event: bytes, key: bytes) -> None:
        door = self._door
        door.watches.notify([door.databases[database].name(key)])
        door.events.report(database, event, key, is_local=peer != SELF)

    def _on_any_written(self, peer: NodeId) -> None:
        door = self._door
        door.watches.notify(door.watches.subscribers)
        door.events.any_may_have_changed(is_local=peer != SELF)

    def _last_truncation(self) -> int:
        table = self._door.backend.table_by_id(REDIS_TABLE_ID)
        return 0 if table is None else table.truncated_at

    def _on_schema(self) -> None:
        door, truncated_at = self._door, self._last_truncation()
        if truncated_at != self._truncated_at:
            self._truncated_at = truncated_at
            door.tracking.forget_all()
            door.backend.post(door.watches.wake_all)  # Consumer groups are gone.
