"""The time that scripts get from TIME: the wall clock in microseconds, made to rise.

This module runs at the leader.

Scripts use TIME as a unique name and to order events, as the usual sliding-window limiter does.
Those on one key run one after another, but perhaps within one tick of a coarse clock, or on nodes
whose clocks differ. So a reading is raised above the previous one, and to the node's hybrid clock,
which is past whatever a script saw on a node that this one has heard from since. Neither is followed
further than clocks may differ, so TIME returns to a wall clock that was set back.

Source: CORRECTNESS 9; docs/design/redis-scripts.md#time-in-scripts and
docs/design/write-and-read.md#clock-steps.
"""

from collections.abc import Callable

from anel.data.timestamp import DRIFT_US


class ScriptClock:
    """One node's source of TIME.

    Args:
        wall_us: Reads the wall clock.
        timestamp: Returns the next timestamp of the hybrid clock.
        count_steps: Makes the node notice a step, after which it runs the script again.
    """

    def __init__(
        self,
        wall_us: Callable[[], int],
        timestamp: Callable[[], int],
        count_steps: Callable[[], int],
    ) -> None:
        self._wall_us = wall_us
        self._timestamp = timestamp
        self._count_steps = count_steps
        self._last_us = 0

    def now_us(self) -> int:
        floors = (self._last_us + 1, self._timestamp())
        wall_us = self._wall_us()
        self._count_steps()  # The clock may be right again before the script ends.
        self._last_us = max([wall_us, *(each for each in floors if each - wall_us <= DRIFT_US)])
        return self._last_us
