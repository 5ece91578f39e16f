"""When the nodes restarted, and which release the ring ran in between."""

import math
from dataclasses import dataclass

OLD, MIXED, NEW, RESTART = PHASES = ("old release", "both releases", "new release", "restarts")
NODES = 3
# A restart lasts this much longer than the ring needs. The proxy has yet to see two good checks,
# Celery waits 2 s and then 4 s to reconnect, and each load must try each of its connections.
RECONNECT_S = 15


@dataclass
class Restart:
    began: float
    ended: float = math.inf


class Timeline:
    def __init__(self, began):
        self.began = began
        self.restarts = []

    def begin_restart(self, now):
        self.restarts.append(Restart(now))

    def end_restart(self, now):
        self.restarts[-1].ended = now + RECONNECT_S

    def phase(self, began, ended):
        """Return the phase of a span of time, which is `RESTART` if it overlaps any."""
        if any(each.began <= ended and began <= each.ended for each in self.restarts):
            return RESTART
        upgraded = sum(each.ended < began for each in self.restarts)
        return {0: OLD, NODES: NEW}.get(upgraded, MIXED)

    def clock(self, instant):
        """Return the minutes and seconds since the run began."""
        minutes, seconds = divmod(max(0, int(instant - self.began)), 60)
        return f"{minutes:02}:{seconds:02}"
