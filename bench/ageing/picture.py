"""Draws the figures of a year in one picture."""

from collections.abc import Sequence
from pathlib import Path

import matplotlib as mpl
from matplotlib.axes import Axes
from matplotlib.figure import Figure as Canvas
from matplotlib.ticker import StrMethodFormatter

from bench.ageing.figures import Figure, Kind, Sample
from bench.ageing.year import Year

_LAYOUT = (
    (*[Kind.STORED] * 2, *[Kind.DISK] * 2, *[Kind.MEMORY] * 2),
    (*[Kind.ROWS] * 3, *[Kind.LINES] * 3),
)
_OF_REQUESTS = Kind.ROWS, Kind.LINES
_PALETTE = mpl.colormaps["tab20"].colors
_COLOURS = (*_PALETTE[::2], *_PALETTE[1::2])  # The strong ones first.


def draw(year: Year, samples: Sequence[Sample], path: Path) -> None:
    canvas = Canvas(figsize=(11, 7.5), dpi=100, layout="constrained")
    panels = canvas.subplot_mosaic([list(row) for row in _LAYOUT], height_ratios=(2, 3))
    for kind, panel in panels.items():
        figures = [figure for figure in samples[0] if figure.kind is kind]
        _draw_panel(panel, kind, figures, year, samples)
    canvas.legend(
        *panels[Kind.ROWS].get_legend_handles_labels(),
        loc="outside lower center",
        ncols=4,
        frameon=False,
    )
    canvas.suptitle(
        "Just before each week's purge. In the grey weeks one node of three is dead; "
        "dashed lines are of plain tables."
    )
    canvas.savefig(path)


def _draw_panel(
    panel: Axes, kind: Kind, figures: list[Figure], year: Year, samples: Sequence[Sample]
) -> None:
    weeks = range(1, year.weeks + 1)
    for figure, colour in zip(figures, _COLOURS, strict=False):
        values = [sample[figure] for sample in samples]
        style = "--" if figure.is_plain else "-"
        panel.plot(weeks, values, style, color=colour, label=figure.name)
    panel.axvspan(
        year.dead_month.start + 0.5, year.dead_month.stop + 0.5, color="0.9", zorder=0
    )
    panel.set_title(kind.value[0].upper() + kind.value[1:], loc="left", fontsize=11)
    panel.set(xlabel="week", xlim=(1, year.weeks))
    panel.spines[["top", "right"]].set_visible(False)
    if kind in _OF_REQUESTS:
        panel.set_yscale("log", nonpositive="mask")
    else:
        panel.set_ylim(0, 1.6 * panel.get_ylim()[1])  # With room for the legend.
        panel.legend(loc="upper left", frameon=False, fontsize=9)
    panel.yaxis.set_major_formatter(StrMethodFormatter("{x:,g}"))
