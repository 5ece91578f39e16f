"""Makes large requests wait in their sockets while a node holds too many of them.

Hundreds of producers can send more at once than the client buffers hold. The protocol has no error
for that, and closing a connection would lose its batches with acks=0. So once the door's
connections hold half of those buffers, the pool is *crowded*. Each connection then reads only a few
KiB, which is enough for heartbeats and fetches, and for the size of a larger request. Such a request
reserves its size from another quarter of the buffers, in the order of arrival, before it is read.

Source: Kafka's memory pool (KIP-72); docs/design/space.md#admission-control.
"""

from anel.doors.kit.admission import Clock
from anel.env import Callback
from anel.limits import (
    CLIENT_READ_BYTES_MAX,
    KAFKA_RESERVATION_LOOK_MS,
    KAFKA_RESERVATION_PROGRESS_BYTES,
    KAFKA_UNRESERVED_BYTES,
)


class Share:
    """What one connection has of the pool.

    Attributes:
        wake: Makes the connection read on.
        held_bytes: What it has read of requests that have not begun.
        reserved_bytes: The size of its next request, if it may read that whole.
        is_full: Whether it must stop reading.
    """

    __slots__ = ("held_bytes", "is_full", "reserved_bytes", "wake")

    def __init__(self, wake: Callback) -> None:
        self.wake = wake
        self.held_bytes = self.reserved_bytes = 0
        self.is_full = False


class RequestPool:
    """The input of all Kafka connections of a node.

    Args:
        buffer_bytes: The node's `limits.client_buffer_bytes`.
    """

    def __init__(self, clock: Clock, buffer_bytes: int) -> None:
        self._clock = clock
        self._crowded_bytes = buffer_bytes // 2
        self._reserved_bytes_max = buffer_bytes // 4
        self._held_bytes = self._reserved_bytes = 0
        self._waiting: dict[Share, int] = {}  # The sizes of their requests, oldest first.
        self._counted: dict[Share, int] = {}  # With what each must hold at the next look.
        self._is_looking = False

    def wanted_bytes(self, share: Share) -> int:
        """Return how much a connection may take from its socket in one read."""
        if self._held_bytes <= self._crowded_bytes:
            return CLIENT_READ_BYTES_MAX
        return max(share.reserved_bytes - share.held_bytes, KAFKA_UNRESERVED_BYTES)

    def note(self, share: Share, held_bytes: int, request_bytes: int) -> None:
        """Record a connection's input, and decide whether it reads on.

        Args:
            request_bytes: The size of its next request; 0 if that waits for earlier ones, or for
                its client to read.
        """
        self._held_bytes += held_bytes - share.held_bytes
        share.held_bytes = held_bytes
        if not request_bytes:
            self.release(share)
        is_crowded = self._held_bytes > self._crowded_bytes
        allowed_bytes = max(share.reserved_bytes, KAFKA_UNRESERVED_BYTES)
        share.is_full = is_crowded and held_bytes >= allowed_bytes
        if share.is_full and held_bytes < request_bytes:
            self._waiting[share] = request_bytes
            self._grant()
        else:
            self._waiting.pop(share, None)

    def release(self, share: Share) -> None:
        """End a connection's reservation, if it has one."""
        self._waiting.pop(share, None)
        self._stop_counting(share)
        share.reserved_bytes = 0
        self._grant()

    def _stop_counting(self, share: Share) -> None:
        if self._counted.pop(share, None) is not None:
            self._reserved_bytes -= share.reserved_bytes

    def _grant(self) -> None:
        while self._waiting:
            share, size_bytes = next(iter(self._waiting.items()))
            if self._counted and self._reserved_bytes + size_bytes > self._reserved_bytes_max:
                return
            del self._waiting[share]
            self._counted[share] = 0
            self._reserved_bytes += size_bytes
            share.reserved_bytes, share.is_full = size_bytes, False
            share.wake()
            self._look_later()

    def _look_later(self) -> None:
        if self._counted and not self._is_looking:
            self._is_looking = True
            self._clock.set_timer(KAFKA_RESERVATION_LOOK_MS, self._look)

    def _look(self) -> None:
        """Let others pass the clients that have stalled in a request. Those may still finish it."""
        self._is_looking = False
        for share, due_bytes in list(self._counted.items()):
            if share.held_bytes < min(due_bytes, share.reserved_bytes):
                self._stop_counting(share)
            else:
                self._counted[share] = share.held_bytes + KAFKA_RESERVATION_PROGRESS_BYTES
        self._grant()
        self._look_later()
