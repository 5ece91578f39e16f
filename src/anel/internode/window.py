"""How many bytes a bulk transfer keeps in flight, so that a long round trip does not slow it.

Snapshots, handovers, catching up, refills, joins, repair and hints all send through a `Window`. It
starts at one page, and doubles each round trip while answers take about as long as the quickest
one did. Slower answers mean that a queue has formed, at the link, the peer or its rate limiter, and
the window then shrinks. On a fast network it stays at one page, since clients would have to wait
for all the others.

Source: Brakmo and Peterson, "TCP Vegas" (1995); docs/design/health.md#lanes-and-windows.
"""

from anel.internode.round_trips import FAR_MS
from anel.limits import MIB, NS_PER_MS

# Repair's default rate for half a second, an eighth of a lane's queue.
WINDOW_BYTES_MAX = 8 * MIB
_QUEUEING_NS_MAX = 300 * NS_PER_MS  # Other users of the bulk lane wait for as long.


class Window:
    """The window of one transfer to one peer.

    Args:
        page_bytes: The least window. No page counts as smaller, since each costs its work.

    Attributes:
        size_bytes: How much may be in flight.
    """

    __slots__ = ("_in_flight_bytes", "_least_ns", "_page_bytes", "size_bytes")

    def __init__(self, page_bytes: int) -> None:
        self._page_bytes = self.size_bytes = page_bytes
        self._in_flight_bytes = 0
        self._least_ns: int | None = None

    @property
    def has_room(self) -> bool:
        """Whether another page may be sent."""
        return self._in_flight_bytes + self._page_bytes <= self.size_bytes

    @property
    def round_trip_ns(self) -> int:
        """The time of the quickest answer; 0 before the first."""
        return self._least_ns or 0

    def sent(self, size_bytes: int = 0) -> None:
        self._in_flight_bytes += max(size_bytes, self._page_bytes)

    def answered(self, took_ns: int, size_bytes: int = 0) -> None:
        """Count the answer to a page, and resize the window by the time that it took."""
        size_bytes = max(size_bytes, self._page_bytes)
        self._in_flight_bytes -= size_bytes
        least_ns = self._least_ns = min(took_ns, self._least_ns or took_ns)
        is_queued = took_ns - least_ns > min(2 * least_ns, _QUEUEING_NS_MAX)
        if least_ns < FAR_MS * NS_PER_MS or is_queued:
            self.size_bytes = max(self.size_bytes - size_bytes // 2, self._page_bytes)
        elif 2 * (self._in_flight_bytes + size_bytes) >= self.size_bytes:  # It is in use.
            self.size_bytes = min(self.size_bytes + size_bytes, WINDOW_BYTES_MAX)

    def lost(self) -> None:
        """Treat all bytes in flight as lost, and shrink the window to one page."""
        self._in_flight_bytes = 0
        self.size_bytes = self._page_bytes
