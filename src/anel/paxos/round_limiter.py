"""How many batches of one node go through rounds at once; the others wait for their turn.

Hundreds of partitions may be written to for the first time at one instant. Were all their
rounds begun at once, none would end in time, all would begin again, and the work would grow
with the load. With a bound the first end soon, each sync covers many of them, and those that
waited too long are told that nothing was done.
"""

from collections import deque

from anel.env import Callback


class RoundLimiter:
    """Turns of one node, in order of asking.

    Args:
        count: How many at once.

    Attributes:
        taken: How many are out.
        waited: How many had to wait, since start.
    """

    __slots__ = ("_count", "_is_granting", "_waiting", "taken", "waited")

    def __init__(self, count: int) -> None:
        self._count = count
        self._waiting: deque[Callback] = deque()
        self._is_granting = False
        self.taken = 0
        self.waited = 0

    def __len__(self) -> int:
        """Count those that wait."""
        return len(self._waiting)

    def take(self, begin: Callback) -> None:
        """Run `begin` when it is its turn; whoever was given a turn gives it back once."""
        if self.taken < self._count and not self._waiting:
            self.taken += 1
            begin()
        else:
            self.waited += 1
            self._waiting.append(begin)

    def give_back(self) -> None:
        """End a turn; who waits longest is next."""
        self.taken -= 1
        if self._is_granting:
            return  # Its turn ended within `begin`: the loop below goes on.
        self._is_granting = True
        while self._waiting and self.taken < self._count:
            self.taken += 1
            self._waiting.popleft()()
        self._is_granting = False
