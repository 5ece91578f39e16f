"""Admission control: a door starts only as much work as the ring finishes well within its timeouts.

::

    a session has requests --ask--> room in the window?  --yes-->  enter ... answer ... leave
                                           | no                                           |
                                    wait in the fair queue, unread  <----- makes room ----+

Work is measured by its cost, in units of about one small write. By Little's law, it waits for the
cost in flight divided by the rate of answers, so the window is what was answered lately in the
time that a request should wait. A slow leader or replica thus slows every node that sends to it.
Connections share the window by weighted fair queueing, and one that pauses between its requests
goes first. A request that has been in flight for a second waits for something other than its turn,
such as a dead replica or a function, and stops counting. Distance is no load: both
these times are counted beyond the round trips that a request needs.

Turns reorder connections. A client that gives up closes its connection and goes on with another, so
its old request could undo its later ones. A session therefore drops a request that is overdue if
its client has left.

Source: Demers, Keshav and Shenker (1989); the sparse flows of FQ-CoDel (RFC 8290);
docs/design/space.md#admission-control and docs/design/late-requests.md#admission.
"""

from collections import Counter, deque
from enum import Enum
from heapq import heapify, heappop, heappush
from itertools import count
from typing import NamedTuple, Protocol

from anel.env import Callback, Timer
from anel.errors import Overloaded
from anel.limits import (
    ADMISSION_CLIENTS_NAMED,
    ADMISSION_COST_PER_SLICE,
    ADMISSION_CREDIT_MAX,
    ADMISSION_INTERVAL_MS,
    ADMISSION_OVERDUE_MS,
    ADMISSION_PAUSE_MS,
    ADMISSION_STANDING_MS,
    ADMISSION_STUCK_MS,
    ADMISSION_TARGET_MS,
    ADMISSION_TIMEOUT_MS,
    ADMISSION_WINDOW_MIN,
    NS_PER_MS,
)

_TURNS_PER_LATE_TURN = 4
_ROUND_TRIPS = 2  # Of a write at a follower.

NOT_ADMITTED = Overloaded(
    "the ring is overloaded, and this request did not get its turn in time; nothing was done, "
    "retry after a pause"
)
ABANDONED = Overloaded(
    "the ring is overloaded or this node has paused, and the client closed its side of the "
    "connection while this request waited; neither it nor a later one was done"
)


class Clock(Protocol):
    """The part of a `Backend` that admission uses."""

    def now_ns(self) -> int: ...

    def round_trip_ns(self) -> int: ...

    def post(self, callback: Callback) -> None: ...

    def set_timer(self, delay_ms: int, callback: Callback) -> Timer: ...


class AdmissionDecision(Enum):
    """What a session must do with the requests that it asked for."""

    START = "start"
    WAIT = "wait"
    REFUSE = "refuse"


class TimeBucket:
    """The cost in flight of requests that started at about the same time, and so age together."""

    __slots__ = ("cost",)

    def __init__(self) -> None:
        self.cost = 0


type AdmissionPermit = tuple[TimeBucket, int]
"""What one request holds of the window while it is in flight."""

NO_PERMIT: AdmissionPermit = (TimeBucket(), 0)


class Sender:
    """One connection, as the fair queue knows it.

    Attributes:
        client: The client's address as HOST:PORT.
        since_ns: Since when its oldest input has waited; the session sets 0 for new input.
        active_ns: When it last asked, or was answered, under load.
        credit: How much it may send ahead of others, which it earns by pausing.
        finish: The virtual time at which its latest turn was due.
        is_overdue: Whether its latest turn came so late that the client may have given up.
    """

    __slots__ = ("active_ns", "client", "credit", "finish", "is_overdue", "since_ns")

    def __init__(self, client: str) -> None:
        self.client = client
        self.since_ns = self.active_ns = 0
        self.credit = self.finish = 0.0
        self.is_overdue = False


class _Waiting(NamedTuple):
    turn: float  # In virtual time.
    arrival: int
    cost: int
    sender: Sender
    resume: Callback


class Overload(NamedTuple):
    """A queue that has stood for some seconds.

    Attributes:
        connections: How many wait now.
        clients: The hosts that were admitted most meanwhile, with their shares in percent.
    """

    connections: int
    clients: list[tuple[str, int]]


