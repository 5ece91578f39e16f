"""The pytest plugin of `--anel-explore`: runs a test with faults, and reports the findings."""

import threading
from collections.abc import Generator, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial
from types import CodeType, FunctionType
from unittest.mock import patch

import pytest
from _pytest._io.saferepr import saferepr

from anel.system.alarms import interruptible
from anel.testing.clock import monotonic
from anel.testing.explore import RACE, calls, report, workers
from anel.testing.explore.client_hooks import ClientHooks
from anel.testing.explore.diversion import functions_with
from anel.testing.explore.faults import Accepted, Plan, needs_hooks, parse_plan, plan_text
from anel.testing.explore.findings import Findings
from anel.testing.explore.origins import Sources
from anel.testing.explore.reruns import (
    Reports,
    commands,
    conclude,
    how_to_reach_anel,
    is_debugged,
    joined,
    run_once,
)
from anel.testing.explore.search import (
    REPLAY_TIMEOUT_S,
    Exploration,
    Finding,
    Outcome,
    Run,
    Search,
    Settings,
)
from anel.testing.explore.statements import Comparison
from anel.testing.explore.taps.doors import tapped
from anel.testing.explore.trial import Stage, Trial
from anel.testing.explore.validator import Hung, classify_run, logged_errors_noted

_INTERRUPT_AGAIN_S = 5.0  # The test's cleanup may hang as well.
_PROGRESS_S = 30.0  # Between two lines of progress, where they cannot be overwritten.
_VALUE_CHARS_MAX = 10_000  # A report looks this far for the first difference of two values.
_OUTPUT_LINES_MAX = 20  # Below a finding; a replay shows all.


@dataclass
class _Attempt:
    """The run of a test that is under way."""

    trial: Trial
    timeout_s: float
    outcome: Outcome = field(default_factory=lambda: Outcome("passed"))
    comparison: Comparison | None = None
    started_s: float = field(default_factory=monotonic)

    def run(self) -> Run:
        is_repeated = self.outcome.verdict == "passed" and self.trial.repeated
        outcome = Outcome("repeated") if is_repeated else self.outcome
        return Run(self.trial, outcome, monotonic() - self.started_s)


class _Functions:
    """Collects the functions that a test's runs have called, so that later runs can divert them."""

    def __init__(self) -> None:
        self._codes: set[CodeType] = set()
        self.found: list[FunctionType] = []

    def add(self, codes: set[CodeType]) -> None:
        self.found += functions_with(codes - self._codes)
        self._codes |= codes


