"""Limits how many batches of one node are in Paxos rounds at once.

Hundreds of partitions may get their first write at the same instant. If all their rounds started
together, all would time out and restart, and the work would grow with the load. With a limit the
first rounds finish quickly and share their fsyncs, and requests that wait too long fail with
"nothing was done".
"""

from collections import deque

from anel.env import Callback


class RoundLimiter:
    """A first-in, first-out semaphore with `count` slots.

    Attributes:
        taken: The number of slots in use.
        waited: How many callers have had to wait since the node started.
    """

    __slots__ = ("_count", "_is_granting", "_waiting", "taken", "waited")

    def __init__(self, count: int) -> None:
        self._count = count
        self._waiting: deque[Callback] = deque()
        self._is_granting = False
        self.taken = 0
        self.waited = 0

    def __len__(self) -> int:
        """Return the number of waiting callers."""
        return len(self._waiting)

    def take(self, begin: Callback) -> None:
        """Call `begin` once a slot is free. The caller must call `give_back` exactly once."""
        if self.taken < self._count and not self._waiting:
            self.taken += 1
            begin()
        else:
            self.waited += 1
            self._waiting.append(begin)

    def give_back(self) -> None:
        """Free a slot, and pass it to the caller that has waited longest."""
        self.taken -= 1
        if self._is_granting:
            return  # Called from within `begin`; the loop below is already running.
        self._is_granting = True
        while self._waiting and self.taken < self._count:
            self.taken += 1
            self._waiting.popleft()()
        self._is_granting = False
