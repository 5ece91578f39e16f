"""Under test: bench.ageing and its verdict."""

import pytest

from bench.ageing.figures import PLAIN_ROWS, SERIAL_ROWS, Figure
from bench.ageing.verdict import peaks_of, table
from bench.ageing.year import SHORT, WHOLE, Year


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
