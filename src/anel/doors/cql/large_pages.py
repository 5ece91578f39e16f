"""Lets only a few pages of a node be large at a time, whatever connections ask for them.

Cassandra fills a page to its number of rows, and many programs read only the first. But hundreds of
pages of several MiB would take gigabytes. So a page needs a turn to grow beyond
`CQL_PAGE_BYTES_LARGE`, and keeps it until its client has read it. A later page that gets no turn
ends early. A first page is refused instead, and may outgrow `CQL_PAGE_BYTES_MAX`.

A turn stands for a whole page, since pages that took bytes as they grew could all stall half done.
The wait for it counts from the request's arrival, because the waits of one connection would
otherwise add up to more than the driver's timeout.

Source: docs/design/write-and-read.md#large-pages.
"""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from anel.doors.cql.call import Call, PageTurn
from anel.doors.kit.admission import Clock
from anel.env import Timer
from anel.limits import (
    CQL_FIRST_PAGE_BYTES_MAX,
    CQL_LARGE_PAGE_TURN_MS,
    CQL_LARGE_PAGE_WAIT_MS,
    CQL_LARGE_PAGES_MAX,
    CQL_LARGE_PAGES_WAITING_MAX,
    CQL_PAGE_BYTES_MAX,
    READ_TIMEOUT_MS,
)

type GoOn = Callable[[PageTurn], None]

_TURNS_OF_A_HUGE_PAGE = -(-CQL_FIRST_PAGE_BYTES_MAX // CQL_PAGE_BYTES_MAX)


class LargePages:
    """The turns of one node: several for large pages, and one for a huge first page.

    A huge page takes further turns of large pages if all that it needs are free. Otherwise it waits
    for the huge turn, whose holder waits for nothing. So pages cannot all stall half done.

    Args:
        buffer_bytes: The node's `limits.client_buffer_bytes`, beyond which it closes connections.
            Large pages leave a quarter of it to other clients.
    """

    def __init__(self, clock: Clock, buffer_bytes: int) -> None:
        room_bytes = buffer_bytes * 3 // 4
        fits_huge = room_bytes >= 2 * CQL_FIRST_PAGE_BYTES_MAX
        if fits_huge:
            room_bytes -= CQL_FIRST_PAGE_BYTES_MAX - CQL_PAGE_BYTES_MAX
        self._large = _Turns(clock, min(CQL_LARGE_PAGES_MAX, room_bytes // CQL_PAGE_BYTES_MAX))
        self._huge = _Turns(clock, int(fits_huge))

    def ask(self, call: Call, size_bytes: int, age_ms: int, go_on: GoOn) -> bool:
        """Return whether a page of this size may grow; if not, `go_on` is told the outcome later.

        Args:
            age_ms: The time since its request arrived. It counts towards the wait, or the waits
                of a connection's requests would add up.
        """
        if not self._large.ask(call, age_ms, go_on):
            return False
        if size_bytes <= CQL_PAGE_BYTES_MAX or self._huge.is_held_by(call):
            return True
        if self._large.widen(call, _TURNS_OF_A_HUGE_PAGE):
            return True
        return self._huge.ask(call, age_ms, go_on)

    def release(self, call: Call) -> None:
        """End a call's wait, or pass its turns on to the calls that have waited longest."""
        self._large.release(call)
        self._huge.release(call)


class _Waiter(NamedTuple):
    go_on: GoOn
    timeout: Timer


class _Turns:
    """Turns of one size, and the calls that wait for one in the order of their arrival."""

    def __init__(self, clock: Clock, count: int) -> None:
        self._clock = clock
        self._count = count
        self._holders: dict[Call, Timer] = {}
        self._further: dict[Call, int] = {}  # The turns that a holder has beyond its first.
        self._waiting: dict[Call, _Waiter] = {}

    @property
    def _free(self) -> int:
        return self._count - len(self._holders) - sum(self._further.values())

    def is_held_by(self, call: Call) -> bool:
        return call in self._holders

    def widen(self, holder: Call, turns: int) -> bool:
        """Reserve further turns for a holder if all are free; return whether it has them."""
        if holder not in self._further and self._free >= turns - 1:
            self._further[holder] = turns - 1
        return holder in self._further

    def ask(self, call: Call, age_ms: int, go_on: GoOn) -> bool:
        if call in self._holders:
            return True
        if self._free:
            self._grant(call)
            return True
        # A node without any turns could never serve a page that it refuses.
        must_be_full = call.paging_state is None and self._count > 0
        denial = PageTurn.REFUSED if must_be_full else PageTurn.END_EARLY
        wait_ms = (READ_TIMEOUT_MS if must_be_full else CQL_LARGE_PAGE_WAIT_MS) - age_ms
        if wait_ms > 0 and self._holders and len(self._waiting) < CQL_LARGE_PAGES_WAITING_MAX:
            timeout = self._clock.set_timer(wait_ms, partial(self._deny, call, denial))
            self._waiting[call] = _Waiter(go_on, timeout)
        else:
            self._clock.post(partial(go_on, denial))
        return False

    def release(self, call: Call) -> None:
        if call in self._waiting:
            self._waiting.pop(call).timeout.cancel()
        elif call in self._holders:
            self._holders.pop(call).cancel()
            self._further.pop(call, None)
            while self._waiting and self._free:
                following = next(iter(self._waiting))
                go_on, timeout = self._waiting.pop(following)
                timeout.cancel()
                self._grant(following)
                self._clock.post(partial(go_on, PageTurn.GRANTED))

    def _grant(self, call: Call) -> None:
        end = partial(self.release, call)
        self._holders[call] = self._clock.set_timer(CQL_LARGE_PAGE_TURN_MS, end)

    def _deny(self, call: Call, denial: PageTurn) -> None:
        self._waiting.pop(call).go_on(denial)
