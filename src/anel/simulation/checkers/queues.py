"""Checks the history of SQS queues that were emptied in the end.

Every message has a body of its own. A delivery shows how often its message was received, so the
checker knows which receipt was the latest, even where the responses of some receives were lost.

Every acknowledged message is delivered by each queue that should get it, or by its dead-letter
queue, until a client deletes it. None is delivered after its deletion, or while it is invisible if
all clocks are right. A FIFO queue stores each message once, and keeps the order of its group.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import combinations, pairwise
from math import inf
from typing import NamedTuple

from anel.doors.aws.sqs.commands import is_fifo
from anel.limits import NS_PER_S

_ROUNDING_NS = 2_000_000  # Nodes read their clocks in milliseconds.


class Route(NamedTuple):
    """The queue to which another queue's messages may move.

    Dead letters move after `receives_max` receives. For a redrive, `receives_max` is None.
    """

    target: str
    receives_max: int | None = None


@dataclass(slots=True)
class Call:
    """One client request with all its tries. Unless it succeeded, it has no end time."""

    operation: str
    subject: str
    began_ns: int
    ended_ns: float = inf
    through: list[int] = field(default_factory=list)
    outcome: str = "unknown"

    @property
    def is_done(self) -> bool:
        return self.ended_ns < inf

    def __str__(self) -> str:
        return f"{self.operation} {self.subject}: {self.outcome}"


class Sending(NamedTuple):
    """A sent or published message, paired with one queue that must receive it."""

    call: Call
    queue: str
    body: str
    group: str = ""


@dataclass(slots=True)
class Delivery:
    """A message that a client received, and what the client then tried to do with it.

    Attributes:
        receives: Its ApproximateReceiveCount.
        sequence: Its SequenceNumber, in a FIFO queue.
        visibility_s: The shortest visibility timeout that the client asked for.
    """

    call: Call
    queue: str
    body: str
    id: str
    receives: int
    sequence: int
    group: str
    visibility_s: int
    handle: str
    deletion: Call | None = None

    def __str__(self) -> str:
        return f"{self.body} (receive {self.receives})"


class QueueHistory:
    """The sends and deliveries of one run.

    Args:
        routes: The route of each source queue.
        has_true_clocks: No clock was ever wrong, so visibility timeouts can be checked.
    """

    def __init__(self, routes: Mapping[str, Route], *, has_true_clocks: bool) -> None:
        self._routes = routes
        self._has_true_clocks = has_true_clocks
        self.sendings: list[Sending] = []
        self.deliveries: list[Delivery] = []

    def check(self) -> list[str]:
        """Return the violations."""
        sent = {
            (queue, sending.body): sending
            for sending in self.sendings
            for queue in self._path(sending.queue)
        }
        found: dict[tuple[str, str], list[Delivery]] = {key: [] for key in sent}
        complaints = []
        for each in self.deliveries:
            if (each.queue, each.body) in found:
                found[each.queue, each.body].append(each)
            else:
                complaints.append(
                    f"{each.queue} delivered {each.body}, which was not sent to it"
                )
        for sending in self.sendings:
            path = [found[queue, sending.body] for queue in self._path(sending.queue)]
            complaints += self._check_message(sending, [d for each in path for d in each])
        for queue in filter(is_fifo, dict.fromkeys(each.queue for each in self.deliveries)):
            complaints += self._check_order(queue, sent)
        complaints += self._check_common_order()
        return list(dict.fromkeys(complaints))

    def lost_by_restore(
        self, restored: QueueHistory, began_ns: int, ended_ns: int
    ) -> list[str]:
        """Return a complaint for each message that a backup, taken between two times, has lost.

        `restored` has the deliveries that emptied the restored queues. Nothing else is checked,
        because receives that overlap the backup cannot be judged.
        """
        deleted = [d for d in self.deliveries if d.deletion and d.deletion.began_ns < ended_ns]
        found = {(each.queue, each.body) for each in (*restored.deliveries, *deleted)}
        return [
            f"{each.queue} lost {each.body}"
            for each in self.sendings
            if each.call.ended_ns < began_ns
            and not any((queue, each.body) in found for queue in self._path(each.queue))
        ]

    def _path(self, queue: str) -> list[str]:
        route = self._routes.get(queue)
        return [queue, *(self._path(route.target) if route else ())]

    def _check_message(self, sending: Sending, deliveries: Sequence[Delivery]) -> Iterator[str]:
        copies: dict[tuple[str, str], list[Delivery]] = {}
        for each in sorted(deliveries, key=lambda delivery: delivery.receives):
            copies.setdefault((each.queue, each.id), []).append(each)
        copies_max = 1 if is_fifo(sending.queue) else len(sending.call.through)
        for queue in self._path(sending.queue):
            if (count := sum(name == queue for name, _ in copies)) > copies_max:
                yield f"{queue} has {count} copies of {sending.body}"
        for (queue, message_id), copy in copies.items():
            yield from self._check_copy(copy)
            route = self._routes.get(queue)
            if route and route.receives_max and copy[-1].receives > route.receives_max:
                yield f"{queue} delivered {copy[-1]}, which is a dead letter"
            dead = route and copies.get((route.target, message_id))
            if dead and any(self._was_deleted_in_time(each, copy) for each in copy):
                yield f"{dead[0].queue} delivered {dead[0]} after its deletion"
        for each in deliveries:
            for route in self._routes.values():
                if route.target == each.queue and each.receives <= (route.receives_max or 0):
                    yield f"{each.queue} got {each} too early"
        if sending.call.is_done and not any(map(_may_be_deleted, copies.values())):
            yield f"{sending.queue} lost {sending.body}"

    def _check_copy(self, copy: Sequence[Delivery]) -> Iterator[str]:
        """Check one queue's deliveries of one stored message, sorted by their receive counts."""
        for first, second in combinations(copy, 2):
            queue = first.queue
            if first.receives == second.receives:
                yield f"{queue} delivered {first} twice"
            elif second.call.ended_ns < first.call.began_ns:
                yield f"{queue} delivered {second} before {first}"
            elif self._has_true_clocks and second.call.ended_ns < _visible_ns(first):
                yield f"{queue} delivered {second} while it was invisible"
            elif self._was_deleted_in_time(first, [first]) or _was_deleted_before(
                first, second
            ):
                yield f"{queue} delivered {second} after its deletion"

    def _was_deleted_in_time(self, delivery: Delivery, hiding: Sequence[Delivery]) -> bool:
        """Return whether a deletion was acknowledged before all of `hiding` had timed out."""
        deletion = delivery.deletion
        is_in_time = deletion is not None and deletion.ended_ns < max(map(_visible_ns, hiding))
        return self._has_true_clocks and is_in_time

    def _check_order(
        self, queue: str, sent: Mapping[tuple[str, str], Sending]
    ) -> Iterator[str]:
        deliveries = [
            each
            for each in self.deliveries
            if each.queue == queue and (queue, each.body) in sent
        ]
        gone_ns: dict[str, float] = {}  # The earliest time at which each message may have left.
        for each in self.deliveries:
            if each.queue == queue and each.deletion:
                gone_ns[each.body] = min(gone_ns.get(each.body, inf), each.deletion.began_ns)
            elif each.queue in self._path(queue)[1:]:
                gone_ns[each.body] = 0
        together = {(id(each.call), each.body): n for n, each in enumerate(deliveries)}
        groups: dict[str, list[Delivery]] = {}
        for each in deliveries:
            groups.setdefault(each.group, []).append(each)
        for position, later in enumerate(deliveries):
            for earlier in groups[later.group]:
                if earlier.sequence >= later.sequence:
                    continue
                if (
                    sent[queue, later.body].call.ended_ns
                    < sent[queue, earlier.body].call.began_ns
                ):
                    yield f"{queue} stored {earlier.body} before {later.body}, out of order"
                is_ahead = together.get((id(later.call), earlier.body), inf) < position
                if not is_ahead and gone_ns.get(earlier.body, inf) > later.call.ended_ns:
                    yield f"{queue} let {later.body} overtake {earlier.body}"

    def _check_common_order(self) -> Iterator[str]:
        """Check that the FIFO queues of a topic have stored each group in one order."""
        direct = {(each.queue, each.body) for each in self.sendings if is_fifo(each.queue)}
        groups: dict[str, dict[str, dict[str, int]]] = {}  # Sequence numbers by queue and body.
        for each in self.deliveries:
            if (each.queue, each.body) in direct:
                queues = groups.setdefault(each.group, {})
                queues.setdefault(each.queue, {})[each.body] = each.sequence
        for queues in groups.values():
            for (queue, own), (other, its) in combinations(queues.items(), 2):
                common = sorted(own.keys() & its.keys(), key=own.__getitem__)
                for first, second in pairwise(common):
                    if its[first] > its[second]:
                        yield f"{queue} and {other} differ in the order of {first} and {second}"


def _visible_ns(delivery: Delivery) -> int:
    """Return the earliest time at which a delivered message may be visible again."""
    return delivery.call.began_ns + delivery.visibility_s * NS_PER_S - _ROUNDING_NS


def _was_deleted_before(first: Delivery, second: Delivery) -> bool:
    """Return whether a message was deleted before a later delivery."""
    # A standard queue accepts an older receipt, and a FIFO queue refuses it.
    deletion = first.deletion
    return deletion is not None and deletion.ended_ns <= second.call.began_ns


def _may_be_deleted(copy: Sequence[Delivery]) -> bool:
    """Return whether a client tried to delete a message with a receipt that may have been valid."""
    if not is_fifo(copy[0].queue):
        return any(each.deletion is not None for each in copy)
    return any(
        each.deletion is not None
        and not any(
            other.receives > each.receives and other.call.ended_ns <= each.deletion.began_ns
            for other in copy
        )
        for each in copy
    )
