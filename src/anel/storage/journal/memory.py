"""A journal's disk in memory, which can lose power; for `anel.storage.memory`."""

from collections.abc import Callable
from functools import partial
from random import Random
from typing import NamedTuple

from anel.env import Callback
from anel.limits import JOURNAL_VALUE_BYTES_MAX, KIB
from anel.storage.syncer import Done


class _Write(NamedTuple):
    at: int
    record: bytes  # Empty if only `done` waits.
    done: Callback | None


class MemoryJournal:
    """Implements `JournalDisk`. One sync runs at a time, and covers all that waited for it.

    Args:
        sync: Gets a callback to run when the simulated disk has completed a sync.

    Attributes:
        data: What the completed syncs have covered.
    """

    def __init__(self, sync: Callable[[Callback], None], now_ns: Callable[[], int]) -> None:
        self.half_bytes = (
            JOURNAL_VALUE_BYTES_MAX + KIB
        )  # Small, so that storms reuse the halves.
        self.synced = 1 << 40  # As on a real disk, these numbers are in no value by chance.
        self.data = bytearray()
        self._sync = sync
        self._now_ns = now_ns
        self._syncing: list[_Write] = []
        self._waiting: list[_Write] = []
        self._began_ns = 0
        self._longest_ns: int | None = None

    def create(self, done: Done) -> None:
        self.data = bytearray(2 * self.half_bytes)
        self.when_synced(partial(done, None))

    def write(self, at: int, record: bytes, done: Callback | None) -> None:
        self._waiting.append(_Write(at, record, done))
        self._begin()

    def when_synced(self, callback: Callback) -> None:
        self.write(0, b"", callback)

    def take_times(self) -> tuple[int | None, int | None]:
        longest_ns, self._longest_ns = self._longest_ns, None
        return longest_ns, self._now_ns() - self._began_ns if self._syncing else None

    def finish(self) -> None:
        """Write all that waits, as a clean stop does."""
        for at, record, _ in self._syncing + self._waiting:
            self._put(at, record)

    def lose_power(self, random: Random) -> None:
        """Leave each record of the running sync whole or torn."""
        for at, record, _ in self._syncing:
            self._put(at, record[: random.randint(0, 2 * len(record))])

    def _put(self, at: int, data: bytes) -> None:
        self.data[at : at + len(data)] = data

    def _begin(self) -> None:
        if self._waiting and not self._syncing:
            self._syncing, self._waiting, self._began_ns = self._waiting, [], self._now_ns()
            self._sync(self._end)

    def _end(self) -> None:
        self._longest_ns = max(self._longest_ns or 0, self._now_ns() - self._began_ns)
        for at, record, _ in self._syncing:
            self._put(at, record)
            self.synced += bool(record)
        ended, self._syncing = self._syncing, []
        for _, _, done in ended:
            if done is not None:
                done()
        self._begin()
