"""Group commit for a busy key: requests that arrive during one program share the next one.

::

    request a         the key is idle: it runs at once, alone
    requests b, c, d  arrive meanwhile: they run as one batch when a has completed

A queue or a counter that many clients write is thus read, logged and written once for a whole
batch. An idle key pays no delay. The requests on a key run in the order of their submission.

Source: CORRECTNESS 13 and 19; docs/design/late-requests.md#what-each-door-does.
"""

from collections import deque
from collections.abc import Callable, Hashable, Iterable, Sequence
from itertools import chain, islice

import msgspec

from anel.coordinator.fault import fault
from anel.coordinator.tracing import Trace, Tracer
from anel.doors.kit.peer_calls import DoorCalls
from anel.env import Callback
from anel.errors import AnelError, Overloaded, RequestRefused, Timeout, Withdrawn
from anel.limits import KEY_BATCH_BYTES_MAX, KEY_BATCH_REQUESTS_MAX
from anel.pauses import Pause
from anel.programs.callers import OVERDUE

type BatchDone = Callable[[Sequence[bytes] | AnelError], None]
"""Receives the replies to the requests of a batch, in order, or one error for all of them.

If there are fewer replies than requests, the later requests have not run and are queued again.
A batch of one must be answered.
"""
type Execute[K: Hashable, P] = Callable[[K, Sequence[P], BatchDone], None]
"""Runs the payloads of a batch on a key, normally as one program."""


class Request[P](msgspec.Struct):
    """One request on a key.

    Attributes:
        payload: What `Execute` receives.
        size_bytes: Counts against `KEY_BATCH_BYTES_MAX`.
        done: Receives the reply or an error.
        skip: Asked when the request leaves the queue. If it returns a reply, the request gets
            that reply and does not run; use it when the client may have gone.
        has_client_left: Asked after a long pause of the node. If the client has left, the request
            fails unsent, since it could undo what that client has done through another node.
    """

    payload: P
    size_bytes: int
    done: Callable[[bytes | AnelError], None]
    skip: Callable[[], bytes | None] | None = None
    has_client_left: Callable[[], bool] = bool
    trace: Trace | None = None  # Set by the batcher if the request has to wait.
    is_abandoned: bool = False  # Set by the batcher.


class KeyBatcher[K: Hashable, P]:
    """Runs at most one batch at a time for each key, and queues the other requests.

    If a batch is refused (`RequestRefused`, `Withdrawn`), its requests are retried one by
    one, so that a bad request fails alone. If it times out or meets overload, the queue behind
    it is shed except for the newest batch; otherwise each batch would wait for a timeout of its
    own.

    The queues have no bound of their own: a door bounds the requests that each of its
    connections has in flight.

    Args:
        post: `Backend.post`.
        shed_message: The text of the `Overloaded` error for requests that are shed.
        tracer: The node's tracer. If it is given, a batch continues the trace of its first
            traced request.
        calls: `Backend.door_calls`; only requests with `has_client_left` need it.
    """

    def __init__(
        self,
        post: Callable[[Callback], None],
        shed_message: str = "too many requests wait for this key: nothing was done",
        tracer: Tracer | None = None,
        *,
        calls: DoorCalls | None = None,
    ) -> None:
        self.tracer = tracer or Tracer(int)
        self.post = post
        self.shed_message = shed_message
        self.queues: dict[K, _KeyQueue[K, P]] = {}
        self.calls = calls
        if calls is not None:
            calls.pauses.listeners.append(self._on_pause)

    def submit(self, key: K, request: Request[P], execute: Execute[K, P]) -> None:
        """Run a request now if its key is idle, or else in a later batch.

        All requests on a key must pass an equivalent `execute`: that of the first is used until
        the key is idle again.
        """
        queue = self.queues.get(key)
        if queue is None:
            queue = self.queues[key] = _KeyQueue(self, key, execute)
            queue.run([request])
        else:
            request.trace = self.tracer.current
            queue.waiting.append(request)

    def _on_pause(self, pause: Pause) -> None:
        assert self.calls is not None
        if pause.is_long and self.calls.count_peers():
            for queue in self.queues.values():
                queue.mark_abandoned()


