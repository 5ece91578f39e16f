"""A node's background jobs: how they are started, paced and stopped, and what each has done.

A part that works in the background derives from `Job`, and the node starts it through its `Jobs`.
The status and the metrics show that table, so a job's failure is never only in the log.

Raft's and membership's timers are not jobs: they must not wait, and they cannot fail.

Source: docs/design/processes.md#background-jobs.
"""

import logging
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Protocol, TypeGuard

from anel.env import Callback, Timer
from anel.errors import AnelError, DoorError, Unavailable
from anel.flow import Flow, Signal

_FAILURES_TOLERATED = 2  # In a row. A peer's restart can cost so many runs.
# Work may vanish without a successful run, as when another node takes it over. This is longer
# than any job's pause after a failure.
_FAILURE_KEPT_NS = 20 * 60_000_000_000
# A node survives an `OSError`, such as a lack of descriptors, so its jobs must do so too.
_EXPECTED = AnelError, DoorError, OSError
_RETRY_MS = 1_000

_log = logging.getLogger("anel.jobs")


def is_bug(error: object) -> TypeGuard[Exception]:
    return isinstance(error, Exception) and not isinstance(error, _EXPECTED)


def bug_text(error: Exception) -> str:
    """Describe a bug for the status, without its own message, which may quote data."""
    return f"internal error ({type(error).__name__}), whose traceback is in the node's log"


def failure_text(error: object) -> str:
    return bug_text(error) if is_bug(error) else str(error)


class Timers(Protocol):
    """The part of an `Env`, or of a door's backend, that runs a job."""

    def now_ns(self) -> int: ...
    def post(self, callback: Callback) -> None: ...
    def set_timer(self, delay_ms: int, callback: Callback) -> Timer: ...


class JobRecord:
    """What a job has done since the node's start. Work that has its own pace keeps only this.

    A *run* is one attempt at real work. A check that finds nothing to do is none.

    Args:
        name: What it does, as in "could not *replay hints*". Metrics have it as a label.

    Attributes:
        runs, failed_runs: How many have ended, and how many failures there have been.
        spent_ns: The duration of all runs, including their waits for peers and disks.
        ended_ns, failed_ns: When the last run ended, and the last failure came; None if never.
        last_error: The text of that failure.
        failures_in_a_row: Since the last run that succeeded.
        waiting_for: What keeps it from its work, or "" if nothing does.
        when_failed: Gets each failure; see `Jobs`.
        survives_bugs: Whether any exception fails only its run. That is for a job that interprets
            the doors' data, on which all nodes would fail alike, and that changes data only as a
            client does (docs/design/processes.md#failures-that-all-replicas-share).
    """

    survives_bugs = False

    def __init__(self, name: str, now_ns: Callable[[], int]) -> None:
        self.name = name
        self._now_ns = now_ns
        self.runs = self.failed_runs = self.failures_in_a_row = self.spent_ns = 0
        self.ended_ns: int | None = None
        self.failed_ns: int | None = None
        self.last_error = self.waiting_for = ""
        self.when_failed: Callable[[object], None] = _ignore
        self._running = 0
        self._lacked_nodes = False  # At its last failure.

    @property
    def is_running(self) -> bool:
        return self._running > 0

    @property
    def keeps_failing(self) -> bool:
        return (
            self.failures_in_a_row > _FAILURES_TOLERATED
            and self.failed_ns is not None
            and self._now_ns() - self.failed_ns < _FAILURE_KEPT_NS
        )

    def private_warnings(self) -> list[str]:
        """List what it has found, for a reader of the status who may know all names."""
        return []

    def begin_run(self) -> Callable[[], int]:
        """Note that a run begins. Return the function that ends it, and returns its duration."""
        self._running += 1
        return partial(self._end_run, self._now_ns(), self.failed_runs)

    def _end_run(self, began_ns: int, failed_before: int) -> int:
        self.ended_ns = self._now_ns()
        self._running -= 1
        self.runs += 1
        self.spent_ns += self.ended_ns - began_ns
        if self.failed_runs == failed_before:
            self.failures_in_a_row = 0
        return self.ended_ns - began_ns

    @contextmanager
    def running(self) -> Iterator[None]:
        """Count a block as one run, which fails if it raises or calls `fail`."""
        end_run = self.begin_run()
        try:
            yield
        except Exception as error:
            if self.survives_bugs or not is_bug(error):
                self.fail(error)
            raise
        finally:
            end_run()

    def fail(self, error: object, *, is_logged: bool = True) -> None:
        """Note that the present run has failed. The log gets a lasting error only once."""
        text = failure_text(error)
        if is_logged and (not self.failures_in_a_row or text != self.last_error):
            _log.warning("could not %s: %s", self.name, text)
        self.last_error, self.failed_ns = text, self._now_ns()
        self._lacked_nodes = isinstance(error, Unavailable)
        self.failed_runs += 1
        self.failures_in_a_row += 1
        self.when_failed(error)

    def node_returned(self) -> None:
        """Count anew if it has failed for lack of nodes, since its next run may be far off."""
        if self._lacked_nodes:
            self.failures_in_a_row = 0


