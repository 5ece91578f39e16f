"""Lets only a few pages of a node be large at a time, whatever connections ask for them.

Cassandra fills a page to its number of rows, and many programs read only the first. But hundreds of
pages of several MiB would take gigabytes. So a page needs a turn to grow beyond
`CQL_PAGE_BYTES_LARGE`, and keeps it until its client has read it. Without a turn it ends early.

Source: decision 0177.
"""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from anel.doors.cql.call import Call
from anel.doors.kit.admission import Clock
from anel.env import Timer
from anel.limits import (
    CQL_LARGE_PAGE_TURN_MS,
    CQL_LARGE_PAGE_WAIT_MS,
    CQL_LARGE_PAGES_MAX,
    CQL_LARGE_PAGES_WAITING_MAX,
    CQL_PAGE_BYTES_MAX,
)


class _Waiter(NamedTuple):
    go_on: Callable[[bool], None]
    timeout: Timer


class LargePages:
    """The turns of one node, and the calls that wait for one in the order of their arrival.

    Args:
        buffer_bytes: The node's `limits.client_buffer_bytes`, beyond which it closes connections.
            Large pages leave a quarter of it to other clients.
    """

    def __init__(self, clock: Clock, buffer_bytes: int) -> None:
        self._clock = clock
        self._turns_max = min(CQL_LARGE_PAGES_MAX, buffer_bytes * 3 // 4 // CQL_PAGE_BYTES_MAX)
        self._turns: dict[Call, Timer] = {}
        self._waiting: dict[Call, _Waiter] = {}

    def ask(self, call: Call, age_ms: int, go_on: Callable[[bool], None]) -> bool:
        """Return whether a call has a turn; if not, `go_on` is told later whether it got one.

        Args:
            age_ms: The time since its request arrived. It counts towards the wait, or the waits
                of a connection's requests would add up.
        """
        if call in self._turns:
            return True
        if len(self._turns) < self._turns_max:
            self._grant(call)
            return True
        wait_ms = CQL_LARGE_PAGE_WAIT_MS - age_ms
        if wait_ms > 0 and self._turns and len(self._waiting) < CQL_LARGE_PAGES_WAITING_MAX:
            timeout = self._clock.set_timer(wait_ms, partial(self._refuse, call))
            self._waiting[call] = _Waiter(go_on, timeout)
        else:
            self._clock.post(partial(go_on, False))
        return False

    def release(self, call: Call) -> None:
        """End a call's wait, or pass its turn on to the call that has waited longest."""
        if call in self._waiting:
            self._waiting.pop(call).timeout.cancel()
        elif call in self._turns:
            self._turns.pop(call).cancel()
            if self._waiting:
                following = next(iter(self._waiting))
                go_on, timeout = self._waiting.pop(following)
                timeout.cancel()
                self._grant(following)
                self._clock.post(partial(go_on, True))

    def _grant(self, call: Call) -> None:
        end = partial(self.release, call)
        self._turns[call] = self._clock.set_timer(CQL_LARGE_PAGE_TURN_MS, end)

    def _refuse(self, call: Call) -> None:
        self._waiting.pop(call).go_on(False)
