"""`anel lab`: runs experiments, prints their results and writes them to files.

Standard output depends only on the arguments, provided that the experiment is deterministic.
Progress and timings go to standard error. The exit code is 1 if a comparison fails the
experiment's check.
"""

import logging
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from difflib import get_close_matches
from pathlib import Path

import click

from anel.cli.failures import EXIT_FAILED, EXIT_WELL
from anel.cli.lab import lab_csv, lab_page, lab_plot, lab_screen
from anel.cli.screen import table_text
from anel.lab import catalogue
from anel.lab.experiment import Bench, Experiment, Findings, Item

SAY_EVERY_S = 0.3  # On a terminal, where each line overwrites the previous one.
SAY_SELDOM_S = 10.0
LIST = "list"
ALL = "all"


@dataclass(frozen=True, slots=True)
class LabOptions:
    """The options of `anel lab`.

    Attributes:
        names: The experiments, in the order given.
        quick: Use small sizes.
        real: Run on real nodes, if the experiment supports it.
        csv: The folder for tables.
        plots: The folder for plots.
        docs: The folder for report pages and their plots.
    """

    names: tuple[str, ...]
    quick: bool = False
    seed: int = 1
    real: bool = False
    csv: Path | None = None
    plots: Path | None = None
    docs: Path | None = None


@dataclass(slots=True)
class Progress:
    """Prints an experiment's progress to standard error, at a limited rate."""

    name: str
    is_terminal: bool = field(default_factory=sys.stderr.isatty)
    began_s: float = field(default_factory=time.monotonic)
    said_s: float = field(default_factory=time.monotonic)
    width: int = 0

    def say(self, done: int, total: int, what: str) -> None:
        """Print the progress, unless it was printed very recently."""
        now_s = time.monotonic()
        if now_s - self.said_s < (SAY_EVERY_S if self.is_terminal else SAY_SELDOM_S):
            return
        self.said_s = now_s
        text = f"{self.name}: {what}, {done} of {total}, {now_s - self.began_s:.0f} s"
        if self.is_terminal:
            click.echo(f"\r{text:{self.width}}", nl=False, err=True)
            self.width = len(text)
        else:
            click.echo(text, err=True)

    def clear(self) -> None:
        """Erase the progress line to make room for other output."""
        if self.is_terminal and self.width:
            click.echo(f"\r{'':{self.width}}\r", nl=False, err=True)
            self.width = 0


def list_all() -> int:
    """Print every experiment and the question that it answers."""
    rows = [
        (each.name, "yes" if each.can_be_real else "", each.question)
        for each in map(catalogue.load, catalogue.names())
    ]
    click.echo(table_text(("experiment", "--real", "what it asks"), rows))
    return EXIT_WELL


def check_names(names: Sequence[str], *, real: bool) -> tuple[str, ...]:
    """Expand `all` and remove duplicates from the names of experiments.

    Raises:
        click.UsageError: An experiment does not exist, or does not support `--real`.
    """
    known = catalogue.names()
    for name in names:
        if name not in {*known, ALL}:
            near = get_close_matches(name, known, n=1)
            hint = f"did you mean {near[0]}? " if near else ""
            raise click.UsageError(
                f"there is no experiment {name!r}: {hint}`anel lab list` shows all"
            )
    wanted = tuple(dict.fromkeys(known if ALL in names else names))
    if real:
        simulated = [name for name in wanted if not catalogue.load(name).can_be_real]
        if simulated:
            raise click.UsageError(
                f"{', '.join(simulated)}: runs only in simulation; leave out --real"
            )
    return wanted


def run(options: LabOptions) -> int:
    """Run the experiments and return the exit code, which is 0 only if all checks pass."""
    if options.plots or options.docs:
        lab_plot.require()
    logging.disable(logging.CRITICAL)  # Nodes are killed on purpose, so their logs are noise.
    try:
        broken = [
            name for name in options.names if _run_one(catalogue.load(name), options).broken
        ]
    finally:
        logging.disable(logging.NOTSET)
    if len(options.names) > 1:
        told = f"DO NOT HOLD: {', '.join(broken)}" if broken else "every promise holds"
        click.echo(f"{len(options.names)} experiments; {told}")
    return EXIT_FAILED if broken else EXIT_WELL


def _run_one(experiment: Experiment, options: LabOptions) -> Findings:
    progress = Progress(experiment.name)

    def about_time(text: str) -> None:
        progress.clear()
        click.echo(text, err=True)

    def show(item: Item) -> None:
        progress.clear()
        lab_screen.show(item)

    findings = Findings(show, about_time, progress.say)
    bench = Bench(
        findings, options.seed, quick=options.quick, real=options.real, name=experiment.name
    )
    lab_screen.begin(experiment)
    experiment.run(bench)
    progress.clear()
    lab_screen.end(findings, are_plots_drawn=bool(options.plots or options.docs))
    _write(experiment, bench, findings, options)
    about_time(f"{experiment.name}: {time.monotonic() - progress.began_s:.1f} s")
    return findings


def _write(
    experiment: Experiment, bench: Bench, findings: Findings, options: LabOptions
) -> None:
    files: list[Path] = []
    if options.csv is not None:
        files += lab_csv.write(experiment.name, findings, options.csv)
    for folder in filter(None, dict.fromkeys((options.plots, options.docs))):
        files += [lab_plot.draw(plot, folder) for plot in findings.plots]
    if options.docs is not None:
        files.append(lab_page.write(experiment, bench, findings, options.docs))
    for file in files:
        click.echo(f"wrote {file}", err=True)
