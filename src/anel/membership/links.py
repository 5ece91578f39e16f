"""Which links lose messages, by the failure detector's latest direct probes.

A peer that answers only through helpers is alive, but requests to it are lost. Such a link is *cut*.
"""

from collections import deque

from anel.env import NodeId

PROBES_KEPT = 8
CUT_AFTER_PROBES = 3  # One or two are lost whenever a peer pauses.
# In a large ring a peer's turn comes once a minute, so one that has lost probes gets more.
_AGAIN_NS = 3_000_000_000
# A peer flaps if it has refuted its death twice within this time.
_FLAPPING_NS = 20_000_000_000


class Link:
    """The latest probes of a peer, since the first of them that was lost.

    Attributes:
        is_cut: The last few were lost, although a helper reached the peer.
    """

    __slots__ = ("is_cut", "losses", "probed_ns")

    def __init__(self) -> None:
        self.losses: deque[bool] = deque(maxlen=PROBES_KEPT)
        self.probed_ns = 0
        self.is_cut = False


class Links:
    """This node's links that have lost one of their latest probes, by peer."""

    def __init__(self) -> None:
        self.lossy: dict[NodeId, Link] = {}
        self._revivals: dict[NodeId, tuple[int, int]] = {}  # The last two of each peer.

    def answered(self, peer: NodeId, now_ns: int) -> None:
        """Record a probe that the peer itself has answered."""
        if (link := self.lossy.get(peer)) is not None:
            link.losses.append(False)
            link.probed_ns, link.is_cut = now_ns, False
            if not any(link.losses):
                del self.lossy[peer]

    def lost(self, peer: NodeId, now_ns: int, *, is_alive: bool) -> None:
        """Record a probe without a direct answer; `is_alive` if a helper has reached the peer."""
        link = self.lossy.setdefault(peer, Link())
        link.losses.append(True)
        link.probed_ns = now_ns
        if is_alive and sum(list(link.losses)[-CUT_AFTER_PROBES:]) == CUT_AFTER_PROBES:
            link.is_cut = True

    def forget(self, peer: NodeId) -> None:
        """Drop the probes of a peer that has died, restarted or left."""
        self.lossy.pop(peer, None)

    def revived(self, peer: NodeId, now_ns: int) -> None:
        """Record that a peer which counted as dead has only been out of reach."""
        since_ns = now_ns - _FLAPPING_NS
        recent = {node: last for node, last in self._revivals.items() if last[1] > since_ns}
        self._revivals = recent | {peer: (recent.get(peer, (0, since_ns))[1], now_ns)}

    def flapping(self, now_ns: int) -> list[NodeId]:
        """List the peers that keep dying and returning, as one does whose links are cut one way."""
        since_ns = now_ns - _FLAPPING_NS
        return [peer for peer, (before, _) in self._revivals.items() if before > since_ns]

    def loss(self, peer: NodeId) -> float:
        """Return the share of a peer's latest probes that were lost."""
        return sum(self.lossy[peer].losses) / PROBES_KEPT if peer in self.lossy else 0.0

    def is_cut(self, peer: NodeId) -> bool:
        return peer in self.lossy and self.lossy[peer].is_cut

    def overdue(self, now_ns: int) -> NodeId | None:
        """Return the lossy peer that has waited longest for another probe, if one is due."""
        peer = min(self.lossy, key=lambda each: self.lossy[each].probed_ns)
        return peer if now_ns - self.lossy[peer].probed_ns > _AGAIN_NS else None
