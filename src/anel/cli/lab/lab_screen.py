"""The findings of an experiment on the screen.

Sentences and tables as they come, then the comparisons with what was published, each with its
verdict in a word.
"""

import sys

import click

from anel.cli.screen import table_text
from anel.lab.experiment import Comparison, Experiment, Findings, Item, Plot, Table
from anel.lab.wording import cell_text, estimate_text, verdict_text


def begin(experiment: Experiment) -> None:
    """Say which experiment begins and what it asks."""
    click.echo(f"== {experiment.name}: {experiment.question}")
    click.echo(f"   ({experiment.source})\n")


def show(item: Item) -> None:
    """Show one finding; comparisons wait for the end, plots for `--plot`."""
    if isinstance(item, str):
        click.echo(item + "\n")
    elif isinstance(item, Table):
        click.echo(item.title)
        click.echo(_laid_out(item) + "\n")
    sys.stdout.flush()


def end(findings: Findings, *, are_plots_drawn: bool) -> None:
    """Show how the findings compare with what was published, and the verdict."""
    if findings.comparisons:
        click.echo("Beside what was published (± is the 95 % interval of ours)")
        click.echo(_comparisons(findings.comparisons) + "\n")
    promised = [each for each in findings.comparisons if each.holds is not None]
    if findings.broken:
        click.echo(f"{len(findings.broken)} of {len(promised)} promises DO NOT HOLD:")
        for each in findings.broken:
            click.echo(f"  {each.what}")
    elif promised:
        click.echo(f"all {len(promised)} promises hold")
    if findings.plots and not are_plots_drawn:
        click.echo(f"to draw: {_names(findings.plots)} (--plot DIR)")
    click.echo()


def _names(plots: list[Plot]) -> str:
    return ", ".join(plot.name for plot in plots)


def _laid_out(table: Table) -> str:
    right = [
        column
        for column in range(len(table.columns))
        if all(isinstance(row[column], int | float | None) for row in table.rows)
    ]
    rows = [[cell_text(cell) for cell in row] for row in table.rows]
    return table_text(table.columns, rows, right=right)


def _comparisons(comparisons: list[Comparison]) -> str:
    rows = [
        (
            verdict_text(each),
            each.what,
            estimate_text(each.ours),
            each.published or "-",
            each.source,
        )
        for each in comparisons
    ]
    return table_text(("", "what", "ours", "published", "source"), rows)
