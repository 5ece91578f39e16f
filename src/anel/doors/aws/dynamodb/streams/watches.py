"""Wakes the readers inside the ring, such as functions, when a shard has new records.

An append on a node whose AWS door is not open wakes nobody, so readers also use a timer.
"""

from anel.doors.aws.dynamodb.streams.outbox import Shard
from anel.doors.kit.backend import Backend
from anel.doors.kit.peer_calls import SELF, PeerCalls, tell_self
from anel.doors.kit.watches import Watches
from anel.env import NodeId

_CALLS, _APPENDED = "streams", "appended"  # Between nodes: never change.
# The door opens for its first client, and other nodes subscribe to it only at their next renewal.
_UNSUBSCRIBED_NS = 10_000_000_000


class ShardWatches(Watches):
    """The watches of one node; their keys are those of `watch_key`."""

    def __init__(self, backend: Backend) -> None:
        self._peer_calls = PeerCalls(_CALLS, backend.door_calls)
        super().__init__(backend, self._peer_calls)
        self._peer_calls.functions[_APPENDED] = self._on_appended
        self._opened_ns = backend.now_ns()

    def _on_appended(self, peer: NodeId, key: bytes) -> None:
        self.notify([key])
        if peer == SELF and self.backend.now_ns() - self._opened_ns < _UNSUBSCRIBED_NS:
            others = [each.node for each in self.backend.places("aws") if not each.is_self]
            if self._peer_calls.reach_all():
                self._peer_calls.tell(others, _APPENDED, key)


def watch_key(shard: Shard) -> bytes:
    return f"{shard.stream_id}/{shard.index}".encode()


def announce(backend: Backend, shard: Shard) -> None:
    """Call it after an append, also if its outcome is unknown."""
    tell_self(_CALLS, backend.door_calls, _APPENDED, watch_key(shard))
