"""The record of one kind of work on due rows, which judges each row by itself.

Counting failures in a row would not do: an election fails many rows at once, and the successes of
other rows would hide one that always fails.
"""

import logging
from collections.abc import Callable
from typing import NamedTuple, Self

from anel.jobs import JobRecord, Jobs
from anel.limits import NS_PER_S

LASTING_NS = 30 * NS_PER_S  # Longer than an election, or the restart of a peer.
# A row rests for this fraction of the time for which it has failed. That saves most attempts at a
# hopeless row, and adds little to an outage.
_REST_DIVISOR = 16
_REST_NS_MAX = 10 * NS_PER_S
# A row that is not tried again within this time was deleted, or has another leader.
_FORGOTTEN_NS = 120 * NS_PER_S
_ROWS_MAX = 10_000  # Further failing rows are retried without a rest, and add no warning.
_LATENESS_KEPT_S = 60  # Prometheus's default interval, so that a scrape misses no peak.

_log = logging.getLogger("anel.jobs")


class _Failure(NamedTuple):
    first_ns: int
    last_ns: int

    @property
    def is_lasting(self) -> bool:
        return self.last_ns - self.first_ns >= LASTING_NS


class DueJob(JobRecord):
    """A job that keeps failing while any one row has failed for `LASTING_NS`."""

    def __init__(self, name: str, now_ns: Callable[[], int]) -> None:
        super().__init__(name, now_ns)
        self._failures: dict[bytes, _Failure] = {}  # By store key, the latest failure last.
        self._lateness_ms: dict[int, int] = {}  # The greatest of each second, the latest last.

    @classmethod
    def of(cls, jobs: Jobs, name: str, now_ns: Callable[[], int]) -> Self:
        """Return a node's job of this name, which joins the table at its first use."""
        job = jobs.named(name)
        if not isinstance(job, cls):
            jobs.add(job := cls(name, now_ns))
        return job

    @property
    def keeps_failing(self) -> bool:
        self._forget_old_failures()
        return any(failure.is_lasting for failure in self._failures.values())

    @property
    def lateness_ms(self) -> int:
        """The longest that a row had been due when work on it began, in the last minute."""
        first_s = self._now_ns() // NS_PER_S - _LATENESS_KEPT_S
        recent = [late_ms for second, late_ms in self._lateness_ms.items() if second >= first_s]
        return max(recent, default=0)

    def note_lateness(self, late_ms: int) -> None:
        peaks, second = self._lateness_ms, self._now_ns() // NS_PER_S
        peaks[second] = max(peaks.get(second, 0), late_ms)
        if len(peaks) > _LATENESS_KEPT_S + 1:
            del peaks[next(iter(peaks))]

    def is_resting(self, key: bytes) -> bool:
        """Return whether it is too early to try a failed row again."""
        if (failure := self._failures.get(key)) is None:
            return False
        rest_ns = min((failure.last_ns - failure.first_ns) // _REST_DIVISOR, _REST_NS_MAX)
        return self._now_ns() < failure.last_ns + rest_ns

    def note_success(self, key: bytes) -> None:
        self._failures.pop(key, None)

    def note_failure(self, key: bytes, text: str) -> None:
        self._forget_old_failures()
        now_ns = self._now_ns()
        before = self._failures.pop(key, _Failure(now_ns, now_ns))
        failure = before._replace(last_ns=now_ns)
        if failure.is_lasting and not before.is_lasting and not self.keeps_failing:
            _log.warning("could not %s: %s", self.name, text)
        if len(self._failures) < _ROWS_MAX:
            self._failures[key] = failure
        self.fail(text, is_logged=False)

    def _forget_old_failures(self) -> None:
        while self._failures:
            key, failure = next(iter(self._failures.items()))
            if self._now_ns() - failure.last_ns < _FORGOTTEN_NS:
                return
            del self._failures[key]
