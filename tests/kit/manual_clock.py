"""A clock with timers that moves only when a test says so."""

from heapq import heappop, heappush
from itertools import count


class ManualClock:
    def __init__(self):
        self.now_ms = 1
        self.round_trip_ms = 0
        self.timers = []
        self._order = count()

    def now_ns(self):
        return self.now_ms * 1_000_000

    def round_trip_ns(self):
        return self.round_trip_ms * 1_000_000

    def post(self, callback):
        self.set_timer(0, callback)

    def set_timer(self, delay_ms, callback):
        heappush(self.timers, (self.now_ms + delay_ms, next(self._order), callback))

    def advance(self, duration_ms):
        end_ms = self.now_ms + duration_ms
        while self.timers and self.timers[0][0] <= end_ms:
            self.now_ms, _, callback = heappop(self.timers)
            callback()
        self.now_ms = end_ms
