"""Partitions whose acceptor states are larger than they need be, by when to look at each.

Two queues, first in first out, of partitions that are looked at after a fixed time: `fresh` of
those just written to, `later` of those that could not be pruned, or are another node's turn.
What does not fit is not forgotten: `has_overflowed` sends a walk through all states.
"""

from collections.abc import Callable

from anel.limits import PAXOS_UNPRUNED_MAX

CALM_MS = 5_000  # A partition is pruned once nothing was done in it for so long.
LATER_MS = 10_000  # Then the other replicas try, and whoever could not tries again.
_NS = 1_000_000


class Unpruned:
    """Which partitions to look at.

    Args:
        now_ns: The monotonic clock.

    Attributes:
        has_overflowed: Some are missing here; whoever begins to walk sets it to False.
        count_max: How many are kept here.
    """

    __slots__ = ("_fresh", "_later", "_now_ns", "count_max", "has_overflowed")

    def __init__(self, now_ns: Callable[[], int]) -> None:
        self._now_ns = now_ns
        self._fresh: dict[bytes, int] = {}
        self._later: dict[bytes, int] = {}
        self.has_overflowed = False
        self.count_max = PAXOS_UNPRUNED_MAX

    def __len__(self) -> int:
        """Count them."""
        return len(self._fresh) + len(self._later)

    @property
    def has_room(self) -> bool:
        """More can be kept."""
        return len(self) < self.count_max

    def note(self, prefix: bytes) -> None:
        """Something was written to a partition; one already known keeps its time."""
        if prefix not in self._fresh and prefix not in self._later:
            self._add(self._fresh, prefix, CALM_MS)

    def put_off(self, prefix: bytes) -> None:
        """Look at a partition again, in a while."""
        self._add(self._later, prefix, LATER_MS)

    def forget(self, prefix: bytes) -> None:
        """It was pruned."""
        self._fresh.pop(prefix, None)
        self._later.pop(prefix, None)

    def has_due(self) -> bool:
        """Return whether the time of some has come."""
        now_ns = self._now_ns()
        queues = (self._fresh, self._later)
        return any(next(iter(queue.values()), now_ns + 1) <= now_ns for queue in queues)

    def take(self) -> bytes | None:
        """Take out a partition whose time has come."""
        now_ns = self._now_ns()
        for queue in (self._fresh, self._later):
            for prefix, due_ns in queue.items():
                if due_ns > now_ns:
                    break
                del queue[prefix]
                return prefix
        return None

    def _add(self, queue: dict[bytes, int], prefix: bytes, delay_ms: int) -> None:
        if self.has_room:
            queue[prefix] = self._now_ns() + delay_ms * _NS
        else:
            self.has_overflowed = True
