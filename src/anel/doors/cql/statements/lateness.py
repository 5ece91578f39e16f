"""Refuses statements that have waited through a long pause of their node.

A driver that gives up keeps its connection open, so the node cannot tell whether it has gone on
through another node. A late DROP would hit a table that was created again, and a late write would
undo later ones, unless a timestamp of its client or a condition decides.

The error is `Unavailable`, because the drivers for Java and Node.js repeat a write after no other.
Comparing a table's creation with the pause would refuse fewer drops, but cannot protect the rows
that a late TRUNCATE deletes.

Source: CORRECTNESS 13; docs/design/late-requests.md#what-each-door-does.
"""

from anel.doors.cql.call import Call
from anel.doors.cql.catalog import Catalog
from anel.errors import Late
from anel.limits import ADMISSION_TIMEOUT_MS, CATCH_UP_HOLD_MS_MAX, NS_PER_MS
from anel.request_context import RequestContext

# Increments overwrite nothing, and no driver can repeat one whose outcome is unknown; Go's repeats
# none at all. So they go on for this long, which leaves a write's timeout before drivers give up.
INCREMENT_AGE_MS_MAX = 7_000
# So long after a pause, its input has waited for the log and for its turn.
_DRAINED_MS = CATCH_UP_HOLD_MS_MAX + ADMISSION_TIMEOUT_MS


class Incrementer:
    """The `anel.programs.callers.Caller` of increments, which outlast a pause or an election."""

    has_given_up = False

    def __init__(self, catalog: Catalog, call: Call, context: RequestContext | None) -> None:
        self._now_ns, self._call, self._context = catalog.backend.now_ns, call, context

    @property
    def is_cancelled(self) -> bool:
        return self._context is not None and self._context.is_cancelled

    def is_overdue(self) -> bool:
        return False

    def keep_waiting(self) -> int | None:
        arrived_ns = self._call.arrived_ns
        is_old = self._now_ns() - arrived_ns > INCREMENT_AGE_MS_MAX * NS_PER_MS
        return None if is_old or self._call.is_abandoned else arrived_ns


def is_late(catalog: Catalog, call: Call, age_ms_max: int = 0) -> bool:
    """Return whether a statement was older than `age_ms_max` at the end of a long pause."""
    calls = catalog.backend.door_calls
    if not call.arrived_ns or calls.pauses.waited_ms(call.arrived_ns) <= age_ms_max:
        return False
    return calls.count_peers() > 0  # Otherwise its client has had no other node.


def check_not_late(catalog: Catalog, call: Call, age_ms_max: int = 0) -> None:
    """Raise `Late`, at which drivers turn to another node, if `is_late`."""
    if not is_late(catalog, call, age_ms_max):
        return
    refusal, backend = Late(), catalog.backend
    resumed_ns = backend.door_calls.pauses.long_pauses[-1].end_ns
    if backend.now_ns() - resumed_ns > _DRAINED_MS * NS_PER_MS:
        call.close_connection(refusal)  # A busy client's input may never run out.
    raise refusal
