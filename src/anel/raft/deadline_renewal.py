"""What keeps the order of writes while `anel.raft.client` waits for as long as its callers do.

A client that is told of an unknown outcome cannot ask again, so what it has popped is lost. A program
with a `Caller` therefore outlasts its timeout, in two phases::

    renewed    Its deadline moves on in short steps, so a leader may still log it. This ends when a
               client has left, or RENEWABLE_MS after the oldest one may have sent its request.
    final      Its deadline has passed for good. If an attempt may have been logged, it is sent
               again to fetch the result, for up to OUTCOME_TIMEOUT_MS. A leader that has none logs
               a refusal as the result, so the clients learn that nothing was done.

Source: CORRECTNESS 18; docs/design/raft.md#deadlines.
"""

from collections.abc import Callable, Iterable

from anel.data.mutation import TABLE_SIZE
from anel.limits import NS_PER_MS, WRITE_TIMEOUT_MS
from anel.pauses import PauseDetector
from anel.programs.callers import LONG_AGO, OVERDUE, RENEWABLE_MS
from anel.programs.port import ProgramRequest

# A write that begins so long after its first timeout could be logged after RENEWABLE_MS.
_BELATED_MS = RENEWABLE_MS - 2 * WRITE_TIMEOUT_MS


def is_overdue(request: ProgramRequest, now_ns: int) -> bool:
    """Return whether a request that has waited on this node must not be sent any more."""
    caller = request.caller
    if caller is None or not request.program.writes:
        return False
    if now_ns > request.deadline_ns:
        # A client that has left cannot tell when it asked, and may never have wanted a reply.
        has_left = caller.keep_waiting() in (None, LONG_AGO)
        if has_left and now_ns - request.deadline_ns > _BELATED_MS * NS_PER_MS:
            return True
    return caller.is_overdue()


def has_slept(request: ProgramRequest, pauses: PauseDetector) -> bool:
    """Return whether a write without a caller has waited through a pause for too long to begin."""
    if request.caller is not None or not request.program.writes:
        return False
    submitted_ns = request.deadline_ns - WRITE_TIMEOUT_MS * NS_PER_MS
    return pauses.waited_ms(submitted_ns) > WRITE_TIMEOUT_MS + _BELATED_MS


class AbandonedWrites:
    """Holds new writes back while an abandoned one on their partitions may still be logged.

    That lasts until its deadline at most. Moving the clock there would end it at once, but the
    timestamps of a node whose clients keep leaving would then run far ahead.

    Args:
        find: Lists the writes whose callers have given up, and which a leader may still log.
        resume: Submits a write that was held.

    Attributes:
        is_active: Whether there may be such writes, so that `holds` must be asked.
    """

    def __init__(
        self,
        find: Callable[[], Iterable[ProgramRequest]],
        resume: Callable[[ProgramRequest], None],
    ) -> None:
        self._find = find
        self._resume = resume
        # A write waits only for those that were known before it, so each look has a number.
        self._looks = 0
        self._found_at: dict[int, tuple[int, ProgramRequest]] = {}  # By the request's `id`.
        self._first_on: dict[bytes, int] = {}  # The earliest of those looks, by scope,
        self._first_in: dict[bytes, int] = {}  # and by table.
        self._held: list[tuple[int, ProgramRequest]] = []  # Each has one of the node's permits.
        self._is_stale = self.is_active = False

    def on_departure(self) -> None:
        self._is_stale = self.is_active = True

    def holds(self, request: ProgramRequest) -> bool:
        """Keep a write until it may be sent; return False if it may be sent now."""
        if self._is_stale:
            self._look()
        is_held = self._must_wait(self._looks, request)
        if is_held:
            self._held.append((self._looks, request))
        return is_held

    def on_timer(self, now_ns: int) -> None:
        """Release the writes that have nothing left to wait for."""
        self._look()
        held, self._held = self._held, []
        for look, request in held:
            if is_overdue(request, now_ns):
                request.done(OVERDUE)
            elif self._must_wait(look, request):
                self._held.append((look, request))
            else:
                self._resume(request)

    def _look(self) -> None:
        self._looks += 1
        known = self._found_at
        self._found_at = {
            id(each): known.get(id(each), (self._looks, each)) for each in self._find()
        }
        self._first_on, self._first_in = {}, {}
        for look, request in self._found_at.values():
            scope = request.program.scope
            for first, key in ((self._first_on, scope), (self._first_in, scope[:TABLE_SIZE])):
                first[key] = min(look, first.get(key, look))
        self._is_stale, self.is_active = False, bool(self._found_at or self._held)

    def _must_wait(self, look: int, request: ProgramRequest) -> bool:
        scope = request.program.scope
        table = scope[:TABLE_SIZE]
        if scope == table:
            firsts = [self._first_in.get(table)]
        else:
            firsts = [self._first_on.get(scope), self._first_on.get(table)]
        return any(first is not None and first <= look for first in firsts)
