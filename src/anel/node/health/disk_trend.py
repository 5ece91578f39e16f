"""Forecasts when a disk will be full, if it has been filling steadily."""

from bisect import bisect_left
from collections import deque
from itertools import pairwise
from typing import NamedTuple

from anel.limits import NS_PER_S

_KEPT_S = 1_800  # The forecast looks back so far, which spans several purges,
_SEEN_S_MIN = 300  # and needs at least this much.
_REACH = 12  # Until it has all that, it looks only so many times as far ahead as back.
_PARTS = 3  # The disk must have filled in each of so many parts of the time,
_PART_SHARE_MIN = 1 / 10  # by this share of the whole: one large file is no trend.


class _Sample(NamedTuple):
    at_ns: int
    free_bytes: int
    own_bytes: int


class DiskTrend:
    """The recent free space of one disk.

    Attributes:
        own_percent: How much of the filling is the growth of the node's own store.
    """

    def __init__(self) -> None:
        self._samples: deque[_Sample] = deque()
        self._is_mature = False
        self._seconds = self._filled_bytes = self.own_percent = 0

    def add(self, now_ns: int, free_bytes: int, own_bytes: int) -> None:
        samples = self._samples
        samples.append(last := _Sample(now_ns, free_bytes, own_bytes))
        while now_ns - samples[0].at_ns > _KEPT_S * NS_PER_S:
            samples.popleft()
            self._is_mature = True
        first = samples[0]
        self._seconds = (now_ns - first.at_ns) // NS_PER_S
        filled_bytes = first.free_bytes - last.free_bytes
        is_trend = self._seconds >= _SEEN_S_MIN and filled_bytes > 0
        self._filled_bytes = filled_bytes if is_trend and self._is_steady(filled_bytes) else 0
        if self._filled_bytes:
            self.own_percent = min(
                max(100 * (own_bytes - first.own_bytes) // filled_bytes, 0), 100
            )

    def full_in_s(self, room_bytes: int) -> int:
        """Return when so much room will be used up, or -1 if no trend says so."""
        if not self._filled_bytes:
            return -1
        in_s = max(0, room_bytes) * self._seconds // self._filled_bytes
        return in_s if self._is_mature or in_s <= _REACH * self._seconds else -1

    def _is_steady(self, filled_bytes: int) -> bool:
        samples = self._samples
        first_ns, span_ns = samples[0].at_ns, samples[-1].at_ns - samples[0].at_ns
        bounds = (first_ns + span_ns * part // _PARTS for part in range(_PARTS + 1))
        free = [samples[bisect_left(samples, (at_ns,))].free_bytes for at_ns in bounds]
        least_bytes = _PART_SHARE_MIN * filled_bytes
        return all(before - after >= least_bytes for before, after in pairwise(free))