class Explorer:
    """Reruns tests with injected faults; implements `Searcher`."""

    def __init__(self, config: pytest.Config, sources: Sources, *, is_on: bool) -> None:
        self.is_on = is_on
        self._config = config
        self._stage = Stage()
        self._attempt: _Attempt | None = None
        self._first: Run | None = None
        self._sources = sources
        self._hooks: ClientHooks | None = None
        self._workers, self._watched = _Functions(), _Functions()
        self._findings = Findings(config, "fault")
        config.pluginmanager.register(self._findings)
        self._progress_s = monotonic()
        cleanup = ExitStack()
        config.add_cleanup(cleanup.close)
        cleanup.enter_context(tapped(self._stage, self._sources))
        if is_on:
            self._hooks = ClientHooks(self._sources)
            cleanup.callback(self._hooks.close)

    def owns(self, text: str) -> bool:
        return not text.startswith(RACE)

    def check(self, replays: Sequence[str], patterns: Sequence[str]) -> None:
        for text in replays:
            parse_plan(text)
        Accepted(patterns)

    # One test.

    @contextmanager
    def watching(self, item: pytest.Item) -> Iterator[None]:
        self._begin(item)
        with self._attempted((), 0) as attempt:
            yield
        self._first = attempt.run()

    def replay(self, item: pytest.Item, text: str) -> Reports:
        self._begin(item)
        default_s = 0 if is_debugged(self._config) else REPLAY_TIMEOUT_S
        timeout_s = self._config.option.anel_timeout or default_s
        run, reports = self._replay(item, parse_plan(text), timeout_s)
        if reports[0].passed and not reports[1].skipped:
            conclude(reports[1], _replay_failure(item, run))
        return reports

    def _begin(self, item: pytest.Item) -> None:
        self._sources.assign(item.path, "test")
        self._workers, self._watched = _Functions(), _Functions()

    def _replay(self, item: pytest.Item, plan: Plan, timeout_s: float) -> tuple[Run, Reports]:
        """Run a test with given faults. The clients are hooked only if necessary.

        Some kinds of fault need the hooks, and so does judging a run that has not simply passed.
        """
        if self._hooks is not None:
            return self._run(item, plan, timeout_s)
        # Try without hooks first, but not under a debugger, which would then start twice.
        if not (needs_hooks(plan) or is_debugged(self._config)):
            run, reports = self._run(item, plan, timeout_s)
            if run.outcome.verdict == "passed":
                return run, reports
        self._hooks = hooks = ClientHooks(self._sources)
        try:
            self._run(item, (), timeout_s)  # It shows which functions to divert.
            return self._run(item, plan, timeout_s)
        finally:
            self._hooks = None
            hooks.close()

    def examine(
        self,
        item: pytest.Item,
        reports: Reports,
        replays: Sequence[str],
        patterns: Sequence[str],
    ) -> str:
        first, option = self._first, self._config.option
        assert first is not None
        settings = Settings(
            Accepted(patterns), option.anel_pairs, option.anel_seed, option.anel_timeout
        )
        timeout_s = settings.timeout_after(first.seconds)
        runs = [self._replay(item, parse_plan(text), timeout_s)[0] for text in replays]
        failure = joined([_replay_failure(item, run) for run in runs])
        if failure or not (self.is_on and first.trial.requests):
            return failure
        search = Search(first, lambda *how: self._run(item, *how)[0], settings, self._progress)
        # Nobody reads these runs' tracebacks, for which pytest would parse each frame's file.
        with patch.object(option, "tbstyle", "no"):
            result = search.explore()
        self._progress(0, 0)
        return self._attach(item, result, reports)

    def _attach(self, item: pytest.Item, result: Exploration, reports: Reports) -> str:
        """Put a result into the reports, for the summary and JUnit's XML; return its failure."""
        _, call, teardown = reports
        baseline = self._findings.baseline
        entries = [
            baseline.entry_of(run) for finding in result.findings for run in finding.runs
        ]
        counts = report.counts(result)
        new = baseline.new_among(result.findings)
        findings = [] if self._findings.is_updating else new
        counts["bugs"] = report.bugs_among(findings)
        steps = partial(_commands, item)
        texts = list(report.finding_texts(item.name, findings, steps))
        remarks = list(report.remarks(item.name, result))
        excuses = report.excuses(item.name, result)
        attached = {
            "counts": counts,
            "findings": [
                [each.run.place, text, report.reminder(item.name, each, steps)]
                for each, text in zip(findings, texts, strict=True)
            ],
            "marks": [each.run.marks for each in findings],
            "entries": entries,
            "remarks": remarks,
            "excuses": excuses,
            "surfaced": [f"{item.name}: {report.surfacing(run)}" for run in result.surfaced],
        }
        self._findings.attach(call, attached)
        call.sections += [section for each in findings for section in _output_of(each.run)]
        teardown.user_properties += [
            *((f"anel_{name}", count) for name, count in counts.items()),
            *(("anel_replay", plan_text(each.run.trial.injected)) for each in findings),
            *(("anel_remark", remark) for remark in (*remarks, *excuses.values())),
        ]
        return joined(texts)

    def _run(self, item: pytest.Item, plan: Plan, timeout_s: float) -> tuple[Run, Reports]:
        with self._attempted(plan, timeout_s) as attempt:
            reports = run_once(item)
        run = attempt.run()
        return run._replace(output=tuple(reports[1].sections) if reports[1:] else ()), reports

    @contextmanager
    def _attempted(self, plan: Plan, timeout_s: float) -> Iterator[_Attempt]:
        """Inject a plan's faults into the test that runs during this block."""
        if self._hooks is not None:
            self._hooks.forget()
            self._hooks.hook_imported()
        trial = Trial(plan, self._hooks.origins if self._hooks else None)
        self._attempt = _Attempt(trial, timeout_s)
        try:
            yield self._attempt
        finally:
            self._attempt = None
        self._workers.add(workers.codes_in(trial))
        self._watched.add(calls.codes_in(trial))

    @pytest.hookimpl(wrapper=True, trylast=True)
    def pytest_runtest_call(self) -> Generator[None]:
        """Inject faults during the test itself, but not during its fixtures."""
        if self._attempt is None:
            return (yield)
        if self._hooks is not None:
            self._hooks.hook_imported()
        self._stage.trial = self._attempt.trial
        try:
            with (
                calls.watched(self._watched.found, self._attempt.trial, self._sources),
                workers.restarted(self._workers.found, self._attempt.trial, self._sources),
                logged_errors_noted(self._attempt.trial),
                interrupted_after(self._attempt.timeout_s),
            ):
                return (yield)
        finally:
            self._stage.trial = None

    def pytest_assertrepr_compare(self, left: object, right: object) -> None:
        if self._attempt is not None:
            self._attempt.comparison = Comparison(
                saferepr(left, _VALUE_CHARS_MAX), saferepr(right, _VALUE_CHARS_MAX)
            )

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_makereport(
        self, item: pytest.Item, call: pytest.CallInfo[None]
    ) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        made = yield
        attempt = self._attempt
        if attempt and made.failed and call.excinfo and attempt.outcome.verdict == "passed":
            attempt.outcome = classify_run(
                call.excinfo.value, attempt.trial, self._sources, attempt.comparison
            )
        return made

    def _progress(self, done: int, total: int) -> None:
        """Show how many faults of the current test were tried; a `total` of 0 clears that."""
        terminal = self._config.pluginmanager.get_plugin("terminalreporter")
        if terminal is None or self._findings.is_xdist_worker:
            return
        if terminal._tw._file.isatty():  # Before pytest 9, its own isatty is no method.
            text = f"[fault {done + 1} of {total}]" if total else ""
            # Save the cursor, write without wrapping, and go back; pytest counts no columns.
            terminal._tw._file.write(f"\x1b7\x1b[?7l\x1b[K{text}\x1b[?7h\x1b8")
            terminal.flush()
        elif total and done and monotonic() - self._progress_s > _PROGRESS_S:
            terminal.write(f"[fault {done + 1} of {total}]", flush=True)
            self._progress_s = monotonic()
        elif not done:
            self._progress_s = monotonic()

    # The whole run.

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if not self.is_on:
            return
        results, total = self._findings.results, self._findings.totals()
        tests = report.plural(len(results), "test")
        terminalreporter.section(
            f"Anel explored {tests} in {report.plural(total['runs'], 'run')}"
        )
        if not results:
            texts = [
                f"No passing test made a request to Anel. {how_to_reach_anel(self._config)}"
            ]
        else:
            texts = [report.totals(total)]
        texts += self._findings.summary()
        if idle := sum(not result["counts"]["requests"] for result in results):
            texts.append(
                f"In {report.plural(idle, 'test')}, no request came from the application. Requests "
                "from test files and fixtures get no faults. If the code under test is installed, "
                "name its package in the setting anel_explore_packages."
            )
        excuses: dict[str, str] = {}
        for result in results:
            texts += [f"{text}." for at, text in result["excuses"].items() if at not in excuses]
            excuses |= result["excuses"]
            texts += [f"{remark}." for remark in result["remarks"]]
            texts += result["surfaced"] if self._config.option.verbose > 0 else ()
        for text in texts:
            terminalreporter.write_line(report.wrapped(text))


