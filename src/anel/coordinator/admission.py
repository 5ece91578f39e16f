"""How many requests of one kind are under way from one node; the others wait, in order.

A client may send thousands at once (MSET of many keys in a pipeline), more than a ring does in
the time that one may take. So a few have a place, the next begins when one leaves, and the time
that a request may take is counted from its beginning; one that waited for ADMISSION_WAIT_MS is
refused, with nothing done. A request whose replicas do not answer loses its place after
ADMISSION_PLACE_MS, though it goes on: it costs little, and others need not wait for it.

Conditional writes have PROGRAM_RUNNING_MAX places, pages of scans SCAN_PAGES_MAX. `paxos/turns.py`
bounds the rounds of the partitions that a node proposes for, whoever asked.
"""

from collections import deque
from collections.abc import Callable
from typing import TypeAlias

from anel.env import Env
from anel.limits import ADMISSION_PLACE_MS, ADMISSION_WAIT_MS

_NS = 1_000_000


class Place:
    """One request's place among those under way.

    Attributes:
        is_held: Nobody else has it yet.
        since_ns: When it was given.
    """

    __slots__ = ("_admission", "is_held", "since_ns")

    def __init__(self, admission: "Admission", since_ns: int) -> None:
        self._admission = admission
        self.is_held = True
        self.since_ns = since_ns

    def leave(self) -> None:
        """Let the next have it; again: nothing."""
        if self.is_held:
            self.is_held = False
            self._admission.left()


Begin: TypeAlias = Callable[[Place | None], None]
"""Begins a request in its place; None: it waited too long and is refused."""


class Admission:
    """The places of one node.

    Args:
        env: For the time.
        places: How many there are.

    Attributes:
        waited: How many had to wait, since start.
    """

    def __init__(self, env: Env, places: int) -> None:
        self._env = env
        self._places_max = places
        self._running = 0
        self._places: deque[Place] = deque()  # In order of time; some are left already.
        self._waiting: deque[tuple[int, Begin]] = deque()
        self._is_letting_in = False
        self._is_timed = False
        self.waited = 0

    def enter(self, begin: Begin) -> None:
        """Begin a request, now or when there is a place."""
        if self._running < self._places_max and not self._waiting:
            begin(self._place())
            return
        self.waited += 1
        self._waiting.append((self._env.now_ns(), begin))
        self._watch()

    def left(self) -> None:
        """A place became free."""
        self._running -= 1
        places = self._places
        while places and not places[0].is_held:
            places.popleft()
        if self._is_letting_in:  # A request that ended as it began; the loop below goes on.
            return
        self._is_letting_in = True
        try:
            while self._waiting and self._running < self._places_max:
                since_ns, begin = self._waiting.popleft()
                waited_ns = self._env.now_ns() - since_ns
                begin(self._place() if waited_ns < ADMISSION_WAIT_MS * _NS else None)
        finally:  # A bug that one request meets must not keep out all others.
            self._is_letting_in = False

    def _place(self) -> Place:
        self._running += 1
        place = Place(self, self._env.now_ns())
        self._places.append(place)
        return place

    def _watch(self) -> None:
        """While somebody waits, take the places of those that are stuck."""
        if self._is_timed or not self._waiting:
            return
        self._is_timed = True
        self._env.set_timer(ADMISSION_PLACE_MS, self._take_back)

    def _take_back(self) -> None:
        self._is_timed = False
        stuck_ns = self._env.now_ns() - ADMISSION_PLACE_MS * _NS
        for place in list(self._places):
            if place.since_ns > stuck_ns:
                break
            place.leave()
        self._watch()
