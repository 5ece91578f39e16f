"""What a replica refuses because purges have gone past it: shared by all that write rows.

::

    fence    nothing issued, and no row read, up to it is taken any more
    purged   all that was issued up to it is at every replica, or gone

A mutation begins with when it was issued, so that one comparison of bytes lets nearly all pass.
A store that was found damaged has lost its fence: it takes nothing until another node told it.

Source: CORRECTNESS 8.
"""

from anel.data.row import BIAS
from anel.data.timestamp import HybridClock
from anel.internode.messages import Status

_UNKNOWN = b"\xff" * 9  # Above every mutation.


class PurgeBounds:
    """One node's.

    Attributes:
        key: Mutations below it, as bytes, are refused.
        refusal: With what.
        fence: Microseconds.
        purged: Likewise.
        refused: How many mutations were.
        swept_from: While all ranges are compared for a purge: its instant; else 0.
        ready_for: The instant up to which this node is about to remove; else 0.
        dropped_to: The instant up to which it has removed.
        is_dropping: It is removing now, and compares itself with nobody.
        clock: The node's.
    """

    __slots__ = (
        "clock",
        "dropped_to",
        "fence",
        "is_dropping",
        "key",
        "purged",
        "ready_for",
        "refusal",
        "refused",
        "swept_from",
    )

    def __init__(self, clock: HybridClock) -> None:
        self.clock = clock
        self.key = b""
        self.refusal = Status.TOO_OLD
        self.fence = 0
        self.purged = 0
        self.refused = 0
        self.swept_from = 0
        self.ready_for = 0
        self.dropped_to = 0
        self.is_dropping = False

    def forget(self) -> None:
        """Take nothing until `raise_to`: what was refused is not known."""
        self.key = _UNKNOWN
        self.refusal = Status.UNKNOWN_TABLE  # Whoever hears it keeps a hint.

    @property
    def is_known(self) -> bool:
        """The node knows what to refuse."""
        return self.key != _UNKNOWN

    def raise_to(self, fence: int, purged: int) -> None:
        """Refuse more from now on; never less."""
        self.fence = max(self.fence, fence)
        self.purged = max(self.purged, purged)
        self.refusal = Status.TOO_OLD
        self.key = (self.fence + 1 + BIAS).to_bytes(8, "big") if self.fence else b""

    def lets_pass(self, read_at: int) -> bool:
        """Return whether rows may be written here that were read after the clock showed this."""
        return self.is_known and read_at >= self.fence