class Admission:
    """The window and the fair queue of one kind of requests, on all connections of a door.

    Args:
        timeout_ms: After so long a wait, a request's client is likely to give up.
        refuses: Whether such a late request is refused. Otherwise it waits on, in a second queue
            that gets a fifth of the turns, so that most answers go to clients that still listen.

    Attributes:
        is_tight: Sessions must `ask`. Otherwise they skip the call, and start what they have.
        refused: How many requests the sessions have refused on a verdict.
        dropped: How many overdue requests they have dropped because the client had left.
    """

    def __init__(
        self, clock: Clock, timeout_ms: int = ADMISSION_TIMEOUT_MS, *, refuses: bool
    ) -> None:
        self._clock = clock
        self._window = ADMISSION_WINDOW_MIN
        self._timeout_ns = timeout_ms * NS_PER_MS
        self._refuses = refuses
        self._young, self._old = TimeBucket(), TimeBucket()
        self._aged_ns = self._measured_ns = self._standing_ns = 0
        self._answered = self._answered_in_age = 0
        self._least_latency_ns = 0  # Since the door became tight; 0 until it is measured.
        self._queue: list[_Waiting] = []
        self._late: deque[_Waiting] = deque()
        self._late_deficit = 0  # The cost that others must be served before the next late one.
        self._arrivals = count()
        self._virtual_time = 0.0  # The cost that each waiting connection has been served.
        self._in_turn: Sender | None = None
        self._is_posted = False
        self._admitted = Counter[str]()  # By host, since no connection waited.
        self.is_tight = False
        self.refused = self.dropped = 0

    @property
    def load(self) -> int:
        """The cost in flight that counts against the window."""
        return self._young.cost + self._old.cost

    @property
    def waiting(self) -> int:
        """How many connections wait for their turn."""
        return len(self._queue) + len(self._late)

    def overload(self) -> Overload | None:
        """Describe the queue, unless it is empty or only a burst."""
        if not (self.waiting and self._is_standing(self._clock.now_ns())):
            return None
        total = self._admitted.total()
        most = self._admitted.most_common(ADMISSION_CLIENTS_NAMED)
        shares = [(host, round(100 * cost / total)) for host, cost in most]
        return Overload(self.waiting, shares)

    # For sessions.

    def ask(self, sender: Sender, cost: int, resume: Callback) -> AdmissionDecision:
        """Decide whether a connection may start requests; after WAIT, `resume` must ask again."""
        now_ns = self._clock.now_ns()
        sender.is_overdue = False
        if sender is self._in_turn:
            self._in_turn, sender.active_ns = None, now_ns
            has_waited_long = now_ns - sender.since_ns >= ADMISSION_OVERDUE_MS * NS_PER_MS
            sender.is_overdue = has_waited_long or self._is_standing(now_ns)
            return AdmissionDecision.START
        is_quiet = _spend_credit(sender, cost, now_ns)
        load, window, waiting = self.load, self._window, self.waiting
        if (not waiting and load < window) or (is_quiet and load < window * 5 // 4):
            return AdmissionDecision.START
        if not (self._refuses and sender.since_ns):
            sender.since_ns = now_ns
        if self._is_late(sender, now_ns):
            return AdmissionDecision.REFUSE
        if not waiting:
            self._standing_ns = now_ns
            self._admitted.clear()
        if is_quiet:
            turn = self._virtual_time - cost
        else:
            turn = sender.finish = max(self._virtual_time, sender.finish) + cost
        heappush(self._queue, _Waiting(turn, next(self._arrivals), cost, sender, resume))
        return AdmissionDecision.WAIT

    def enter(self, cost: int) -> AdmissionPermit:
        """Count a request that has started, until `leave`."""
        young = self._young
        young.cost += cost
        if young.cost >= ADMISSION_WINDOW_MIN and not self.is_tight:
            self._tighten()
        return young, cost

    def leave(self, permit: AdmissionPermit, sender: Sender) -> None:
        """Stop counting a request that was answered, or that waits on purpose."""
        permit[0].cost -= permit[1]
        if self.is_tight:
            self._answered += permit[1]
            sender.active_ns = self._clock.now_ns()
            if not self._is_posted:
                self._serve_soon()

    # Under load.

    def _tighten(self) -> None:
        self.is_tight = True
        self._aged_ns = self._measured_ns = self._clock.now_ns()
        self._answered_in_age = self._least_latency_ns = 0
        self._clock.set_timer(ADMISSION_INTERVAL_MS, self._tick)

    def _tick(self) -> None:
        now_ns = self._clock.now_ns()
        distance_ns = _ROUND_TRIPS * self._clock.round_trip_ns()
        # Where answers are slow without any queue, as on slow disks, a fixed target would keep the
        # window from growing.
        target_ns = min(self._least_latency_ns * 3 // 2, ADMISSION_STUCK_MS * NS_PER_MS)
        target_ns = max(target_ns, ADMISSION_TARGET_MS * NS_PER_MS + distance_ns)
        # A moving average of what is answered within the target. Answers come in bursts, one for
        # each fsync. The average reaches back twice the target, so that a burst makes room for
        # only half its size: otherwise slow bursts would never shrink.
        elapsed_ns = max(now_ns - self._measured_ns, ADMISSION_INTERVAL_MS * NS_PER_MS)
        window = (2 * self._window + self._answered) * target_ns // (2 * target_ns + elapsed_ns)
        self._window = max(window, ADMISSION_WINDOW_MIN)
        self._answered_in_age += self._answered
        self._measured_ns, self._answered = now_ns, 0
        if now_ns - self._aged_ns >= ADMISSION_STUCK_MS * NS_PER_MS + distance_ns:
            self._age(now_ns)
        if not self.waiting and self.load < self._window == ADMISSION_WINDOW_MIN:
            self.is_tight = False
            return
        self._clock.set_timer(ADMISSION_INTERVAL_MS, self._tick)
        self._dismiss_late(now_ns)
        self._serve_soon()

    def _age(self, now_ns: int) -> None:
        """Stop counting the old bucket; measure the latency of a small window by Little's law."""
        if self._answered_in_age and self.waiting and self._window <= 2 * ADMISSION_WINDOW_MIN:
            latency_ns = self.load * (now_ns - self._aged_ns) // self._answered_in_age
            self._least_latency_ns = min(self._least_latency_ns or latency_ns, latency_ns)
        self._young, self._old = TimeBucket(), self._young
        self._aged_ns, self._answered_in_age = now_ns, 0

    def _is_standing(self, now_ns: int) -> bool:
        return now_ns - self._standing_ns >= ADMISSION_STANDING_MS * NS_PER_MS

    def _is_late(self, sender: Sender, now_ns: int) -> bool:
        return now_ns - sender.since_ns >= self._timeout_ns

    def _dismiss_late(self, now_ns: int) -> None:
        late = [each for each in self._queue if self._is_late(each.sender, now_ns)]
        if late:
            self._queue = [
                each for each in self._queue if not self._is_late(each.sender, now_ns)
            ]
            heapify(self._queue)
        for each in late:
            each.sender.active_ns, each.sender.finish = now_ns, self._virtual_time
            if self._refuses:
                each.resume()
            else:
                self._late.append(each)

    def _serve_soon(self) -> None:
        if self.waiting and not self._is_posted and self.load < self._window:
            self._is_posted = True
            self._clock.post(self._serve)

    def _serve(self) -> None:
        """Give some turns, and leave the rest for later, so that heartbeats are not delayed."""
        room = min(self._window - self.load, ADMISSION_COST_PER_SLICE)
        while room > 0 and self.waiting:
            _, _, cost, sender, resume = self._next()
            self._admitted[sender.client.rpartition(":")[0]] += cost
            self._in_turn = sender
            resume()
            self._in_turn = None
            room = min(room - cost, self._window - self.load)
        self._is_posted = False
        self._serve_soon()

    def _next(self) -> _Waiting:
        if self._late and (self._late_deficit <= 0 or not self._queue):
            self._late_deficit = self._late[0].cost * _TURNS_PER_LATE_TURN
            return self._late.popleft()
        cost = self._queue[0].cost
        self._late_deficit -= cost
        self._virtual_time += cost / len(self._queue)
        return heappop(self._queue)


def _spend_credit(sender: Sender, cost: int, now_ns: int) -> bool:
    """Return whether a connection has paused for long enough to send `cost` ahead of others."""
    pause_ns = ADMISSION_PAUSE_MS * NS_PER_MS
    earned = (now_ns - sender.active_ns) / pause_ns if sender.active_ns else 1
    sender.credit = min(sender.credit + earned, ADMISSION_CREDIT_MAX)
    sender.active_ns = now_ns
    if sender.credit < cost:
        return False
    sender.credit -= cost
    return True
