"""Partitions with a conditional write that a replica lacks, each counted by one living node.

Pruning finds them as it looks at all that was written to, first some seconds after the write:
a replica is away, or has not committed what the others have. Of those that lack nothing the
first in the partition's order counts it, so that the numbers of all nodes add up. What was
written just now is on its way everywhere and is not counted.
"""

from collections import Counter

from anel.env import NodeId
from anel.paxos.acceptor import Acceptor
from anel.paxos.unpruned import CALM_MS, LATER_MS


class Lagging:
    """Those that this node counts.

    Args:
        acceptor: The node's.

    Attributes:
        healed: How many have reached all replicas since, or were another's to count.
        wait_ms: So long it takes at most until one that lacks nothing any more is found out.
    """

    __slots__ = ("_acceptor", "_lacking", "healed", "wait_ms")

    def __init__(self, acceptor: Acceptor) -> None:
        self._acceptor = acceptor
        self._lacking: dict[bytes, tuple[NodeId, ...]] = {}
        self.healed = 0
        self.wait_ms = LATER_MS + CALM_MS

    def __len__(self) -> int:
        """Count them."""
        return self._reckon(len(self._lacking))

    def note(self, prefix: bytes, lacking: tuple[NodeId, ...]) -> None:
        """Count a partition, and know who lacks something of it."""
        if prefix in self._lacking or len(self._lacking) < self._acceptor.unpruned.count_max:
            self._lacking[prefix] = lacking

    def forget(self, prefix: bytes) -> None:
        """All replicas have all of it, or another node counts it."""
        self.healed += self._lacking.pop(prefix, None) is not None

    def targets(self) -> dict[NodeId, int]:
        """Count those that each node lacks something of."""
        counts: dict[NodeId, int] = {}
        for lacking, count in Counter(self._lacking.values()).items():
            for node in lacking:
                counts[node] = counts.get(node, 0) + count
        return {node: self._reckon(count) for node, count in counts.items()}

    def _reckon(self, count: int) -> int:
        """Take those beyond what is remembered to be like the others."""
        unpruned, known = self._acceptor.states.unpruned, self._acceptor.unpruned
        if unpruned > known.count_max and known:
            return count * unpruned // len(known)
        return count
