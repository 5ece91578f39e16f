"""Under test: bench.ageing, and by its short form the ring, whose costs must not grow."""

import subprocess
import sys

import pytest

from bench.ageing.figures import PLAIN_ROWS, SERIAL_ROWS, Figure
from bench.ageing.verdict import peaks_of, table
from bench.ageing.year import SHORT, WHOLE, Year
from bench.report import ROOT
from tests.acceptance.old_release import RELEASE_0_6, is_in_history
from tests.process.kit.evidence import IS_LONG

# The options with which the short form must fail, and a figure that must grow then.
FAILING = {
    "--leak=rows": "Kafka jobs",
    "--leak=disk": "RocksDB's files",
    "--leak=memory": "Python objects",
    **(
        {f"--commit={RELEASE_0_6}": "rows of serial tables"}
        if is_in_history(RELEASE_0_6)
        else {}
    ),
}


def short_form(*options: str) -> subprocess.CompletedProcess[str]:
    """Run it in a new process, whose caches nothing else has filled."""
    command = [sys.executable, "-m", "bench.ageing", "--short", *options]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)


@pytest.mark.sim
def test_nothing_grows_in_the_short_form() -> None:
    done = short_form()
    assert done.returncode == 0, done.stdout + done.stderr


if IS_LONG:

    @pytest.mark.sim
    @pytest.mark.parametrize(("option", "figure"), FAILING.items())
    def test_the_short_form_finds_what_grows(option: str, figure: str) -> None:
        done = short_form(option)
        grown = [line for line in done.stdout.splitlines() if "GREW" in line]
        assert done.returncode == 1
        assert any(figure in line for line in grown), done.stdout + done.stderr


@pytest.mark.parametrize(
    ("figure", "week", "value", "faults"),
    [
        (SERIAL_ROWS, 51, 120, []),
        (SERIAL_ROWS, 39, 121, ["the last quarter"]),
        (PLAIN_ROWS, 51, 121, ["the last quarter"]),
        (SERIAL_ROWS, 25, 200, []),
        (SERIAL_ROWS, 25, 201, ["the dead node's month"]),
        (PLAIN_ROWS, 25, 999, []),
    ],
)
def test_one_high_week_is_a_fault(figure: Figure, week: int, value: int, faults: list) -> None:
    samples = [{figure: value if each == week else 100} for each in range(WHOLE.weeks)]
    [peaks] = peaks_of(WHOLE, samples)
    assert peaks.faults == faults
    assert ("GREW" in table([peaks])) == bool(faults)


@pytest.mark.parametrize("year", [SHORT, WHOLE])
def test_the_node_is_dead_for_a_month_between_the_quarters(year: Year) -> None:
    assert year.first_quarter.stop <= year.dead_month.start
    assert year.dead_month.stop < year.last_quarter.start
    assert 7 * len(year.dead_month) >= 31
