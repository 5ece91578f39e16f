"""Under test: anel.runtime.in_process.log_tap: whose log lines go where."""

import logging
from contextlib import closing
from contextvars import Context

import pytest

from anel.runtime.in_process.log_tap import LogTap

log = logging.getLogger("anel.tapped")


def test_a_nodes_lines_are_kept_apart_from_all_others(caplog: pytest.LogCaptureFixture) -> None:
    def speak(tap: LogTap, node: int) -> None:
        tap.set_node(node)
        log.warning("from node %d", node)

    with closing(LogTap()) as tap:
        for node in (0, 1):
            Context().run(speak, tap, node)
        Context().run(log.warning, "from the application")
    for node in (0, 1):
        (line,) = tap.lines(node)
        assert line.endswith(f"from node {node}")
    assert [each.message for each in caplog.records if each.name == log.name] == [
        "from the application"
    ]
