"""The clients for whom a program runs, as far as its node must know them.

A program that has a caller outlasts its timeout while that caller waits (`anel.raft.deadline_renewal`).

Source: CORRECTNESS 18; docs/design/raft.md#deadlines.
"""

from typing import Protocol

from anel.errors import Overloaded
from anel.limits import CLOCK_DRIFT_MS_MAX
from anel.request_context import RequestContext

# A client may give up after 10 s and write through another node, even if its close is lost. No
# deadline is renewed beyond this, which leaves a second for travel and for brief pauses of the node.
RENEWABLE_MS = 10_000 - CLOCK_DRIFT_MS_MAX - 1_000
OUTCOME_TIMEOUT_MS = (
    30_000  # For an outcome. Most clients that have a timeout have left by then.
)

ALWAYS_NEW = 1 << 62
"""The time at which a blocked client has asked: it wants an element whenever one comes."""
LONG_AGO = -1 << 62
"""The time at which a client that has left has asked: its write must get no further chance."""

OVERDUE = Overloaded(
    "the request has waited for so long that its client may have given up: nothing was done"
)


class Caller(RequestContext, Protocol):
    """The client of a program, or all clients of a batch."""

    @property
    def has_given_up(self) -> bool:
        """Whether a client has waited for its reply, and has then been seen to leave."""

    def is_overdue(self) -> bool:
        """Return whether a write must not begin, since it could overwrite a client's later one."""

    def keep_waiting(self) -> int | None:
        """Note that the program has outlasted its timeout.

        Returns:
            The earliest monotonic time at which a client may have sent its request, in
            nanoseconds, or None if no client waits any more.
        """
