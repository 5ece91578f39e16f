"""How far away each peer is, by the answers to probes and to heartbeats.

Both are answered at once, without the disk. The least of the recent round trips is the distance
itself, since load can only add to it. Their mean also has the delays of lost packets and of queues.
"""

from anel.env import NodeId
from anel.limits import NS_PER_MS

FAR_MS = 10  # Below this, waiting for each answer costs less than keeping several in flight.
_PERIOD_NS = 500 * NS_PER_MS  # The least is that of this period and the one before.
_PERIOD_SAMPLES = 2  # A period lasts until it has so many.
_SMOOTHING_NS = 2_000 * NS_PER_MS  # The mean reaches back about this far,
_WEIGHT_MAX = 1 / 4  # and over four samples at least.


class RoundTrip:
    """The recent round trips to one peer.

    Attributes:
        least_ns: Their minimum; 0 until a whole period has been measured.
        mean_ns: Their moving average.
    """

    __slots__ = ("_began_ns", "_count", "_current_ns", "_sampled_ns", "least_ns", "mean_ns")

    def __init__(self, took_ns: int, now_ns: int) -> None:
        self._began_ns = self._sampled_ns = now_ns
        self._current_ns = self.mean_ns = took_ns
        self._count = 1
        self.least_ns = 0

    def add(self, took_ns: int, now_ns: int) -> None:
        weight = min((now_ns - self._sampled_ns) / _SMOOTHING_NS, _WEIGHT_MAX)
        self.mean_ns += int((took_ns - self.mean_ns) * weight)
        self._sampled_ns = now_ns
        self._current_ns = min(self._current_ns, took_ns) if self._count else took_ns
        self._count += 1
        self.least_ns = min(self.least_ns, took_ns)
        if self._count >= _PERIOD_SAMPLES and now_ns - self._began_ns >= _PERIOD_NS:
            self.least_ns, self._began_ns, self._count = self._current_ns, now_ns, 0


class RoundTrips:
    """The round trips from this node to its peers.

    Attributes:
        far: The least round trip to each peer for which that is FAR_MS or more.
    """

    def __init__(self) -> None:
        self.by_peer: dict[NodeId, RoundTrip] = {}
        self.far: dict[NodeId, int] = {}

    @property
    def longest_ns(self) -> int:
        """The round trip to the farthest peer; 0 if all are near."""
        return max(self.far.values(), default=0)

    def add(self, peer: NodeId, sent_ns: int, now_ns: int) -> None:
        """Record the answer to a message that was sent at `sent_ns`."""
        known = self.by_peer.get(peer)
        if known is None:
            self.by_peer[peer] = RoundTrip(now_ns - sent_ns, now_ns)
            return
        known.add(now_ns - sent_ns, now_ns)
        if known.least_ns >= FAR_MS * NS_PER_MS:
            self.far[peer] = known.least_ns
        elif self.far:
            self.far.pop(peer, None)

    def forget(self, peer: NodeId) -> None:
        """Drop the round trips to a peer whose link is down; it may return elsewhere."""
        self.by_peer.pop(peer, None)
        self.far.pop(peer, None)
