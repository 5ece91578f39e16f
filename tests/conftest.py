"""What all tests share: programs that may be absent, slow tests, Hypothesis's profile, options."""

import gc
import logging
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import settings
from hypothesis.internal.conjecture import providers

from tests.clients.kit import redis_server
from tests.costs import Costs
from tests.selection import FULL, SLOW, listed

PROGRAMS = {
    "redis_cli": ("redis-cli", "redis-benchmark"),
    "cc": ("cc",),
    "kcat": ("kcat",),
    "strace": ("strace",),
    "traefik": ("traefik",),
    "helm": ("helm",),
    "haproxy": ("haproxy",),
    "go": ("go",),
    "node": ("node", "npm"),
}


# Derandomized: a run in CI repeats what the commit's author saw.
settings.register_profile("anel", deadline=None, derandomize=True, database=None)
settings.load_profile("anel")
# For `make test`, which must be quick, and for other Pythons, which differ only in their library.
settings.register_profile("few", settings.get_profile("anel"), max_examples=15)
# New examples in each run, to look for bugs: pytest --hypothesis-profile=wide -m hypothesis
settings.register_profile("wide", settings.get_profile("anel"), derandomize=False)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--no-skips", action="store_true", help="fail the run when any test was skipped"
    )
    parser.addoption(
        "--short", action="store_true", help="leave out the tests of tests/full.txt"
    )
    parser.addoption("--costs", type=Path, help="add the time of each test file to this file")


def pytest_configure(config: pytest.Config) -> None:
    if record := config.getoption("--costs"):
        config.pluginmanager.register(Costs(record))


def pytest_collection_finish() -> None:
    """Spare the garbage collector the modules and the tests, which live until the end."""
    gc.collect()
    gc.freeze()


@pytest.fixture(scope="session", autouse=True)
def _examples_that_no_other_test_changes() -> Iterator[None]:
    """Keep Hypothesis from drawing the constants of whichever modules are imported by then.

    That depends on the tests which a worker has run before, and no setting turns it off.
    """
    with pytest.MonkeyPatch.context() as patch:
        if settings().derandomize:
            patch.setattr(providers, "_get_local_constants", providers.Constants)
        yield


@pytest.fixture(autouse=True)
def _logging_that_no_other_test_disables() -> Iterator[None]:
    """Commands such as `anel sim` turn logging off for the rest of their process."""
    level = logging.root.manager.disable
    yield
    if logging.root.manager.disable != level:
        logging.disable(level)


@pytest.hookimpl(tryfirst=True)  # Before `-m` chooses by the marks.
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    tests = [item.nodeid for item in items]
    slow = set(listed(tests, SLOW))
    left_out = set(listed(tests, FULL)) if config.getoption("--short") else set()
    for item in items:
        if not all(mark.args[0] for mark in item.iter_markers("only_if")):
            left_out.add(item.nodeid)
    config.hook.pytest_deselected(items=[item for item in items if item.nodeid in left_out])
    items[:] = [item for item in items if item.nodeid not in left_out]
    for item in items:
        if item.nodeid in slow:
            item.add_marker(pytest.mark.slow)
        if item.get_closest_marker("redis_server") and redis_server.find_program() is None:
            item.add_marker(pytest.mark.skip(reason=redis_server.MISSING))
        for mark, programs in PROGRAMS.items():
            if item.get_closest_marker(mark) is None:
                continue
            for program in programs:
                if shutil.which(program) is None:
                    item.add_marker(pytest.mark.skip(reason=f"{program} is not installed"))


def skipped(config: pytest.Config) -> Iterator[str]:
    """Yield what was skipped, by name."""
    reporter = config.pluginmanager.get_plugin("terminalreporter")
    if reporter is not None:
        for report in reporter.stats.get("skipped", ()):
            yield report.nodeid


def pytest_sessionfinish(session: pytest.Session) -> None:
    if session.config.getoption("--no-skips") and any(skipped(session.config)):
        session.exitstatus = pytest.ExitCode.TESTS_FAILED


def pytest_terminal_summary(
    terminalreporter: pytest.TerminalReporter, config: pytest.Config
) -> None:
    if config.getoption("--no-skips"):
        for name in skipped(config):
            terminalreporter.write_line(f"FAILED by --no-skips: {name} was skipped")
