"""The pytest plugin of `--anel-races`: overlaps a test's calls, and reports the races."""

import re
from collections.abc import Collection, Generator, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from fnmatch import fnmatchcase
from math import inf
from types import CodeType
from typing import Any
from unittest.mock import patch

import pytest

from anel.testing.clock import monotonic
from anel.testing.explore import RACE
from anel.testing.explore.diversion import STAND_IN_FILE, diverted
from anel.testing.explore.findings import Findings
from anel.testing.explore.origins import Sources
from anel.testing.explore.plugin import interrupted_after
from anel.testing.explore.report import plural, steps, wrapped
from anel.testing.explore.reruns import (
    Reports,
    commands,
    conclude,
    has_passed,
    how_to_reach_anel,
    is_debugged,
    joined,
    run_once,
)
from anel.testing.races import story
from anel.testing.races.calls import Functions
from anel.testing.races.hooks import Hooks
from anel.testing.races.runs import Call, Discovery, Overlap, Pair, Run, Schedule, Survey
from anel.testing.races.search import Race, Searched, pairs_of, search
from anel.testing.races.stored import Stores

_REPLAY = re.compile(rf"{RACE}\w+:[1-9][0-9]*(\+\w+:[1-9][0-9]*)?")
_TIMEOUT_S = 10.0
_SLOWDOWN_MAX = 10


