"""One mutation of a logged batch: a write that also tells when its replicas are taken care of.

A replica is taken care of once it holds the mutation durably or a hint for it is kept; a batch
leaves the batch log when that is so of all replicas of all its mutations (CORRECTNESS 5).
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple, TypeAlias

from anel.coordinator.services import Services
from anel.coordinator.write import WriteOperation, Written
from anel.data.consistency import ConsistencyLevel
from anel.data.schema.schema import Keyspace
from anel.env import NodeId
from anel.internode.messages import Status


class Delivery(NamedTuple):
    """How far one mutation of a batch was delivered.

    Attributes:
        is_whole: Every replica holds it, or a hint for it is kept.
        has_hints: Hints were needed.
        is_here_alone: It lies on this node's disk and nowhere else, as a row or as hints.
    """

    is_whole: bool
    has_hints: bool
    is_here_alone: bool


Delivered: TypeAlias = Callable[[Delivery], None]
"""Called once."""

# A recovering replica holds it durably; one where the row grew too large, or that purged what
# is newer, never will.
_DELIVERED = tuple(map(int, (Status.OK, Status.RECOVERING, Status.TOO_LARGE, Status.TOO_OLD)))


class BatchWrite(WriteOperation):
    """One mutation of a logged batch.

    Args:
        services: The coordinator's.
        keyspace: Of the mutation's table.
        mutation: The mutation.
        level: W.
        done: Gets the outcome, as of any write.
        delivered: Called once, then or later.
        server_stamped: As `Coordinator.write` has it.
    """

    __slots__ = ("_delivered", "_ended", "_has_hints", "_hints_owed", "_holders", "_told")

    def __init__(
        self,
        services: Services,
        keyspace: Keyspace,
        mutation: bytes,
        level: ConsistencyLevel,
        *,
        done: Written,
        delivered: Delivered,
        server_stamped: bool,
    ) -> None:
        super().__init__(
            services, keyspace, mutation, level, done=done, server_stamped=server_stamped
        )
        self._delivered = delivered
        self._holders: dict[NodeId, bool] = {}  # Whether they hold it, or a hint for them is.
        self._has_hints = False
        self._hints_owed = 0
        self._ended = False
        self._told = False

    def _take(self, peer: NodeId, status: int, dominant: int) -> None:
        if peer in self._waiting and status in _DELIVERED:
            self._holders[peer] = True
        super()._take(peer, status, dominant)

    def _hint(self, node: NodeId) -> None:
        self._hints_owed += 1
        super()._hint(node)

    def _hinted(self, node: NodeId, kept: bool) -> None:
        self._hints_owed -= 1
        if kept:
            self._holders.setdefault(node, False)
            self._has_hints = True
        if self._ended:
            self._report_delivery()

    def _new_round(self) -> None:
        self._holders = {}  # What they hold is hidden there, or of another ring view.
        super()._new_round()

    def _refuse_unavailable(self, replicas: tuple[NodeId, ...], able: Sequence[NodeId]) -> None:
        super()._refuse_unavailable(replicas, able)
        self._ended = True
        self._report_delivery()

    def _finish(self) -> None:
        super()._finish()
        self._ended = True
        self._report_delivery()

    def _report_delivery(self) -> None:
        if not self._told and not self._hints_owed:
            self._told = True
            replicas = self._replicas()
            is_delivered = bool(replicas) and all(node in self._holders for node in replicas)
            elsewhere = [node for node in self._holders if node != self._services.self_id]
            self._delivered(
                Delivery(
                    is_delivered,
                    self._has_hints,
                    self._has_hints and not any(self._holders[node] for node in elsewhere),
                )
            )
