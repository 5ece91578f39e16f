"""Collects what a search has found in all tests, so that each bug is told in full only once.

Two findings are one bug if a similar fault strikes the same line, for the same callers or the same
target. An `except` block that crashes is one bug, whichever request has failed, and so is a call
that fails when it is made again.
"""

from collections import Counter
from collections.abc import Iterator
from typing import Any, NamedTuple

import pytest

from anel.testing.explore.baseline import Baseline
from anel.testing.explore.report import plural
from anel.testing.explore.reruns import joined


class _Bug(NamedTuple):
    place: str
    marks: set[str]
    tests: list[str]


class Findings:
    """A pytest plugin. With xdist, its hooks get the reports of all workers.

    A search puts a result into the report of a test's call, which carries it to xdist's
    controller. A result has "counts", the baseline's "entries", and "findings", each of which
    is a list of the bug's place, its full text and a brief one. Findings with one place are one
    bug, unless the result has "marks" for each; then those that share a mark are.

    Args:
        noun: What the search finds: "fault" or "race".
    """

    def __init__(self, config: pytest.Config, noun: str) -> None:
        self.results: list[dict[str, Any]] = []
        self.baseline = Baseline(config.rootpath / config.getini("anel_baseline"), noun)
        self.is_updating: bool = config.known_args_namespace.anel_update_baseline
        self._config = config
        self._attribute = f"anel_{noun}s"
        self._bugs: list[_Bug] = []

    @property
    def is_xdist_worker(self) -> bool:
        return hasattr(self._config, "workerinput")

    def attach(self, call: pytest.TestReport, result: dict[str, Any]) -> None:
        vars(call)[self._attribute] = result

    def pytest_sessionstart(self) -> None:
        try:
            self.baseline.load()
        except ValueError as error:
            raise pytest.UsageError(str(error)) from None

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Collect a test's result, and shorten its findings that an earlier test has had."""
        result = getattr(report, self._attribute, None)
        if not result or self.is_xdist_worker:
            return
        self.results.append(result)
        findings, shown = result["findings"], []
        all_marks = result.get("marks") or [[place] for place, *_ in findings]
        for (place, text, brief), marks in zip(findings, all_marks, strict=True):
            bug = next((each for each in self._bugs if each.marks.intersection(marks)), None)
            if bug is None:
                self._bugs.append(bug := _Bug(place, set(marks), [report.nodeid]))
            if bug.tests[0] == report.nodeid:
                shown.append(text)
            elif report.nodeid not in bug.tests:
                shown.append(brief)
                bug.tests.append(report.nodeid)
        if findings:
            whole = joined([text for _, text, _ in findings])
            report.longrepr = str(report.longrepr).replace(whole, joined(shown))

    def pytest_sessionfinish(self) -> None:
        if self.is_updating and not self.is_xdist_worker:
            self.baseline.add(self._entries())

    def totals(self) -> Counter[str]:
        total = Counter[str]()
        for result in self.results:
            total.update(result["counts"])
        total["bugs"] = len(self._bugs)
        return total

    def summary(self) -> Iterator[str]:
        """Yield a line for each bug, and what there is to say of the baseline."""
        for place, _, (first, *others) in self._bugs:
            more = f" and {plural(len(others), 'other test')}" if others else ""
            yield f"- {place} fails {first}{more}"
        yield from self.baseline.summary(self._entries())

    def _entries(self) -> set[str]:
        return {entry for result in self.results for entry in result["entries"]}