def _ignore(_: object) -> None:
    pass


class Job(JobRecord):
    """Background work, with the timer and the flows that drive it.

    An expected error fails only one run of `every` or `spawn`. Any other exception is a bug, and
    ends the node, unless the job `survives_bugs`.
    """

    def __init__(self, name: str, timers: Timers) -> None:
        super().__init__(name, timers.now_ns)
        self._timers = timers
        self._timer: Timer | None = None
        self._loops: list[Flow] = []
        self._spawned: list[Flow] = []

    @property
    def is_running(self) -> bool:
        """Whether a run is under way, or has been spawned and awaits its first step."""
        return super().is_running or not all(flow.done for flow in self._spawned)

    @property
    def is_scheduled(self) -> bool:
        """Whether a call of `after` or `poll` is still to come."""
        return self._timer is not None

    def start(self) -> None:
        raise NotImplementedError

    def stop(self) -> None:
        """Cancel the timer, and end all runs at their present step."""
        self._cancel_timer()
        flows, self._loops, self._spawned = self._loops + self._spawned, [], []
        for flow in flows:
            flow.close()

    def after(self, delay_ms: int, callback: Callback) -> None:
        """Set the job's one timer, in place of any earlier one."""

        def fire() -> None:
            self._timer = None
            callback()

        self._cancel_timer()
        self._timer = self._timers.set_timer(delay_ms, fire)

    def poll(self, period_ms: int, check: Callback, *, first_ms: int | None = None) -> None:
        """Call a quick check at a fixed rate. It may `spawn` runs."""

        def fire() -> None:
            self.poll(period_ms, check)
            check()

        self.after(period_ms if first_ms is None else first_ms, fire)

    def every(
        self,
        pause_ms: int,
        work: Callable[[], Awaitable[object]],
        *,
        when: Callable[[], bool] = lambda: True,
    ) -> None:
        """Run `work` again and again, each time after a pause at whose end `when` holds."""

        async def repeat() -> None:
            while True:
                await self._sleep(pause_ms)
                if when():
                    await self._attempt(work)

        self.drive(repeat)

    def spawn(
        self, work: Callable[[], Awaitable[object]], when_done: Callback | None = None
    ) -> None:
        """Begin one run, beside any others."""
        self._spawned = [flow for flow in self._spawned if not flow.done]
        self._spawned.append(Flow(self._timers, partial(self._attempt, work), when_done))

    def drive(self, loop: Callable[[], Awaitable[None]]) -> None:
        """Run a loop that paces itself and marks its own runs. After an `OSError` it starts over."""

        async def run() -> None:
            while True:
                try:
                    return await loop()
                except OSError as error:
                    self.fail(error)
                await self._sleep(_RETRY_MS)

        self._loops.append(Flow(self._timers, run))

    def _sleep(self, pause_ms: int) -> Signal[None]:
        rested = Signal[None]()
        self._timers.set_timer(pause_ms, partial(rested.fire, None))
        return rested

    async def _attempt(self, work: Callable[[], Awaitable[object]]) -> None:
        survived = (Exception,) if self.survives_bugs else _EXPECTED
        with suppress(*survived), self.running():  # `running` has recorded the error.
            await work()

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None


class Jobs:
    """The table of one node's jobs.

    Args:
        when_failed: Gets each error that has ended a run, and so needs no other remedy.
    """

    def __init__(self, when_failed: Callable[[object], None] = _ignore) -> None:
        self._when_failed = when_failed
        self._by_name: dict[str, JobRecord] = {}

    def __iter__(self) -> Iterator[JobRecord]:
        return iter(self._by_name.values())

    def named(self, name: str) -> JobRecord | None:
        return self._by_name.get(name)

    def add(self, *records: JobRecord) -> None:
        """List work that something else drives."""
        for record in records:
            self._by_name[record.name], record.when_failed = record, self._when_failed

    def start(self, *jobs: Job) -> None:
        for job in jobs:
            self.add(job)
            job.start()

    def node_returned(self) -> None:
        for job in self:
            job.node_returned()

    def stop(self) -> None:
        for job in self:
            if isinstance(job, Job):
                job.stop()