def _output_of(run: Run) -> Iterator[tuple[str, str]]:
    """Yield the end of what a run with faults has printed and logged, as a report's sections."""
    for title, text in run.output:
        if title.startswith("Captured") and title.endswith("call"):
            lines = text.splitlines()
            end = f" (last {_OUTPUT_LINES_MAX} lines)" if len(lines) > _OUTPUT_LINES_MAX else ""
            title = f"{title} with {plan_text(run.trial.injected)}{end}"
            yield title, "\n".join(lines[-_OUTPUT_LINES_MAX:])


def _commands(item: pytest.Item, finding: Finding) -> list[tuple[str, str]]:
    return commands(item, plan_text(finding.run.trial.injected), report.accepting(finding))


def _replay_failure(item: pytest.Item, run: Run) -> str:
    """Return why a replay fails, or "" if the test has passed or surfaced the injected error."""
    if run.has_failed and run.trial.injected:
        return report.finding_text(item.name, Finding(run, []))
    if run.has_failed:
        return f"{item.name} fails before any fault: {run.outcome.symptom}"
    if run.outcome.verdict == "passed" and len(run.trial.injected) < len(run.trial.plan):
        return report.missed(item.name, run.trial)
    return ""


@contextmanager
def interrupted_after(timeout_s: float) -> Iterator[None]:
    """Raise `Hung` in this block once the time is up; 0 sets no limit."""
    if not timeout_s or threading.current_thread() is not threading.main_thread():
        yield
        return
    ended = threading.Event()

    def raise_hung() -> None:
        if not ended.is_set():
            raise Hung(f"{timeout_s:.3g} s")

    def watch() -> None:
        wait_s = timeout_s
        while not ended.wait(wait_s):
            interrupt()
            wait_s = _INTERRUPT_AGAIN_S

    with interruptible(raise_hung) as interrupt:
        watcher = threading.Thread(target=watch, name="anel explore", daemon=True)
        watcher.start()
        try:
            yield
        finally:
            ended.set()
            watcher.join()
