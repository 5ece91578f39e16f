"""Schedules the partitions whose acceptor states are waiting to be pruned.

There are two FIFO queues, each with a fixed delay. One holds partitions that were just written.
The other holds those that could not be pruned, or that another replica should try first. If the
queues are full, `has_overflowed` triggers a scan of all states, so no partition is forgotten.
"""

from collections.abc import Callable

from anel.limits import PAXOS_UNPRUNED_MAX

CALM_MS = 5_000  # A partition is pruned after it has been idle for this long.
LATER_MS = 10_000  # The delay before a retry, and before the next replica's turn.
_NS = 1_000_000


class Unpruned:
    """The partitions that pruning should examine, each with a due time.

    Attributes:
        has_overflowed: Some partitions did not fit. The scan of all states resets it.
        count_max: The capacity of both queues together.
    """

    __slots__ = ("_fresh", "_later", "_now_ns", "count_max", "has_overflowed")

    def __init__(self, now_ns: Callable[[], int]) -> None:
        self._now_ns = now_ns
        self._fresh: dict[bytes, int] = {}
        self._later: dict[bytes, int] = {}
        self.has_overflowed = False
        self.count_max = PAXOS_UNPRUNED_MAX

    def __len__(self) -> int:
        return len(self._fresh) + len(self._later)

    @property
    def has_room(self) -> bool:
        return len(self) < self.count_max

    def note(self, prefix: bytes) -> None:
        """Schedule a partition that was written to. If already queued, it keeps its due time."""
        if prefix not in self._fresh and prefix not in self._later:
            self._add(self._fresh, prefix, CALM_MS)

    def put_off(self, prefix: bytes) -> None:
        """Schedule a partition to be examined again after LATER_MS."""
        self._add(self._later, prefix, LATER_MS)

    def forget(self, prefix: bytes) -> None:
        """Remove a partition that has been pruned."""
        self._fresh.pop(prefix, None)
        self._later.pop(prefix, None)

    def has_due(self) -> bool:
        """Return whether any partition is due."""
        now_ns = self._now_ns()
        queues = (self._fresh, self._later)
        return any(next(iter(queue.values()), now_ns + 1) <= now_ns for queue in queues)

    def take(self) -> bytes | None:
        """Remove and return a partition that is due, or None if there is none."""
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
