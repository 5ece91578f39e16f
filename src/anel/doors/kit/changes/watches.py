"""Wakes those who wait for a shard's next records, such as functions and Kafka's consumers."""

from collections.abc import Callable

from anel.doors.kit.backend import Backend
from anel.doors.kit.changes.outbox import Shard
from anel.doors.kit.peer_calls import PeerCalls, broadcast
from anel.doors.kit.watches import Watches
from anel.env import NodeId

_CALLS, _APPENDED = "streams", "appended"  # Between nodes: never change.
# These watches begin with their first use, and other nodes subscribe only at their next renewal.
_UNSUBSCRIBED_NS = 10_000_000_000


class ShardWatches(Watches):
    """The watches that all doors of a node share (`shard_watches`); keys are `watch_key`'s.

    Attributes:
        listeners: Called with each key that this node has subscribed to when its shard may have
            grown.
    """

    def __init__(self, backend: Backend) -> None:
        calls = PeerCalls(_CALLS, backend.door_calls)
        super().__init__(backend, calls, on_written=self._tell_listeners)
        self.listeners: list[Callable[[bytes], None]] = []
        calls.functions[_APPENDED] = lambda _, key: self.wake([key])
        self._opened_ns = backend.now_ns()
        # It takes the calls itself, which lets `shard_watches` find it.
        self._answer = backend.door_calls.answerers[_CALLS]
        backend.door_calls.answerers[_CALLS] = self

    def __call__(self, peer: NodeId, request: bytes) -> bytes:
        return self._answer(peer, request)

    def announce(self, shard: Shard) -> None:
        """Call it after an append, also if its outcome is unknown."""
        if self.backend.now_ns() - self._opened_ns < _UNSUBSCRIBED_NS:
            broadcast(_CALLS, self.backend.door_calls, _APPENDED, watch_key(shard))
        else:
            self.notify([watch_key(shard)])

    def _tell_listeners(self, key: bytes) -> None:
        for listener in self.listeners:
            listener(key)


def shard_watches(backend: Backend) -> ShardWatches:
    """Return the node's watches, and create them if no door has used them yet."""
    found = backend.door_calls.answerers.get(_CALLS)
    return found if isinstance(found, ShardWatches) else ShardWatches(backend)


def watch_key(shard: Shard) -> bytes:
    return f"{shard.stream_id}/{shard.index}".encode()
