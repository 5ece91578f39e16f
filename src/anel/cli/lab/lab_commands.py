"""The click definition of `anel lab`. The implementation is imported lazily."""

from pathlib import Path

import click

FOLDER = click.Path(file_okay=False, path_type=Path)


@click.command()
@click.argument("names", nargs=-1, required=True, metavar="NAME...")
@click.option("--quick", is_flag=True, help="Use small sizes: a few seconds per experiment.")
@click.option(
    "--seed", type=click.IntRange(0), default=1, show_default=True, help="Random seed."
)
@click.option(
    "--real", is_flag=True, help=("Run on a few real nodes on this machine, over TCP.")
)
@click.option("--csv", type=FOLDER, metavar="DIR", help="Folder for the tables, as CSV.")
@click.option(
    "--plot", "plots", type=FOLDER, metavar="DIR", help="Folder for the plots, as PNG."
)
@click.option(
    "--docs",
    type=FOLDER,
    metavar="DIR",
    help="Folder for a report page with plots.",
)
def lab(
    *,
    names: tuple[str, ...],
    quick: bool,
    seed: int,
    real: bool,
    csv: Path | None,
    plots: Path | None,
    docs: Path | None,
) -> int:
    """Run experiments: NAME..., or all; list shows their names.

    Each compares a published number with Anel's. Without --real, the same arguments give the
    same output. Exit code 1: a result differs from what the experiment promises.
    """
    from anel.cli.lab import lab as lab_command

    if names == (lab_command.LIST,):
        return lab_command.list_all()
    wanted = lab_command.check_names(names, real=real)
    return lab_command.run(lab_command.LabOptions(wanted, quick, seed, real, csv, plots, docs))