class _KeyQueue[K: Hashable, P]:
    """The requests on one key; exists only while the key is busy."""

    __slots__ = (
        "_batcher",
        "_execute",
        "_key",
        "_reply_bytes",
        "_running",
        "_singly",
        "waiting",
    )

    def __init__(self, batcher: KeyBatcher[K, P], key: K, execute: Execute[K, P]) -> None:
        self._batcher = batcher
        self._key = key
        self._execute = execute
        self.waiting: deque[Request[P]] = deque()
        self._running: Sequence[Request[P]] = ()
        self._singly = 0  # This many at the front were refused together, and run one by one.
        # The last batch's mean reply size: replies are logged and sent too.
        self._reply_bytes = 0

    def run(self, batch: Sequence[Request[P]]) -> None:
        """Start a batch."""
        self._running = batch
        try:
            self._execute(self._key, [request.payload for request in batch], self._on_result)
        except Exception as error:  # noqa: BLE001 - It fails this batch; the queue goes on.
            self._on_result(fault(error))

    def mark_abandoned(self) -> None:
        """Find the requests whose clients have left; a running one may yet be queued again."""
        for request in chain(self._running, self.waiting):
            request.is_abandoned = request.has_client_left()

    def _on_result(self, result: Sequence[bytes] | AnelError) -> None:
        batch, self._running = self._running, ()
        if not batch:
            return
        if len(batch) > 1 and (isinstance(result, (RequestRefused, Withdrawn)) or not result):
            self.waiting.extendleft(reversed(batch))
            self._singly = len(batch)
        elif isinstance(result, AnelError):
            for request in batch:
                _complete(request, result)
        else:
            self.waiting.extendleft(reversed(batch[len(result) :]))
            for request, reply in zip(batch[: len(result)], result, strict=True):
                _complete(request, reply)
            self._reply_bytes = sum(map(len, result)) // len(result)
        if isinstance(result, (Timeout, Overloaded)) and not isinstance(result, Withdrawn):
            self._shed()
        self._schedule_next()

    def _shed(self) -> None:
        error = Overloaded(self._batcher.shed_message)
        self._singly = 0
        for _ in range(len(self.waiting) - self._batch_length(reversed(self.waiting))):
            _complete(self.waiting.popleft(), error)

    def _schedule_next(self) -> None:
        if self.waiting:
            self._batcher.post(self._run_next)
        else:
            del self._batcher.queues[self._key]

    def _run_next(self) -> None:
        if (calls := self._batcher.calls) is not None:
            calls.pauses.check()
        if self._singly:
            self._singly -= 1
            length = 1
        else:
            length = self._batch_length(self.waiting)
        batch = []
        for request in [self.waiting.popleft() for _ in range(length)]:
            if request.is_abandoned:
                _complete(request, OVERDUE)
            elif request.skip is None or (reply := request.skip()) is None:
                batch.append(request)
            else:
                _complete(request, reply)
        if batch:
            trace = next((each.trace for each in batch if each.trace is not None), None)
            self._batcher.tracer.run(trace, self.run, batch)
        else:
            self._schedule_next()

    def _batch_length(self, requests: Iterable[Request[P]]) -> int:
        """Count how many of these requests fit into one batch; the first always does."""
        length = size_bytes = 0
        for request in islice(requests, KEY_BATCH_REQUESTS_MAX):
            size_bytes += request.size_bytes + self._reply_bytes
            if length and size_bytes > KEY_BATCH_BYTES_MAX:
                break
            length += 1
        return length


def _complete[P](request: Request[P], result: bytes | AnelError) -> None:
    try:
        request.done(result)
    except Exception as error:  # noqa: BLE001 - It fails this request, not the rest of its batch.
        request.done(fault(error))
