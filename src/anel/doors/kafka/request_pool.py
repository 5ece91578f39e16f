"""Makes large requests wait in their sockets while a node holds too many of them.

Hundreds of producers can send more at once than the client buffers hold. The protocol has no error
for that, and closing a connection would lose its batches with acks=0. So once the door's
connections take half of those buffers, the pool is *crowded*. Each connection then reads only a few
KiB, which tell the size of its next request. A larger request must reserve its size before it is
read. Large batches do so in the order of arrival, and leave some room in which others pass them.

Source: Kafka's memory pool (KIP-72); docs/design/space.md#admission-control.
"""

from dataclasses import dataclass

from anel.doors.kit.admission import Clock
from anel.env import Callback
from anel.limits import (
    ADMISSION_OVERDUE_MS,
    CLIENT_READ_BYTES_MAX,
    KAFKA_RESERVATION_LOOK_MS,
    KAFKA_RESERVATION_PROGRESS_BYTES,
    KAFKA_UNRESERVED_BYTES,
    NS_PER_MS,
)


@dataclass(slots=True, eq=False)
class Share:
    """What one connection has of the pool.

    Attributes:
        wake: Makes the connection read on.
        held_bytes: What it has read of requests that have not begun.
        next_bytes: The size of its next request; 0 if that waits for earlier ones, or for its
            client to read.
        is_reserved: Whether it may read that request whole.
        is_full: Whether it must stop reading.
        is_overdue: Whether that request has waited so long that its client may have given up.
        counted_bytes: How much it takes of the pool.
    """

    wake: Callback
    held_bytes: int = 0
    next_bytes: int = 0
    counted_bytes: int = 0
    is_reserved: bool = False
    is_full: bool = False
    is_overdue: bool = False


class RequestPool:
    """The input of all Kafka connections of a node.

    Args:
        buffer_bytes: The node's `limits.client_buffer_bytes`. A quarter is left for replies, other
            doors, and the first bytes of the requests that wait.
    """

    def __init__(self, clock: Clock, buffer_bytes: int) -> None:
        self._clock = clock
        self._crowded_bytes = buffer_bytes // 2
        self._queued_bytes_max = buffer_bytes * 5 // 8
        self._passing_bytes_max = buffer_bytes * 3 // 4
        self._used_bytes = 0
        self._waiting: dict[Share, int] = {}  # Since when, oldest first.
        self._reserved: dict[Share, int] = {}  # With what each must hold at the next look.
        self._latest: Share | None = None  # That has left the queue.
        self._is_looking = False

    def wanted_bytes(self, share: Share) -> int:
        """Return how much a connection may take from its socket in one read."""
        if self._used_bytes <= self._crowded_bytes:
            return CLIENT_READ_BYTES_MAX
        missing_bytes = share.next_bytes - share.held_bytes if share.is_reserved else 0
        return max(missing_bytes, KAFKA_UNRESERVED_BYTES)

    def note(self, share: Share, held_bytes: int, next_bytes: int, *, may_pass: bool) -> None:
        """Record a connection's input, and decide whether it reads on.

        Args:
            may_pass: Whether its next request need not wait behind the large batches.
        """
        share.held_bytes, share.next_bytes = held_bytes, next_bytes
        if not next_bytes:
            self._cancel(share)
        self._count(share)
        allowed_bytes = next_bytes if share.is_reserved else KAFKA_UNRESERVED_BYTES
        share.is_full = self._used_bytes > self._crowded_bytes and held_bytes >= allowed_bytes
        if not share.is_full or held_bytes >= next_bytes:
            self._waiting.pop(share, None)
        elif may_pass and self._fits(share, self._passing_bytes_max):
            self._reserve(share)
        else:
            self._waiting.setdefault(share, self._clock.now_ns())
        self._serve_queue()

    def take(self, share: Share) -> bool:
        """End the reservation of a request that begins; return whether it is overdue."""
        self._cancel(share)
        is_overdue, share.is_overdue = share.is_overdue, False
        return is_overdue

    def _cancel(self, share: Share) -> None:
        self._reserved.pop(share, None)
        share.is_reserved = False
        if share is self._latest:
            self._latest = None

    def _count(self, share: Share) -> None:
        size_bytes = max(share.held_bytes, share.next_bytes if share in self._reserved else 0)
        self._used_bytes += size_bytes - share.counted_bytes
        share.counted_bytes = size_bytes

    def _fits(self, share: Share, bytes_max: int) -> bool:
        return self._used_bytes + share.next_bytes - share.held_bytes <= bytes_max

    def _serve_queue(self) -> None:
        """Reserve what fits, and always one request, since all others may be unfinished too."""
        while self._waiting:
            share = next(iter(self._waiting))
            if self._latest in self._reserved and not self._fits(share, self._queued_bytes_max):
                return
            self._latest = share
            self._reserve(share)
            share.wake()

    def _reserve(self, share: Share) -> None:
        if (since_ns := self._waiting.pop(share, None)) is not None:
            share.is_overdue = (
                self._clock.now_ns() - since_ns >= ADMISSION_OVERDUE_MS * NS_PER_MS
            )
        share.is_reserved, share.is_full = True, False
        self._reserved[share] = 0
        self._count(share)
        self._look_later()

    def _look_later(self) -> None:
        if self._reserved and not self._is_looking:
            self._is_looking = True
            self._clock.set_timer(KAFKA_RESERVATION_LOOK_MS, self._look)

    def _look(self) -> None:
        """Free the room of clients that have stalled in a request, but let them finish it."""
        self._is_looking = False
        for share, due_bytes in list(self._reserved.items()):
            if share.held_bytes < min(due_bytes, share.next_bytes):
                del self._reserved[share]
                self._count(share)
            else:
                self._reserved[share] = share.held_bytes + KAFKA_RESERVATION_PROGRESS_BYTES
        self._serve_queue()
        self._look_later()
