"""`--costs FILE`: records the seconds that each file of tests takes, by the clock and of CPU.

A file's CPU includes that of the processes which it started and waited for, such as its ring.
Its costly tests are listed below it.
"""

import os
from collections import Counter, defaultdict
from collections.abc import Generator
from pathlib import Path

import pytest

SHOWN_FILES = 10
LISTED_FROM_S = 0.5  # Of CPU; cheaper tests are not worth a line in tests/full.txt.


def _cpu_s() -> float:
    times = os.times()
    return times.user + times.system + times.children_user + times.children_system


class Costs:
    """Notes each step's CPU in its report, which reaches the controller from every worker."""

    def __init__(self, record: Path) -> None:
        self._record = record
        self._spent_s = 0.0
        self._wall_s: Counter[str] = Counter()
        self._cpu_s: defaultdict[str, Counter[str]] = defaultdict(Counter)

    def pytest_runtest_logstart(self) -> None:
        self._spent_s = _cpu_s()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(
        self,
    ) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        before_s, self._spent_s = self._spent_s, _cpu_s()
        report.cpu_s = self._spent_s - before_s
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        file, _, test = report.nodeid.partition("::")
        self._wall_s[file] += report.duration
        self._cpu_s[file][test] += getattr(report, "cpu_s", 0)  # A crashed worker has none.

    def pytest_terminal_summary(
        self, terminalreporter: pytest.TerminalReporter, config: pytest.Config
    ) -> None:
        if hasattr(config, "workerinput"):
            return
        lines = []
        with self._record.open("a", encoding="utf-8") as record:  # A part may run pytest twice.
            for file, tests in sorted(self._cpu_s.items(), key=lambda it: -it[1].total()):
                lines.append(
                    f"{tests.total():7.1f} s of CPU in {self._wall_s[file]:7.1f} s  {file}\n"
                )
                record.write(lines[-1])
                record.writelines(
                    f"{cpu_s:11.1f} s  {test}\n"
                    for test, cpu_s in tests.most_common()
                    if cpu_s >= LISTED_FROM_S
                )
        terminalreporter.section(f"costliest {SHOWN_FILES} files")
        terminalreporter.write("".join(lines[:SHOWN_FILES]))
