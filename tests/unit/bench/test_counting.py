"""Under test: bench.counting, whose counts must not depend on the run, and their table."""

import pytest

from bench import aims, report
from bench.counted import RELEASE_0_3, count, unpack


def test_counts_are_the_same_in_every_run():
    [first], [second] = (count(report.ROOT / "src", "SET") for _ in range(2))
    assert first == second
    assert first["lines"] > 100
    assert 0 < first["entries"] < 1


def test_the_program_also_counts_the_release_that_it_compares_with(tmp_path):
    if (sources := unpack(RELEASE_0_3, tmp_path)) is None:
        pytest.skip("This clone has no history.")
    [counts] = count(sources, "SET, one node")
    assert counts["lines"] > 100


def test_a_request_misses_its_aim_if_it_executes_too_many_lines():
    peer = {"lines": 1000, "messages": 2, "entries": 0.1, "fsyncs": 0.3}
    results = [peer | {"load": "SET", "lines": lines, "peer": peer} for lines in (850, 851)]
    assert [aim[-1] for aim in aims.aims({"counted": results})] == [True, False]
    assert "| SET | 850 (1,000) | 2.00 (2.00) |" in report.counted_table(results)
