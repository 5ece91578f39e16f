"""What the counts of keys and of bytes share: sums that expire, and the store's reports of changes."""

from heapq import heappop, heappush
from math import inf

from anel.env import Callback
from anel.storage.store import Observer, Store

NEVER = inf  # The expiry of an amount that has none.
_STALE_TIMES_MAX = 1_024  # Beyond twice the times in use; then the heap is rebuilt.


class ExpiringSum:
    """A sum of amounts, each of which counts until its expiry.

    Attributes:
        expiring: The part of `total` that has an expiry.
        expiries_ms: The sum of those expiries, each multiplied by its amount.
        expired_ms: The amounts that expire up to this time are not in the sum.
        due: How much expires at each later time.
    """

    def __init__(self) -> None:
        self.total = self.expiring = self.expiries_ms = self.expired_ms = 0
        self.due: dict[int, int] = {}
        self._times: list[int] = []  # A heap of the keys of `due`, and of some former keys.

    def add(self, amount: int, expiry_ms: float) -> None:
        if expiry_ms == NEVER:
            self.total += amount
        elif (time_ms := int(expiry_ms)) > self.expired_ms:
            self._add_expiring(amount, time_ms)
            if time_ms not in self.due:
                heappush(self._times, time_ms)
            if left := self.due.pop(time_ms, 0) + amount:
                self.due[time_ms] = left
            elif len(self._times) > 2 * len(self.due) + _STALE_TIMES_MAX:
                self._times = sorted(self.due)

    def expire(self, now_ms: int, step: Callback = lambda: None) -> int:
        """Subtract the amounts that have expired, and return their sum.

        Args:
            step: Called for each expiry time that has passed. It may pause.
        """
        expired = 0
        while self._times and self._times[0] <= now_ms:
            self.expired_ms = heappop(self._times)
            amount = self.due.pop(self.expired_ms, 0)
            self._add_expiring(-amount, self.expired_ms)
            expired += amount
            step()
        return expired

    def _add_expiring(self, amount: int, time_ms: int) -> None:
        self.total += amount
        self.expiring += amount
        self.expiries_ms += amount * time_ms


class _Observers(list[Observer]):
    """All observers of one partition or table."""

    def on_change(self, suffix: bytes, old: bytes, new: bytes) -> None:
        for observer in self:
            observer.on_change(suffix, old, new)


def observers_of(store: Store, prefix: bytes) -> list[Observer]:
    """List the observers of a partition or table that have not missed a change."""
    found = store.observers.get(prefix)
    return found if isinstance(found, _Observers) else []


def observe(store: Store, prefix: bytes, observer: Observer) -> None:
    store.observers[prefix] = _Observers([*observers_of(store, prefix), observer])


def stop_observing(store: Store, prefix: bytes, observer: Observer) -> None:
    if others := [each for each in observers_of(store, prefix) if each is not observer]:
        store.observers[prefix] = _Observers(others)
    else:
        store.observers.pop(prefix, None)
