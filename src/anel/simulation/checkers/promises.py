"""Checks that acknowledged writes stay on a quorum while the ring changes (CORRECTNESS 21).

    at the acknowledgement    a majority of the old replicas holds the write; so does a majority
                              of the new ones, if the coordinator knows of the change
    when a change has ended   a majority of the new replicas holds it

The second check catches a change that ends too early, long before a client would happen to read
that row from exactly the replicas that lack it.
"""

from collections.abc import Sequence

from anel.data import mutation
from anel.data.replication import Replication
from anel.env import NodeId
from anel.node.node import Node
from anel.ring.token_map import TokenMap
from anel.simulation.ring import PLAIN, SimulatedRing

TOKEN = slice(mutation.TABLE_SIZE, mutation.TABLE_SIZE + 8)


class Promises:
    """Tracks the last write of each row that was acknowledged at QUORUM or above.

    Args:
        ring: The ring to check, which also collects the complaints.
    """

    def __init__(self, ring: SimulatedRing) -> None:
        self._ring = ring
        self._kept: dict[bytes, tuple[bytes, bytes]] = {}
        self._epoch = 0
        self._latest: tuple[TokenMap, Replication] | None = None
        ring.watchers.append(self._ring_changed)

    def acknowledged(
        self, through: Node, epoch: int, written: tuple[bytes, bytes, bytes]
    ) -> None:
        """Check a write at the moment of its acknowledgement, and remember it.

        Args:
            through: The coordinator.
            epoch: The coordinator's epoch when the request began. Acknowledgements from an
                earlier epoch are valid until the change ends.
            written: The row's store key, its suffix within the partition, and the value.
        """
        key, *record = written
        self._kept[key] = record[0], record[1]
        if self._latest is None:
            return
        # The latest view, which the coordinator may not have yet.
        latest, replication = self._latest
        sides = latest.sides(_token(key), replication)
        if sides is None:
            self._judge(key, latest.replicas(_token(key), replication), "acknowledged")
            return
        self._judge(key, sides.old, "acknowledged")
        if through.ring.epoch == epoch == self._epoch:
            self._judge(key, sides.new, "acknowledged")

    def _ring_changed(self, node: Node) -> None:
        view = node.ring.view
        if view.epoch <= self._epoch or node.schema.keyspace(PLAIN) is None:
            return  # A node that lost its disk may learn the ring before the schema.
        self._epoch = view.epoch
        self._latest = node.ring.token_map, self._replication(node)
        if view.change is None:
            self.judge(node, f"the ring changed to epoch {view.epoch}")

    def judge(self, node: Node, when: str) -> None:
        """Check that every remembered write is on a quorum of the replicas that `node` knows."""
        for key in self._kept:
            self._judge(key, node.ring.replicas(_token(key), self._replication(node)), when)

    def _replication(self, node: Node) -> Replication:
        """Return the replication according to the ring's view; the schema may lag behind it."""
        keyspace = node.schema.keyspace(PLAIN)
        assert keyspace is not None
        return node.schema.placement_of(keyspace)

    def _judge(self, key: bytes, replicas: Sequence[NodeId], when: str) -> None:
        holders = self._ring.holders(key, *self._kept[key], among=replicas)
        if holders <= len(replicas) // 2:
            self._ring.complaints.append(
                f"row {key[TOKEN.stop :]!r}: {when}, and {holders} of {len(replicas)} replicas "
                "durably hold what was acknowledged"
            )


def _token(key: bytes) -> int:
    return int.from_bytes(key[TOKEN], "big") - mutation.TOKEN_BIAS