class Racer:
    """Reruns tests with two of their calls overlapping; implements `Searcher`."""

    def __init__(self, config: pytest.Config, sources: Sources, *, is_on: bool) -> None:
        self.is_on = is_on
        self._config = config
        self._sources = sources
        self._functions = Functions()
        self._discovery = Discovery(sources)
        self._running: tuple[Run, Hooks, Collection[CodeType]] | None = None
        self._runs = 0
        self._timeout_s = inf
        self._aws_clients: dict[tuple[str, ...], Any] = {}
        self._findings = Findings(config, "race")
        config.pluginmanager.register(self._findings)
        sources.assign(STAND_IN_FILE, "runtime")

    def owns(self, text: str) -> bool:
        return text.startswith(RACE)

    def check(self, replays: Sequence[str], patterns: Sequence[str]) -> None:
        if self._config.option.anel_race_runs < 0:
            raise ValueError("--anel-race-runs cannot be negative")
        for text in replays:
            if not _REPLAY.fullmatch(text):
                raise ValueError(
                    f"invalid race {text!r}: write race:FUNCTION:NUMBER for a call and its twin, "
                    "or two calls, such as race:cancel:1+ship:1"
                )
        if RACE in patterns:
            raise ValueError(
                f"invalid pattern {RACE!r}: write race:FUNCTION, or race:* for all"
            )

    # One test.

    @contextmanager
    def watching(self, item: pytest.Item) -> Iterator[None]:
        self._sources.assign(item.path, "test")
        self._functions.forget_closures()
        self._discovery, self._runs = Discovery(self._sources), 1
        started_s = monotonic()
        with self._hooked(self._discovery, ()):
            yield
        usual_s = monotonic() - started_s
        default_s = 0 if is_debugged(self._config) else _TIMEOUT_S + _SLOWDOWN_MAX * usual_s
        self._timeout_s = self._config.option.anel_timeout or default_s or inf

    def replay(self, item: pytest.Item, text: str) -> Reports:
        with self.watching(item):
            reports = run_once(item)
        if has_passed(reports):
            conclude(reports[1], self.examine(item, reports, [text], []))
        return reports

    def examine(
        self,
        item: pytest.Item,
        reports: Reports,
        replays: Sequence[str],
        patterns: Sequence[str],
    ) -> str:
        if not (replays or self.is_on):
            return ""
        survey, remarks = Survey(self._sources), []
        again = self._run(item, survey) if self._discovery.has_writes else []
        if not has_passed(again):
            reason = "".join(each.longreprtext for each in again).strip().partition("\n")[0]
            remarks.append(
                f"{item.name} passed once, but not again, so it was not searched: {reason}"
            )
            survey = Survey(self._sources)
        calls = [call for call in survey.calls if survey.written and self._counts(call)]
        if unfit := [call.name for call in calls if call.needs_process]:
            remarks.append(
                f"{item.name} overlaps no call that forks or handles signals: {unfit[0]}"
            )
            calls = [call for call in calls if not call.needs_process]
        failure = joined([self._replay(item, survey, calls, text) for text in replays])
        if failure or not self.is_on:
            return failure
        result = self._search(item, survey, pairs_of(calls), self._config.option.anel_race_runs)
        return self._attach(item, reports, result, patterns, remarks, len(calls))

    def _counts(self, call: Call) -> bool:
        """Return whether a call has run the application, by itself, and has made requests."""
        is_own = call.is_own(self._sources)
        return call.is_alone and any(is_own or request.frames for request in call.requests)

    def _replay(self, item: pytest.Item, survey: Survey, calls: list[Call], text: str) -> str:
        names = text.removeprefix(RACE).split("+")
        found = [call for call in calls if call.name in names]
        if len(found) < len(set(names)):
            return wrapped(
                f"{item.name} makes no calls that {text} could overlap. If its calls have "
                "changed, drop this replay and search it again."
            )
        result = self._search(item, survey, [Pair(found[0], found[-1])], 1)
        troubles = [wrapped(f"{_trouble(item, *each)}.") for each in result.troubles]
        return joined([*(story.story(item.name, race) for race in result.races), *troubles])

    def _search(
        self, item: pytest.Item, survey: Survey, pairs: Sequence[Pair], runs_max: int
    ) -> Searched:
        def run(pair: Pair, schedule: Schedule) -> Overlap:
            stores = Stores(self._aws_clients)
            overlap = Overlap(
                self._sources, stores, survey.written, pair, schedule, self._timeout_s
            )
            self._run(item, overlap)
            return overlap

        return search(pairs, run, runs_max, self._discovery.names)

    def _run(self, item: pytest.Item, run: Run) -> Reports:
        self._runs += 1
        # Nobody reads these runs' tracebacks, for which pytest would parse each frame's file.
        with (
            self._hooked(run, self._discovery.entries),
            patch.object(self._config.option, "tbstyle", "no"),
        ):
            return run_once(item)

    @contextmanager
    def _hooked(self, run: Run, entries: Collection[CodeType]) -> Iterator[None]:
        hooks = Hooks(self._sources, run.on_request)
        self._running = run, hooks, entries
        try:
            with hooks.installed():
                yield
        finally:
            self._running = None

    @pytest.hookimpl(wrapper=True, trylast=True)
    def pytest_runtest_call(self) -> Generator[None]:
        """Take the calls of the test itself, but not those of its fixtures."""
        if self._running is None:
            return (yield)
        run, hooks, entries = self._running
        hooks.hook_imported()
        with ExitStack() as diversions:
            for function in self._functions.of(entries):
                diversions.enter_context(diverted(function, run.enter))
            diversions.enter_context(run.in_test())
            if run is not self._discovery and self._timeout_s < inf:
                # The test may hang before its two calls, which have their own limit.
                diversions.enter_context(interrupted_after(2 * self._timeout_s))
            return (yield)

    def _attach(
        self,
        item: pytest.Item,
        reports: Reports,
        result: Searched,
        patterns: Sequence[str],
        remarks: list[str],
        calls: int,
    ) -> str:
        """Put a result into the reports, for the summary and JUnit's XML; return its failure."""
        _, call, teardown = reports
        wanted = [race for race in result.races if not _is_accepted(race, patterns)]
        new = [race for race in wanted if story.entry_of(race) not in self._findings.baseline]
        races = [] if self._findings.is_updating else new
        remarks += [_trouble(item, *each) for each in result.troubles]
        counts = {
            "calls": calls,
            "left_out": result.left_out,
            "cut_short": int(result.left_out > 0),
            "overlaps": result.overlaps,
            "runs": self._runs,
            "accepted": len(result.races) - len(wanted),
            "bugs": len(races),
        }
        findings = [_finding(item, race) for race in races]
        entries = [story.entry_of(race) for race in wanted]
        self._findings.attach(
            call,
            {"counts": counts, "findings": findings, "entries": entries, "remarks": remarks},
        )
        teardown.user_properties += [
            *((f"anel_race_{name}", count) for name, count in counts.items()),
            *(("anel_replay", story.replay_of(race.pair)) for race in races),
            *(("anel_remark", remark) for remark in remarks),
        ]
        return joined([text for _, text, _ in findings])

    # The whole run.

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if not self.is_on:
            return
        results, total = self._findings.results, self._findings.totals()
        terminalreporter.section(
            f"Anel searched {plural(len(results), 'test')} for races in "
            f"{plural(total['runs'], 'run')}"
        )
        text = (
            f"Found {plural(total['bugs'], 'race') if total['bugs'] else 'no race'} in "
            f"{plural(total['overlaps'], 'overlap')} of {plural(total['calls'], 'call')}."
        )
        if total["accepted"]:
            text += f" Left out {plural(total['accepted'], 'accepted race')}."
        texts = [text, *self._findings.summary()]
        if total["left_out"]:
            texts.append(
                f"Left out {plural(total['left_out'], 'pair')} of calls in "
                f"{plural(total['cut_short'], 'test')}. To search them, raise --anel-race-runs."
            )
        remarks = [f"{remark}." for result in results for remark in result["remarks"]]
        if not (total["calls"] or remarks):
            texts.append(
                "In no passing test did the application write to Anel. "
                f"{how_to_reach_anel(self._config)} If the code under test is installed, name its "
                "package in the setting anel_explore_packages."
            )
        for text in texts + remarks:
            terminalreporter.write_line(wrapped(text))


def _is_accepted(race: Race, patterns: Sequence[str]) -> bool:
    return any(fnmatchcase(story.pattern_of(race), pattern) for pattern in patterns)


def _finding(item: pytest.Item, race: Race) -> list[str]:
    """Return a race's place, its full text, and the one for a bug that has been told already."""
    place = story.place_of(race)
    lines = commands(item, story.replay_of(race.pair), [story.pattern_of(race)])
    brief = wrapped(f"{item.name} fails by the same race as an earlier test: {place}.")
    return [
        place,
        f"{story.story(item.name, race)}\n\n{steps(lines)}",
        f"{brief}\n\n{steps(lines[:1])}",
    ]


def _trouble(item: pytest.Item, pair: Pair, reason: str) -> str:
    return f"{item.name} could not judge {story.replay_of(pair)}: {reason}"
