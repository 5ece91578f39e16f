"""The requests in flight on this node: routes replies to them, and enforces their deadlines.

A request has no timer of its own. Requests with the same timeout expire in the order in which
they began, so one queue and one timer for each timeout suffice.

After a stall, deadlines have passed while their replies are still unread. The deadlines are then
extended by the length of the stall, so that the replies are read first.
"""

from collections import deque
from itertools import chain
from typing import Protocol

from anel.env import Env, NodeId
from anel.internode.round_trips import RoundTrips
from anel.limits import NS_PER_MS

_STOOD_STILL_NS = 100 * NS_PER_MS  # A loop that is not stalled notices a deadline sooner.
_PAST_NS_MAX = 5_000 * NS_PER_MS  # The longest extension, however often the loop stalls.


class Pending(Protocol):
    """A request that waits for replies. It stops waiting by calling `Requests.finish`."""

    def on_reply(self, peer: NodeId, message: bytes) -> None:
        """Handle one reply, given as the whole message with its type byte."""

    def on_link_down(self, peer: NodeId) -> None:
        """Called when the link to a peer has broken, so that its reply will not come."""

    def on_deadline(self) -> None:
        """Called at the deadline. The request has already been finished by then."""


class Requests:
    """All requests of this node that are waiting for replies.

    Attributes:
        round_trips: How long the peers take to reply at best.
        unreadable: How many replies to polls could not be read.
    """

    def __init__(self, env: Env) -> None:
        self._env = env
        self.round_trips = RoundTrips()
        self.unreadable = 0
        # A reply to this node's previous run may still be under way: were ids counted from 1
        # again, it would be taken for the ack of another request.
        self._next_id = 1 + env.random.getrandbits(62)
        self._waiting: dict[int, Pending] = {}
        self._reserved: set[int] = set()
        self.queues: dict[int, deque[tuple[int, int]]] = {}

    def __len__(self) -> int:
        return len(self._waiting)

    @property
    def last(self) -> int:
        """The id of the latest request, whether or not it has finished."""
        return self._next_id - 1

    @property
    def oldest(self) -> int:
        """The least id of a request that still waits or is reserved; above `last` without any."""
        return min(chain(self._waiting, self._reserved), default=self._next_id)

    def start(self, pending: Pending, timeout_ms: int) -> int:
        """Register a request; its id goes into the messages sent and comes back in replies."""
        request = self._next_id
        self._next_id = request + 1
        self.wait(request, pending, timeout_ms)
        return request

    def wait(self, request: int, pending: Pending, timeout_ms: int) -> None:
        """Register a request under its id. Called at its deadline, this gives it a further one."""
        self._waiting[request] = pending
        queue = self.queues.get(timeout_ms)
        if queue is None:
            queue = self.queues[timeout_ms] = deque()
        while len(queue) > 1 and queue[0][1] not in self._waiting:
            queue.popleft()  # Finished early. The last stays, because the timer needs it.
        deadline = self._env.now_ns() + timeout_ms * NS_PER_MS
        if not queue:
            self._env.set_timer(timeout_ms, lambda: self._expire(timeout_ms, deadline))
        queue.append((deadline, request))

    def again(self, pending: Pending) -> int:
        """Register another id for a request, under the deadline of its first id.

        This distinguishes the replies to a resent request, or to different messages of one
        request. The caller must `finish` the new id.
        """
        request = self._next_id
        self._next_id = request + 1
        self._waiting[request] = pending
        return request

    def reserve(self) -> int:
        """Return an id that counts for `oldest` until `release`, for work of several requests."""
        request = self._next_id
        self._next_id = request + 1
        self._reserved.add(request)
        return request

    def release(self, request: int) -> None:
        self._reserved.discard(request)

    def finish(self, request: int) -> None:
        """Forget a request; later replies to it are dropped."""
        self._waiting.pop(request, None)

    def reply(self, peer: NodeId, request: int, message: bytes) -> None:
        """Hand a reply to whoever waits for it."""
        pending = self._waiting.get(request)
        if pending is not None:
            pending.on_reply(peer, message)

    def link_down(self, peer: NodeId) -> None:
        """Tell every request that a peer will not answer."""
        self.round_trips.forget(peer)
        for pending in list(self._waiting.values()):
            pending.on_link_down(peer)

    def _expire(self, timeout_ms: int, due_ns: int) -> None:
        queue = self.queues.get(timeout_ms)
        if queue is None:
            return  # All that this timer was set for have ended.
        now = self._env.now_ns()
        late_ns = now - due_ns
        if late_ns > _STOOD_STILL_NS and now - queue[0][0] < _PAST_NS_MAX:
            self._look_again(timeout_ms, late_ns)
            return
        while queue and (queue[0][0] <= now or queue[0][1] not in self._waiting):
            pending = self._waiting.pop(queue.popleft()[1], None)
            if not queue:
                # This timeout may never recur. A request begun in a callback sets a new timer.
                del self.queues[timeout_ms]
            if pending is not None:
                pending.on_deadline()
        if queue:
            self._look_again(timeout_ms, queue[0][0] - now)

    def _look_again(self, timeout_ms: int, wait_ns: int) -> None:
        delay_ms = max(1, -(-wait_ns // NS_PER_MS))
        due_ns = self._env.now_ns() + delay_ms * NS_PER_MS
        self._env.set_timer(delay_ms, lambda: self._expire(timeout_ms, due_ns))
