"""Finishes the open Paxos rounds in a range of a serial table, before a scan reads it.

::

    ask all replicas of the range for the partitions with an accepted, uncommitted value
    finish those partitions (`PartitionFinish`)
    then read from the replicas that have replied

A value that was chosen before the read was accepted by a quorum, and so by at least one of the
replicas that reply. That replica has the value in its rows, or names the partition, or has seen
a later value chosen. In the last case another of them has accepted the later value, and with it
committed this one. The rows therefore include every write that was acknowledged before the read
began, but they need not be a snapshot.

Source: CORRECTNESS 11, 15 and 16.
"""

from collections import deque
from collections.abc import Callable, Iterable
from typing import Annotated, TypeAlias

from msgspec import Meta, Struct

from anel.coordinator.services import Failure, Services
from anel.data.consistency import ConsistencyLevel
from anel.env import NodeId
from anel.errors import AnelError, ReadFailed, ReadTimeout, RequestFailed, RequestRefused
from anel.internode.messages import MessageType, Status, body_of, pack_control
from anel.limits import PAXOS_PENDING_AT_ONCE, PAXOS_ROUND_MS
from anel.paxos.round import Scope
from anel.programs.port import RangeFinished

AT_ONCE = 16  # Partitions that are being finished.
GRACE_MS = 20  # For the replicas that have not answered when a quorum has.

FinishPartition: TypeAlias = Callable[[bytes, Callable[[AnelError | None], None]], None]


class AskPending(Struct, array_like=True, frozen=True):
    """PAXOS_PENDING: asks which partitions with start <= store key < end have an open round."""

    epoch: int
    start: bytes
    end: bytes


class PendingAnswer(Struct, array_like=True, frozen=True):
    """The reply to PAXOS_PENDING: the partitions with an accepted, uncommitted value.

    Attributes:
        status: OK, or the reason why the acceptor does not take part.
        prefixes: Store prefixes of partitions.
        more: Whether further partitions did not fit.
    """

    status: Status
    prefixes: Annotated[list[bytes], Meta(max_length=PAXOS_PENDING_AT_ONCE)]
    more: bool


class RangeFinish:
    """Finishes the pending proposals of one range.

    Args:
        scope: The replicas, which are the same throughout the range.
        level: SERIAL or LOCAL_SERIAL.
        extent: The range, as start <= store key < end.
        here: Asks this node's own acceptor.
        finish_pending: Finishes one partition.
        done: Called once.
    """

    def __init__(
        self,
        services: Services,
        scope: Scope,
        level: ConsistencyLevel,
        *,
        extent: tuple[bytes, bytes],
        here: Callable[[AskPending], PendingAnswer],
        finish_pending: FinishPartition,
        done: RangeFinished,
    ) -> None:
        self._services = services
        self._scope = scope
        self._level = level
        self._extent = extent
        self._here = here
        self._finish_pending = finish_pending
        self._done = done
        self._request = 0
        self._waiting: list[NodeId] = []
        self._answered: dict[NodeId, PendingAnswer] = {}
        self._queue: deque[bytes] = deque()
        self._finishing = 0
        self._is_refused = False
        self._has_ended_asking = False
        self._has_ended = False

    def start(self) -> None:
        """Send PAXOS_PENDING to the range's live replicas."""
        services = self._services
        asked = AskPending(self._scope.epoch, *self._extent)
        self._request = services.requests.start(self, PAXOS_ROUND_MS)
        message = pack_control(MessageType.PAXOS_PENDING, self._request, asked)
        self_id = services.self_id
        self._waiting = [
            node
            for node in self._scope.acceptors
            if node == self_id
            or (services.liveness.is_alive(node) and services.env.send(node, message))
        ]
        if self_id in self._waiting:
            self._take(self_id, self._here(asked))
        elif not self._waiting:
            self._go_on()

    def on_reply(self, peer: NodeId, message: bytes) -> None:
        self._take(peer, body_of(message, PendingAnswer))

    def on_link_down(self, peer: NodeId) -> None:
        """Stop waiting for a replica whose link broke."""
        if peer in self._waiting:
            self._waiting.remove(peer)
            self._look()

    def on_deadline(self) -> None:
        """Continue with the replies that have arrived."""
        self._go_on()

    def _take(self, peer: NodeId, answer: PendingAnswer) -> None:
        if peer not in self._waiting or self._has_ended_asking:
            return
        self._waiting.remove(peer)
        if answer.status is Status.OK:
            self._answered[peer] = answer
            if self._scope.is_met_by(self._answered) and self._waiting:
                self._services.env.set_timer(GRACE_MS, self._go_on)
        elif answer.status is Status.WRONG_EPOCH:
            self._is_refused = True
            self._services.ring.pull(peer)
        elif answer.status is Status.OVERLOADED:
            self._is_refused = True
        self._look()

    def _look(self) -> None:
        if not self._waiting:
            self._go_on()

    def _go_on(self) -> None:
        """Stop asking; finish the reported partitions, or fail if no quorum has replied."""
        if self._has_ended_asking:
            return
        self._has_ended_asking = True
        self._services.requests.finish(self._request)
        if not self._scope.is_met_by(self._answered):
            if self._is_refused:
                self._end(())
                return
            self._end(ReadTimeout(self._level, self._scope.required, len(self._answered)))
            return
        named = (prefix for answer in self._answered.values() for prefix in answer.prefixes)
        self._queue.extend(dict.fromkeys(named))
        self._pump()

    def _pump(self) -> None:
        while self._queue and self._finishing < AT_ONCE and not self._has_ended:
            self._finishing += 1
            self._finish_pending(self._queue.popleft(), self._finished)
        if not self._queue and not self._finishing:
            self._finish()

    def _finished(self, failure: AnelError | None) -> None:
        self._finishing -= 1
        if failure is None:
            self._pump()
        elif isinstance(failure, (RequestRefused, RequestFailed)):
            self._end(failure)
        else:
            self._end(ReadFailed(str(failure), self._level, self._scope.required, 0))

    def _finish(self) -> None:
        if any(answer.more for answer in self._answered.values()):
            again = RangeFinish(
                self._services,
                self._scope,
                self._level,
                extent=self._extent,
                here=self._here,
                finish_pending=self._finish_pending,
                done=self._done,
            )
            self._has_ended = True
            self._services.env.post(again.start)
        else:
            self._end(tuple(self._answered))

    def _end(self, outcome: tuple[NodeId, ...] | Failure) -> None:
        if not self._has_ended:
            self._has_ended = True
            self._done(outcome)


def answer_of(prefixes: Iterable[bytes], count_max: int) -> PendingAnswer:
    """Return a reply with at most `count_max` of the prefixes."""
    found = list(prefixes)
    return PendingAnswer(Status.OK, found[:count_max], len(found) > count_max)
