"""One question to all acceptors of a partition, this node among them, answered within a round.

Each acceptor's answer is taken once; a broken link is an answer too. Who asked ends the round
when it has heard enough; what comes later is dropped. Without an end the round is late after
PAXOS_ROUND_MS, or twice as long each time that it is begun anew for being late.
"""

from collections.abc import Callable, Collection, Sequence
from typing import Generic, NamedTuple, TypeVar

from anel.coordinator.services import Services
from anel.env import NodeId
from anel.internode.messages import Status
from anel.limits import PAXOS_ROUND_MS, PAXOS_ROUND_MS_MAX

T = TypeVar("T")


class Scope(NamedTuple):
    """Who takes part in a partition's rounds.

    Attributes:
        epoch: Of the ring view that says so.
        acceptors: All replicas, or those of this datacenter under LOCAL_SERIAL.
        required: A quorum of them.
        truncated_at: Of the table.
        others: The replicas that take no part.
        sides: Of a range on the move: its old and its new acceptors, each with its quorum. A
            quorum of both is needed then (CORRECTNESS 21).
        while_refilled: They take part also while their stores' rows are on their way back.
    """

    epoch: int
    acceptors: tuple[NodeId, ...]
    required: int
    truncated_at: int
    others: tuple[NodeId, ...] = ()
    sides: tuple[tuple[tuple[NodeId, ...], int], ...] = ()
    while_refilled: bool = False

    def is_met_by(self, nodes: Collection[NodeId]) -> bool:
        """Return whether these acceptors are a quorum."""
        if not self.sides:
            return len(nodes) >= self.required
        return all(
            sum(node in side for node in nodes) >= required for side, required in self.sides
        )

    def is_lost_without(self, nodes: Collection[NodeId]) -> bool:
        """Return whether there is no quorum without these acceptors."""
        return not self.is_met_by([node for node in self.acceptors if node not in nodes])


class Rpc(NamedTuple, Generic[T]):
    """What to ask, and how answers are read.

    Attributes:
        message: Builds the message from a request id.
        here: Asks this node's own acceptor.
        unpack: Reads an answer.
        lost: Stands for the answer of one whose link broke.
    """

    message: Callable[[int], bytes]
    here: Callable[[Callable[[T], None]], None]
    unpack: Callable[[bytes], T]
    lost: T


class Round(Generic[T]):
    """A question under way."""

    __slots__ = (
        "_late",
        "_message",
        "_request",
        "_rpc",
        "_services",
        "_take",
        "_timeout_ms",
        "_waiting",
        "is_over",
    )

    def __init__(
        self,
        services: Services,
        rpc: Rpc[T],
        *,
        take: Callable[[NodeId, T], None],
        late: Callable[[], None],
        lateness: int = 0,
    ) -> None:
        self._services = services
        self._rpc = rpc
        self._take = take
        self._late = late
        self._waiting: list[NodeId] = []
        self.is_over = False
        self._timeout_ms = min(PAXOS_ROUND_MS << lateness, PAXOS_ROUND_MS_MAX)
        self._request = 0
        self._message = b""

    def ask(self, acceptors: Sequence[NodeId]) -> None:
        """Ask them: the others first, for this node's answer may wait for its disk."""
        self._request = self._services.requests.start(self, self._timeout_ms)
        self._message = self._rpc.message(self._request)
        self.ask_also(acceptors)

    def ask_also(self, acceptors: Sequence[NodeId]) -> None:
        """Ask further ones, within the time that is left."""
        services = self._services
        self_id, message = services.self_id, self._message
        self._waiting += acceptors
        unreached = [
            node
            for node in acceptors
            if node != self_id and not services.env.send(node, message)
        ]
        if self_id in acceptors:
            self._rpc.here(self._take_here)
        for node in unreached:
            self.on_link_down(node)

    def end(self) -> None:
        """Hear no more."""
        self.is_over = True
        self._services.requests.finish(self._request)

    def _take_here(self, answer: T) -> None:
        self._answered(self._services.self_id, answer)

    def on_reply(self, peer: NodeId, message: bytes) -> None:
        """Take an acceptor's answer."""
        self._answered(peer, self._rpc.unpack(message))

    def on_link_down(self, peer: NodeId) -> None:
        """Count one whose answer will not come."""
        self._answered(peer, self._rpc.lost)

    def on_deadline(self) -> None:
        """Too few answered in time."""
        if not self.is_over:
            self.is_over = True
            self._late()

    def _answered(self, peer: NodeId, answer: T) -> None:
        if self.is_over or peer not in self._waiting:
            return
        self._waiting.remove(peer)
        if getattr(answer, "status", None) is Status.WRONG_EPOCH:
            self._services.ring.pull(peer)
        self._take(peer, answer)
