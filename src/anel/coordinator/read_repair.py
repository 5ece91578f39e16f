"""Blocking read repair: R replicas store the merged rows durably before the read returns.

Each mutation has its own request id, so a duplicate ack counts once. If a replica fails or is
slow, the next candidate is sent all rows that differed.

Source: CORRECTNESS 10; Cassandra's blocking read repair.
"""

from collections.abc import Sequence
from typing import Protocol

from anel.coordinator.services import Services
from anel.env import NodeId
from anel.internode.messages import MUTATE_REPLY, Origin, Status, pack_mutate
from anel.internode.requests import Pending


class Repaired(Pending, Protocol):
    """The read that is waiting for a repair."""

    def on_repaired(self) -> None:
        """Called when enough replicas have the merged rows."""

    def on_repair_failed(self, refusals: list[tuple[NodeId, Status]]) -> None:
        """Called when too few replicas are left; `refusals` lists their statuses."""

    def on_repair_at_wrong_epoch(self, peer: NodeId) -> None:
        """Called when a replica has another ring view, so that the read must restart."""


class ReadRepair:
    """Writes the merged rows of one read to its stale replicas.

    Args:
        parent: The read. Acks arrive through it, and its deadline ends the repair.
        epoch: The epoch of the ring view under which the rows were read.
        missing: How many more replicas need the merged rows; at least 1.
        spares: Replicas that have not replied to the read, which can replace failed ones. The repair
            removes them from this list as it uses them.
        whole: The mutations to send to a spare: all rows that differed, since its state is unknown.
    """

    __slots__ = (
        "_epoch",
        "_owed",
        "_parent",
        "_refusals",
        "_services",
        "_spares",
        "_targets",
        "_whole",
        "missing",
    )

    def __init__(
        self,
        services: Services,
        parent: Repaired,
        epoch: int,
        missing: int,
        spares: list[NodeId],
        whole: list[bytes],
    ) -> None:
        self._services = services
        self._parent = parent
        self._epoch = epoch
        self.missing = missing
        self._spares = spares
        self._whole = whole
        self._targets: dict[int, NodeId] = {}
        self._owed: dict[NodeId, int] = {}
        self._refusals: list[tuple[NodeId, Status]] = []

    def start(self, lacking: Sequence[tuple[NodeId, list[bytes]]]) -> None:
        """Send each stale replica the mutations that it lacks."""
        for node, mutations in lacking:
            # Count all before sending any, since the local replica may ack at once.
            self._owed[node] = len(mutations)
        for node, mutations in lacking:
            self._send(node, mutations)

    def widen(self) -> None:
        """Send all mutations to a spare replica, because another is slow or has failed."""
        if self.missing > 0 and self._spares:
            node = self._spares.pop(0)
            self._owed[node] = len(self._whole)
            self._send(node, self._whole)

    def on_reply(self, message: bytes) -> None:
        """Handle an ack or a refusal."""
        _, request, status = MUTATE_REPLY.unpack_from(message)
        self._take(request, Status(status))

    def on_link_down(self, peer: NodeId) -> None:
        """Replace a replica whose link broke."""
        if peer in self._owed:
            self._lose(peer)

    def close(self) -> None:
        """Stop waiting for acks. Mutations already sent may still be applied, which is harmless."""
        for request in self._targets:
            self._services.requests.finish(request)
        self._targets = {}
        self._owed = {}
        self.missing = 0

    def _send(self, node: NodeId, mutations: list[bytes]) -> None:
        services = self._services
        for mutation in mutations:
            if node not in self._owed:
                return  # The replica has failed, or the repair has ended.
            request = services.requests.again(self._parent)
            self._targets[request] = node
            services.counters.repairs_sent += 1
            if node == services.self_id:
                self._write_here(request, mutation)
            elif not services.env.send(
                node, pack_mutate(request, self._epoch, Origin.REPAIR, mutation)
            ):
                self._lose(node)
                return

    def _write_here(self, request: int, mutation: bytes) -> None:
        def on_ack(status: Status, dominant: int | None) -> None:
            del dominant
            self._take(request, status)

        self._services.replica.mutate(self._epoch, Origin.REPAIR, mutation, on_ack)

    def _take(self, request: int, status: Status) -> None:
        node = self._targets.pop(request, None)
        if node is None:
            return
        self._services.requests.finish(request)
        if status is Status.WRONG_EPOCH:
            self._parent.on_repair_at_wrong_epoch(node)
            return
        if status is not Status.OK:
            self._refusals.append((node, status))
            self._lose(node)
            return
        self._owed[node] -= 1
        if not self._owed[node]:
            del self._owed[node]
            self.missing -= 1
            if self.missing == 0:
                self._parent.on_repaired()

    def _lose(self, node: NodeId) -> None:
        del self._owed[node]
        for request in [each for each, target in self._targets.items() if target == node]:
            del self._targets[request]
            self._services.requests.finish(request)
        if self.missing > len(self._owed):
            self.widen()
        if self.missing > len(self._owed):
            self.missing = 0
            self._parent.on_repair_failed(self._refusals)
