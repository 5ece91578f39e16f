"""Judges the figures of a year: each may vary, but none may grow."""

from collections.abc import Sequence
from typing import NamedTuple

from bench.ageing.figures import Figure, Sample
from bench.ageing.year import Year

LAST_QUARTER_MAX = 1.2
DEAD_MONTH_MAX = 2.0


class Peaks(NamedTuple):
    """The greatest values of one figure in the periods of a year."""

    figure: Figure
    first_quarter: float
    dead_month: float
    last_quarter: float

    @property
    def faults(self) -> list[str]:
        """The periods in which the figure has grown too much."""
        found = []
        if self.dead_month > DEAD_MONTH_MAX * self.first_quarter and not self.figure.is_plain:
            found.append("the dead node's month")
        if self.last_quarter > LAST_QUARTER_MAX * self.first_quarter:
            found.append("the last quarter")
        return found


def peaks_of(year: Year, samples: Sequence[Sample]) -> list[Peaks]:
    """Return the peaks of every figure, by kind."""
    periods = year.first_quarter, year.dead_month, year.last_quarter
    kinds = list(dict.fromkeys(figure.kind for figure in samples[0]))
    return [
        Peaks(figure, *(max(samples[week][figure] for week in weeks) for weeks in periods))
        for figure in sorted(samples[0], key=lambda figure: kinds.index(figure.kind))
    ]


def table(all_peaks: Sequence[Peaks]) -> str:
    """Lay the peaks out for a terminal."""
    lines = [f"{'peak':36}{'first quarter':>15}{'dead node':>15}{'last quarter':>15}"]
    kind = None
    for peaks in all_peaks:
        figure, *values = peaks
        if figure.kind is not kind:
            kind = figure.kind
            lines.append(kind.value)
        cells = "".join(f"{value:15,.{1 if value % 1 else 0}f}" for value in values)
        grown = f"  GREW in {' and '.join(peaks.faults)}" if peaks.faults else ""
        lines.append(f"  {figure.name:34}{cells}{grown}")
    return "\n".join(lines)
