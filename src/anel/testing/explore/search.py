"""Chooses the faults to try, and reduces a failure to the fewest of them.

Every single fault is tried. A pair adds a second fault to a run that has passed with one, so it can
strike the retries and the error handling that the first has brought about.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Iterator
from dataclasses import dataclass, field
from random import Random
from typing import Literal, NamedTuple

from anel.limits import EXPLORE_PAIRS_DEFAULT
from anel.testing.explore.faults import Accepted, Fault, Plan, family
from anel.testing.explore.origins import Line
from anel.testing.explore.trial import Request, Trial

# Without origins, this many requests of an operation and target are explored.
UNKNOWN_SITES = 3
REPLAY_TIMEOUT_S = 120.0  # A replay has no clean run to go by.
_CONFIRMATIONS_MAX = 2
_TIMEOUT_S = 20.0
_SLOWDOWN_MAX = 10


class Outcome(NamedTuple):
    """How a run has ended.

    Attributes:
        verdict: "excused" is a failure that correct code may have too, so it is only a remark.
            "repeated" has passed with a call that failed and was made again.
        symptom: A clause such as "stock() is 8, not 9".
        lines: Where it has failed, outermost first.
        output: The end of what a command has printed.
        excuse: Why the failure is excused.
        advice: What to do, if the usual advice for the fault does not fit.
        handler: The function and line at which the handling of an error has crashed.
    """

    verdict: Literal["passed", "repeated", "surfaced", "excused", "failed"]
    symptom: str = ""
    lines: tuple[Line, ...] = ()
    output: str = ""
    excuse: str = ""
    advice: str = ""
    handler: tuple[str, Line] | None = None


class Run(NamedTuple):
    trial: Trial
    outcome: Outcome
    seconds: float
    output: tuple[tuple[str, str], ...] = ()  # The sections of pytest's report.

    @property
    def has_failed(self) -> bool:
        return self.outcome.verdict == "failed"

    @property
    def anchor(self) -> Request:
        """The request by which failures are grouped, which is usually that of the last fault.

        A repeated call fails alike wherever it was cut off, so its first write stands for it.
        """
        struck = self.trial.struck[-1]
        return next((each for each in struck.failed_call if each.is_write), struck)

    @property
    def marks(self) -> list[str]:
        """Two failures are one bug if they share a mark.

        That takes the same line and a similar fault, and also the same callers or the same target.
        For a handler that crashes, its line is enough.
        """
        if self.outcome.handler:
            return [self.place]
        struck, anchor = self.trial.struck[-1], self.anchor
        assert struck.effect is not None
        kind = "repeated" if struck.failed_call else family(struck.effect.kind)
        shared = f"{anchor.place} {kind}"
        callers = [str(line) for _, line in anchor.origin.callers] if anchor.origin else []
        return [f"{shared} from {callers}", f"{shared} on {anchor.target}"]

    @property
    def place(self) -> str:
        """What the summary calls this failure."""
        if self.outcome.handler:
            return f"the error handling at {self.outcome.handler[1]}"
        return self.trial.struck[-1].place


class Settings(NamedTuple):
    """The options of a search.

    Attributes:
        pairs: The maximum number of runs with two faults.
        timeout_s: When a run counts as hung; 0 derives it from a run without faults.
    """

    accepted: Accepted
    pairs: int = EXPLORE_PAIRS_DEFAULT
    seed: int = 0
    timeout_s: float = 0

    def timeout_after(self, clean_s: float) -> float:
        """Return when a run counts as hung, given how long one without faults takes."""
        return self.timeout_s or _TIMEOUT_S + _SLOWDOWN_MAX * clean_s


class Finding(NamedTuple):
    """A confirmed failure; `alike` are runs with the same failure from other faults."""

    run: Run
    alike: list[Run]

    @property
    def runs(self) -> list[Run]:
        return [self.run, *self.alike]


@dataclass
class Exploration:
    """The result for one test.

    Attributes:
        requests: The requests that the test makes in a run without faults.
        accepted: How many single faults were left out as accepted.
        unreached: Runs in which the test did not make the request that a fault was for.
        unconfirmed: Runs that failed, but passed when they were repeated.
        varying: The operations whose requests differ between runs without faults.
        unrepeatable: A run that failed without faults, which has ended the search.
    """

    requests: list[Request]
    runs: int = 1
    accepted: int = 0
    passed: int = 0
    repeated: int = 0
    unreached: int = 0
    surfaced: list[Run] = field(default_factory=list)
    excused: list[Run] = field(default_factory=list)
    findings: list[Finding] = field(default_factory=list)
    unconfirmed: list[Run] = field(default_factory=list)
    varying: list[str] = field(default_factory=list)
    unrepeatable: Run | None = None


class _UnrepeatableError(Exception):
    """The test fails without faults, so its other results would mean nothing."""


class Search:
    """Explores one test.

    Args:
        first: A run without faults that has passed.
        run: Runs the test with a plan and a timeout in seconds.
        progress: Is told how many plans have been tried, and how many there are at most.
    """

    def __init__(
        self,
        first: Run,
        run: Callable[[Plan, float], Run],
        settings: Settings,
        progress: Callable[[int, int], None],
    ) -> None:
        self._first = first
        self._run_test = run
        self._settings = settings
        self._progress = progress
        self._result = Exploration(first.trial.requests)
        self._changing: set[tuple[str, str]] = set()  # Targets that only one clean run has had.

    def explore(self) -> Exploration:
        try:
            if any(request.allowed for request in self._first.trial.requests):
                self._explore()
        except _UnrepeatableError:
            pass  # `_run_clean` has put it into the result.
        return self._result

    def _explore(self) -> None:
        result, settings = self._result, self._settings
        first, second = self._first.trial, self._run_clean().trial
        result.requests = second.requests
        self._changing = _targets(first) ^ _targets(second)
        before, now = (set(dict(self._faults(trial.requests))) for trial in (first, second))
        # The first run may have imported the client, and so had no hooks yet.
        if _has_origins(first) == _has_origins(second):
            result.varying = sorted({fault.operation for fault in before ^ now})

        singles = self._wanted(second.requests)
        result.accepted = len(now) - len(singles)
        survivors = []
        for done, (fault, _) in enumerate(singles):
            self._progress(done, len(singles) + settings.pairs)
            run = self._try((fault,))
            if run.outcome.verdict == "passed" and run.trial.injected:
                survivors.append(run.trial)
        pairs = self._pairs(survivors)
        for done, pair in enumerate(pairs, len(singles)):
            self._progress(done, len(singles) + len(pairs))
            self._try(pair)

    def _faults(self, requests: list[Request]) -> Iterator[tuple[Fault, Request]]:
        """Yield each kind of fault for the first request of each site that allows it."""
        seen = Counter[Hashable]()
        for request in requests:
            name = (request.operation, request.target, request.number)
            if name[:2] in self._changing or not request.target:
                name = (request.operation, "", request.number_in_all)
            for kind in request.allowed:
                seen[key := (request.site, kind)] += 1
                if seen[key] <= (1 if request.origin else UNKNOWN_SITES):
                    yield Fault(*name, kind), request

    def _wanted(self, requests: list[Request]) -> list[tuple[Fault, Request]]:
        return [
            (fault, request)
            for fault, request in self._faults(requests)
            if not self._settings.accepted.covers(request.operation, request.target, fault.kind)
        ]

    def _pairs(self, survivors: list[Trial]) -> list[Plan]:
        """Choose pairs of faults at random, preferring a second fault in error handling."""
        usual = {request.site for request in self._result.requests}
        failing = {
            (request.site, request.effect.kind)
            for finding in self._result.findings
            for run in finding.runs
            for request in run.trial.struck
            if request.effect
        }
        pairs = []
        for trial in survivors:
            pairs += [
                (request.site in usual, (*trial.plan, fault))
                for fault, request in self._wanted(trial.after(trial.struck[0]))
                if (request.site, fault.kind) not in failing
            ]
        Random(self._settings.seed).shuffle(pairs)
        pairs.sort(key=lambda pair: pair[0])
        return [plan for _, plan in pairs[: self._settings.pairs]]

    def _try(self, plan: Plan) -> Run:
        run, result = self._run(plan), self._result
        if run.has_failed:
            self._examine(run)
        elif len(run.trial.injected) < len(plan):
            result.unreached += 1
        elif run.outcome.verdict == "surfaced":
            result.surfaced.append(run)
        elif run.outcome.verdict == "excused":
            result.excused.append(run)
        elif run.outcome.verdict == "repeated":
            result.repeated += 1
        else:
            result.passed += 1
        return run

    def _examine(self, run: Run) -> None:
        """Reduce and confirm a failure, unless it repeats a known one."""
        if not run.trial.injected:
            self._result.unrepeatable = run
            raise _UnrepeatableError
        run = self._reduced(run)
        for finding in self._result.findings:
            if any(each.trial.injected == run.trial.injected for each in finding.runs):
                return
        for finding in self._result.findings:
            if _failure_of(finding.run) == _failure_of(run):
                finding.alike.append(run)
                return
        self._run_clean()  # The failure may come from what an earlier run has left behind.
        for _ in range(_CONFIRMATIONS_MAX):
            again = self._run(run.trial.injected)
            if again.has_failed and again.trial.injected == run.trial.injected:
                self._result.findings.append(Finding(again, []))
                return
        self._result.unconfirmed.append(run)

    def _reduced(self, run: Run) -> Run:
        """Try the second fault of a pair alone; the first is known to pass."""
        if len(run.trial.injected) > 1:
            alone = self._run(run.trial.injected[1:])
            if alone.has_failed and alone.trial.injected:
                return alone
        return run

    def _run_clean(self) -> Run:
        run = self._run(())
        if run.has_failed:
            self._result.unrepeatable = run
            raise _UnrepeatableError
        return run

    def _run(self, plan: Plan) -> Run:
        self._result.runs += 1
        return self._run_test(plan, self._settings.timeout_after(self._first.seconds))


def _failure_of(run: Run) -> Hashable:
    """Return a key that identifies a bug: a crashing handler, or a request and the failing lines."""
    return run.outcome.handler or (run.anchor.site, run.outcome.lines)


def _targets(trial: Trial) -> set[tuple[str, str]]:
    return {(request.operation, request.target) for request in trial.requests}


def _has_origins(trial: Trial) -> set[str]:
    return {request.operation for request in trial.requests if request.origin}
