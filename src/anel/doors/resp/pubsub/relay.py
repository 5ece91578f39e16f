"""Takes this node's messages and events to the leader of Redis's only group, which sends them.

::

    the leader answers            with the number of subscribers on all nodes
    it is deposed, or silent      try again under the same id, at its successor
    no majority, or no answer     send to all nodes from here: messages need no leader, but then
    within five seconds           have no common order

Source: docs/design/redis-scripts.md#one-order-for-messages-and-events.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

import msgspec

from anel.doors.kit.peer_calls import DoorCalls
from anel.doors.resp.pubsub.news import Counts, Item, News, NewsId
from anel.doors.resp.pubsub.sequencer import Leader, Sequencer
from anel.env import Env, NodeId
from anel.limits import MIB

_CALLS = "message relay"
_RETRY_MS = 20  # An election then delays a message by little more than its own length.
_TIMEOUT_NS = 5_000_000_000  # A quiet group notices a silent leader after two seconds.
# A leader may wait for a silent node twice: to take over, and for the message itself.
_TIMEOUTS_PER_ATTEMPT = 3
# A large batch takes two more round trips to change lanes (`door_order`). A larger one than this
# would outlast a call's timeout on a link of 20 Mbit/s.
_BATCH_BYTES_MAX = MIB
_BATCH_ITEMS_MAX = (
    1_000  # Within one slice of `delivery`, so it is heard before it is answered.
)


class _Outcome(msgspec.Struct, array_like=True, tag=2):
    id: NewsId
    counts: Counts | None


_encode = msgspec.msgpack.Encoder().encode
_read_call = msgspec.msgpack.Decoder(News | _Outcome).decode


@dataclass(slots=True)
class _Pending:
    """Relayed news that awaits its outcome.

    Attributes:
        node: Where the present attempt went, at `sent_ns`; None between attempts.
    """

    news: News
    done: Callable[[Counts], None]
    since_ns: int
    node: NodeId | None = None
    sent_ns: int = 0


class Relay:
    """Both ends of the relay on one node.

    Args:
        stamp: Returns a hybrid timestamp, greater than all earlier ones of this node.
    """

    def __init__(
        self, env: Env, calls: DoorCalls, leader: Leader, own: NodeId, stamp: Callable[[], int]
    ) -> None:
        self._env = env
        self._calls = calls
        self._leader = leader
        self._own = own
        self._own_number = int.from_bytes(own[-8:])
        self._stamp = stamp
        self.sequencer = Sequencer(env, calls, leader, stamp)
        self._pending: dict[NewsId, _Pending] = {}
        self._failures = 0
        self._has_timer = self._has_batch = False
        # After one wait in vain, others get a single attempt until a leader answers, or till then.
        self._no_wait_until_ns = 0
        # Each stands for a command or a check of an expiry, whose number is bounded.
        self._queue: deque[tuple[Item, Callable[[int], None]]] = deque()
        calls.answerers[_CALLS] = self

    @property
    def is_needed(self) -> bool:
        """Whether there are other nodes, and one leader that can give them one order."""
        return self._has_batch or (
            self._calls.count_peers() > 0 and self._leader.has_one_group()
        )

    @property
    def is_leader(self) -> bool:
        """Whether this node gives that order."""
        return self._leader.own_term() > 0 and self._calls.count_peers() > 0

    def new_id(self) -> NewsId:
        return self._stamp(), self._own_number

    def enqueue(self, item: Item, done: Callable[[int], None]) -> None:
        """Send an item after those that were queued before it; `done` gets its subscribers.

        One batch is under way at a time, so that a retry cannot change their order.
        """
        self._queue.append((item, done))
        if not self._has_batch:
            self._has_batch = True
            self._env.post(self._send_batch)  # The other messages of this turn join it.

    def send(self, news: News, done: Callable[[Counts], None]) -> None:
        """Send news at once, so that the link keeps it ahead of this node's later writes."""
        self._pending[news.id] = pending = _Pending(news, done, self._env.now_ns())
        self._attempt(pending, pending.since_ns)
        self._set_timer()

    def _send_batch(self) -> None:
        queue, size_bytes = self._queue, 0
        batch: list[tuple[Item, Callable[[int], None]]] = []
        while queue and size_bytes < _BATCH_BYTES_MAX and len(batch) < _BATCH_ITEMS_MAX:
            batch.append(queue.popleft())
            size_bytes += batch[-1][0].size_bytes
        news = News(self.new_id(), [item for item, _ in batch])
        self.send(news, partial(self._on_batch_sent, batch))

    def _on_batch_sent(
        self, batch: list[tuple[Item, Callable[[int], None]]], counts: Counts
    ) -> None:
        remaining = iter(counts)
        for item, done in batch:
            done(next(remaining) if item.is_message else 0)
        self._has_batch = bool(self._queue)
        if self._has_batch:
            self._env.post(self._send_batch)

    # ------------------------------------------------------------------ finding the leader

    def _attempt(self, pending: _Pending, now_ns: int) -> None:
        node = self._leader.guess(self._failures)
        pending.node, pending.sent_ns = node, now_ns
        if node == self._own:
            self.sequencer.send(pending.news, partial(self._on_outcome, node, pending.news.id))
        elif node is not None:
            self._calls.tell(_CALLS, _encode(pending.news), [node])

    def _on_outcome(self, node: NodeId, id_: NewsId, counts: Counts | None) -> None:
        pending = self._pending.get(id_)
        if pending is None:
            return
        if counts is not None:
            del self._pending[id_]
            self._no_wait_until_ns = 0
            pending.done(counts)
        elif node == pending.node:
            self._fail_attempt(pending)

    def _fail_attempt(self, pending: _Pending) -> None:
        self._failures += pending.node == self._leader.guess(self._failures)
        pending.node, pending.news.dated = None, pending.news.id[0]

    def _set_timer(self) -> None:
        if self._pending and not self._has_timer:
            self._has_timer = True
            self._env.set_timer(_RETRY_MS, self._on_timer)

    def _on_timer(self) -> None:
        self._has_timer = False
        for id_ in list(self._pending):
            if (pending := self._pending.get(id_)) is not None:
                self._retry_if_due(pending, self._env.now_ns())
        self._set_timer()

    def _retry_if_due(self, pending: _Pending, now_ns: int) -> None:
        leader = self._leader
        if pending.node is not None:
            timeout_ns = _TIMEOUTS_PER_ATTEMPT * self._calls.timeout_ms * 1_000_000
            is_deposed = leader.guess(self._failures) != pending.node
            if not is_deposed and now_ns - pending.sent_ns < timeout_ns:
                return
            self._fail_attempt(pending)
        if now_ns - pending.since_ns > _TIMEOUT_NS or now_ns < self._no_wait_until_ns:
            self._no_wait_until_ns = now_ns + _TIMEOUT_NS
        elif leader.has_majority() and leader.has_one_group():
            self._attempt(pending, now_ns)
            return
        del self._pending[pending.news.id]
        self.sequencer.spread(pending.news, pending.done)

    # ------------------------------------------------------------------ other nodes' calls

    def __call__(self, peer: NodeId, message: bytes) -> bytes:
        call = _read_call(message)
        if isinstance(call, News):
            self.sequencer.send(call, partial(self._answer, peer, call.id))
        else:
            self._on_outcome(peer, call.id, call.counts)
        return b""

    def _answer(self, peer: NodeId, id_: NewsId, counts: Counts | None) -> None:
        self._calls.tell(_CALLS, _encode(_Outcome(id_, counts)), [peer])


def relay_of(calls: DoorCalls) -> Relay | None:
    """Return a node's relay. A simulated node has none unless it runs scripts."""
    found = calls.answerers.get(_CALLS)
    return found if isinstance(found, Relay) else None
