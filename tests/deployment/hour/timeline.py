"""When the ring was stopped for its upgrade, and so which release it ran at each time."""

import math

OLD, STOP, NEW = PHASES = ("old release", "stop", "new release")
NODES = 3
# The stop lasts this much longer than the ring needs. The proxy has yet to see two good checks,
# Celery and librdkafka wait up to 10 s to reconnect, and each load must try each of its connections.
RECONNECT_S = 15


class Timeline:
    def __init__(self, began):
        self.began = began
        self.stop_began = self.stop_ended = math.inf

    def begin_stop(self, now):
        self.stop_began = now

    def end_stop(self, now):
        self.stop_ended = now + RECONNECT_S

    def phase(self, began, ended):
        """Return the phase of a span of time, which is `STOP` if it overlaps the stop."""
        if ended < self.stop_began:
            return OLD
        return NEW if began > self.stop_ended else STOP

    def clock(self, instant):
        """Return the minutes and seconds since the run began."""
        minutes, seconds = divmod(max(0, int(instant - self.began)), 60)
        return f"{minutes:02}:{seconds:02}"
