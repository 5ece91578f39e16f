"""Generates an experiment's page: question, setup, tables, plots and answer.

The prose comes from the experiment's docstring and `Experiment.answer`; everything else comes
from a run. `prose` returns the parts that need no run, which the manual's site shows.
"""

from inspect import cleandoc
from pathlib import Path

from anel.lab.experiment import Bench, Comparison, Experiment, Findings, Item, Plot, Table
from anel.lab.wording import cell_text, estimate_text, verdict_text

ROWS_MAX = 60  # A page is for reading; --csv has the rest.


def write(experiment: Experiment, bench: Bench, findings: Findings, folder: Path) -> Path:
    """Write an experiment's page and return its path. The plots must be drawn separately."""
    folder.mkdir(parents=True, exist_ok=True)
    file = folder / f"{experiment.name}.md"
    file.write_text(page(experiment, bench, findings), encoding="utf-8")
    return file


def prose(experiment: Experiment) -> list[str]:
    """Return the parts of a page that do not depend on a run."""
    parts = [f"# {experiment.name}", f"> {experiment.question}", f"From: {experiment.source}."]
    about = cleandoc(experiment.about or "").partition("\n\n")[2].partition("\n\nSource: ")[0]
    if about:
        parts += ["## What runs", about]
    if experiment.answer:
        parts += ["## Answer", experiment.answer.strip()]
    return parts


def page(experiment: Experiment, bench: Bench, findings: Findings) -> str:
    """Return the Markdown page for a run."""
    parts = prose(experiment)
    results = ["## Results"]
    shown = [item for item in findings.items if _is_shown(item)]
    if comparisons := [item for item in shown if isinstance(item, Comparison)]:
        results.append(_comparisons(comparisons))
    results += [_written(item) for item in shown if not isinstance(item, Comparison)]
    at = parts.index("## Answer") if "## Answer" in parts else len(parts)
    parts[at:at] = results
    parts += ["## Run it", _command(experiment, bench)]
    return "\n\n".join(parts) + "\n"


def _is_shown(item: Item) -> bool:
    if isinstance(item, Comparison):
        return not item.is_detail or item.holds is False
    return not (isinstance(item, Table) and item.is_detail)


def _written(item: Item) -> str:
    if isinstance(item, Table):
        return _table(item)
    if isinstance(item, Plot):
        return f"![{item.title}]({item.name}.png)"
    if isinstance(item, str):
        return f"```text\n{item}\n```" if "\n" in item else item
    raise TypeError(item)


def _table(table: Table) -> str:
    lines = [f"**{table.title}**", "", _row(table.columns), "|" + "---|" * len(table.columns)]
    lines += [_row([cell_text(cell) for cell in row]) for row in table.rows[:ROWS_MAX]]
    if len(table.rows) > ROWS_MAX:
        lines += ["", f"The first {ROWS_MAX} of {len(table.rows)} rows; `--csv` writes all."]
    return "\n".join(lines)


def _comparisons(comparisons: list[Comparison]) -> str:
    """Format comparisons as one table. A source is named only where it changes."""
    lines = ["| what | published | ours | check | source |", "|---|---|---|---|---|"]
    source = None
    for each in comparisons:
        figures = each.published or "-", estimate_text(each.ours), verdict_text(each)
        lines.append(
            _row((each.what, *figures, "same" if each.source == source else each.source))
        )
        source = each.source
    return "\n".join(lines)


def _row(cells: list[str] | tuple[str, ...]) -> str:
    return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"


def _command(experiment: Experiment, bench: Bench) -> str:
    words = ["anel lab", experiment.name, f"--seed {bench.seed}"]
    words += ["--quick"] if bench.quick else []
    words += ["--real"] if bench.real else []
    return f"```sh\n{' '.join(words)}\n```"
