"""`anel lab`: runs experiments, shows and writes what they find.

Standard output follows from the arguments alone, as far as an experiment does; how far it is,
and what is about this machine, goes to standard error. The exit code is 1 if a comparison does
not hold what its experiment promises.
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

SAY_EVERY_S = 0.3  # On a terminal, where a line is written over the last one.
SAY_SELDOM_S = 10.0
LIST = "list"
ALL = "all"


@dataclass(frozen=True, slots=True)
class LabOptions:
    """What `anel lab` was asked for.

    Attributes:
        names: Experiments in the order asked for.
        quick: Small sizes.
        seed: Of all chance.
        real: On real nodes, where the experiment can.
        csv: Where to write tables.
        plots: Where to draw plots.
        docs: Where to write pages with their pictures.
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
    """Tells on standard error how far an experiment is, not too often."""

    name: str
    is_terminal: bool = field(default_factory=sys.stderr.isatty)
    began_s: float = field(default_factory=time.monotonic)
    said_s: float = field(default_factory=time.monotonic)
    width: int = 0

    def say(self, done: int, total: int, what: str) -> None:
        """Say it, unless something was said just now."""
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
        """Wipe the line, so that something else can be written."""
        if self.is_terminal and self.width:
            click.echo(f"\r{'':{self.width}}\r", nl=False, err=True)
            self.width = 0


def list_all() -> int:
    """Show every experiment and what it asks."""
    rows = [
        (each.name, "yes" if each.can_be_real else "", each.question)
        for each in map(catalogue.load, catalogue.names())
    ]
    click.echo(table_text(("experiment", "--real", "what it asks"), rows))
    return EXIT_WELL


def check_names(names: Sequence[str], *, real: bool) -> tuple[str, ...]:
    """Return the experiments that names mean, each once.

    Raises:
        click.UsageError: There is no such experiment, or it cannot be real.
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
    """Run the experiments asked for; 0 only if every promise holds."""
    if options.plots or options.docs:
        lab_plot.require()
    logging.disable(logging.CRITICAL)  # What nodes say as they die is no news here.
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
        known = map(catalogue.load, catalogue.names())
        if (index := lab_page.write_index(known, options.docs)) is not None:
            files.append(index)
    for file in files:
        click.echo(f"wrote {file}", err=True)
