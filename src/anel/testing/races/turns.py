"""Runs two calls so that only one of them makes requests at a time.

The first call is held back before one of its requests, and the second runs meanwhile. A call that
waits for the other, as for a lock, gives up its turn. To take a slow call for a waiting one does no
harm: every order of the requests is one that may happen.
"""

import asyncio
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import Any
from unittest.mock import patch

from anel.testing.clock import monotonic
from anel.testing.races.hooks import Caller
from anel.testing.races.requests import Request
from anel.testing.races.values import Result

# Silence is counted in ticks, which a starved process makes as slowly as it runs the calls.
_TICK_S = 0.002
_SILENT_TICKS = 25
_BLOCKED_TICKS = 250  # Within a request, such as BLPOP.
_POLLS_MAX = 5  # A call that still polls when the other has ended waits for something else.


class Abandoned(BaseException):
    """Ends a call that has run out of time. No `except Exception` swallows it."""


class Side(Caller):
    """One of the two calls."""

    def __init__(self, turns: Turns, number: int) -> None:
        self.number = number
        self.requests: list[Request] = []
        self.in_flight = 0
        self.polls = 0
        self.result: Result | None = None
        self._turns = turns

    def may_send(self, request: Request, *, is_async: bool) -> bool:
        return self._turns.admit(self, request)

    def wait(self, request: Request) -> None:
        with self._turns.changed:
            self._turns.changed.wait_for(lambda: self._turns.admit(self, request))

    def answered(self, request: Request) -> None:
        self._turns.answered(self, request)

    def end(self, result: Result) -> None:
        self._turns.end(self, result)


class Turns:
    """Decides which of two calls may make its next request.

    Args:
        first: The number of the call that starts.
        point: After how many of its requests the other one starts; None to let it end first.

    Attributes:
        events: The requests in the order in which they were sent, and each side as it ended.
    """

    def __init__(self, first: int, point: int | None) -> None:
        self.sides = (Side(self, 0), Side(self, 1))
        self.events: list[Request | Side] = []
        self.changed = threading.Condition()
        self._turn = self._first = self.sides[first]
        self._point = point
        self._is_overlapping = False
        self._is_over = False
        self._silent_ticks = 0

    def conduct(
        self, starts: Sequence[Callable[[Side], None]], usual_s: float, timeout_s: float
    ) -> bool:
        """Start the calls in their turns, and return whether all have ended in time.

        Args:
            starts: For each call in order, a function that starts it in a thread or a task.
            usual_s: How long the calls take when nothing holds them up.
        """
        sides = [self._first, self._other(self._first)][: len(starts)]
        unstarted = dict(zip(sides, starts, strict=True))
        deadline_s = monotonic() + timeout_s
        with self.changed, ExitStack() as ending:
            ending.callback(self._abandon)
            while any(side.result is None for side in sides):
                turn, other = self._turn, self._other(self._turn)
                is_stuck = turn.polls > _POLLS_MAX and not self._is_overlapping
                if is_stuck or monotonic() > deadline_s:
                    break
                if turn in unstarted and not other.in_flight:
                    unstarted.pop(turn)(turn)
                if not self.changed.wait(_TICK_S) and self._is_overlapping:
                    self._silent_ticks += 1
                    ticks_max = _BLOCKED_TICKS if turn.in_flight else _SILENT_TICKS
                    if self._silent_ticks > ticks_max + 2 * usual_s / _TICK_S:
                        self._pass(self._turn)
            return all(side.result is not None for side in sides)

    def _abandon(self) -> None:
        self._is_over = True
        self.changed.notify_all()

    def admit(self, side: Side, request: Request) -> bool:
        with self.changed:
            if side.result is not None:  # It comes from a task that the call has left behind.
                return True
            if self._is_over:
                raise Abandoned
            if side is self._first and len(side.requests) == self._point:
                self._point, self._is_overlapping = None, True
                self._pass(side)
            if side is not self._turn:
                return False
            request.caller = side.number
            side.requests.append(request)
            side.in_flight += 1
            self.events.append(request)
            self._silent_ticks = 0
            return True

    def answered(self, side: Side, request: Request) -> None:
        with self.changed:
            if request not in side.requests:
                return
            side.in_flight -= 1
            self._silent_ticks = 0
            is_poll = not request.has_written and any(
                request.repeats(each) for each in side.requests[-4:] if each is not request
            )
            side.polls = side.polls + 1 if is_poll and request.is_refused else 0
            if is_poll and self._is_overlapping:
                self._pass(side)

    def end(self, side: Side, result: Result) -> None:
        with self.changed:
            side.result = result
            self.events.append(side)
            self._pass(side)
            self.changed.notify_all()

    def _pass(self, side: Side) -> None:
        """Pass the turn to the other call, unless that has ended."""
        if self._other(side).result is None:
            self._turn, self._silent_ticks = self._other(side), 0
            self.changed.notify_all()

    def _other(self, side: Side) -> Side:
        return self.sides[1 - side.number]


@contextmanager
def locks_across_loops() -> Iterator[None]:
    """Patch asyncio's locks to work across two event loops without binding to either."""
    call_soon = asyncio.BaseEventLoop.call_soon

    def call_soon_anywhere(loop: Any, *arguments: Any, **named: Any) -> Any:
        if loop._thread_id in (None, threading.get_ident()):
            return call_soon(loop, *arguments, **named)
        return loop.call_soon_threadsafe(*arguments, **named)

    with (
        patch.object(asyncio.BaseEventLoop, "call_soon", call_soon_anywhere),
        patch("asyncio.mixins._LoopBoundMixin._get_loop", lambda _: asyncio.get_running_loop()),
    ):
        yield
