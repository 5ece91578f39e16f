"""Where acknowledged writes must be while the ring changes (CORRECTNESS 21).

    when it is answered       on a majority of its replicas, also where its coordinator has not
                              heard of the latest change; of both sides, once it has
    when a change has ended   on a majority of the replicas that answer from now on

The second is what a change that ends too early breaks, long before any client happens to read
exactly that row from exactly the replicas that lack it.
"""

from collections.abc import Sequence

from anel.data import mutation
from anel.data.replication import Replication
from anel.env import NodeId
from anel.node.node import Node
from anel.ring.token_map import TokenMap
from anel.simulation.ring import SimulatedRing

TOKEN = slice(mutation.TABLE_SIZE, mutation.TABLE_SIZE + 8)


class Promises:
    """What was acknowledged at QUORUM or above, and lies under no later promise.

    Args:
        ring: Whose machines hold it; complaints go there.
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
        """Judge a write at the instant of its answer, and keep it in mind.

        Args:
            through: The coordinator.
            epoch: Its epoch when it was asked: answers of a former one are as good, until the
                change ends.
            written: The row's store key, its part after the partition's, and the value.
        """
        key, *record = written
        self._kept[key] = record[0], record[1]
        if self._latest is None:
            return
        latest, replication = self._latest  # Where the coordinator may know of others.
        sides = latest.sides(_token(key), replication)
        if sides is None:
            self._judge(key, latest.replicas(_token(key), replication), "acknowledged")
            return
        self._judge(key, sides.old, "acknowledged")
        if through.ring.epoch == epoch == self._epoch:
            self._judge(key, sides.new, "acknowledged")

    def _ring_changed(self, node: Node) -> None:
        view = node.ring.view
        if view.epoch <= self._epoch or node.schema.keyspace(self._ring.plain_keyspace) is None:
            return  # Who lost its disk may hear of the ring before it hears of the schema.
        self._epoch = view.epoch
        self._latest = node.ring.token_map, self._replication(node)
        if view.change is None:
            self.judge(node, f"the ring changed to epoch {view.epoch}")

    def judge(self, node: Node, when: str) -> None:
        """Look for all that is promised on the replicas that a node knows."""
        for key in self._kept:
            self._judge(key, node.ring.replicas(_token(key), self._replication(node)), when)

    def _replication(self, node: Node) -> Replication:
        """Return where copies are by the ring's view, which the schema may not have seen yet."""
        keyspace = node.schema.keyspace(self._ring.plain_keyspace)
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
