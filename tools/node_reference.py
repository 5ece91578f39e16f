"""Write the reference's tables of settings and metrics, from what a node reads and exports.

Run `python -m tools.node_reference` after a change to `default.toml` or to a metric.
"""

import re
from collections.abc import Iterator

from anel.config import default_text
from anel.doors.http.metrics import METRICS
from tools.source import ROOT

REFERENCE = ROOT / "docs" / "reference"
NOTICE = "<!-- Written by `python -m tools.node_reference`. -->"
TABLE = re.compile(r"\[(\w+)\]")
SETTING = re.compile(r"(\w+) = (.+?)(?:  # (.+))?")
SETTINGS_HEAD = """# All settings

These are the settings of a node, with their defaults. [Settings of a node](config.md) says how a file or a variable sets them, and
[the reference of functions](functions.md) describes the tables under `functions`.
"""
METRICS_HEAD = """# All metrics

Every node exports these at `/metrics` ([how to scrape them](http.md#metrics)). Names in braces are the metric's labels.
Names that end in `_total` are counters, those in `_duration_seconds` histograms, and all others gauges.
"""


def row(*cells: str) -> str:
    return "| " + " | ".join(cell.replace("|", r"\|") for cell in cells) + " |"


def settings(text: str) -> Iterator[tuple[str, str, str]]:
    """Yield each setting's name, default and comment; a comment above several goes to the first."""
    prefix, comment = "", list[str]()
    for line in text.splitlines():
        if line.startswith("#"):
            comment.append(line.removeprefix("#").strip())
            continue
        if table := TABLE.fullmatch(line):
            prefix = f"{table[1]}."
        elif setting := SETTING.fullmatch(line):
            name, default, remark = setting.groups("")
            yield prefix + name, default, " ".join([*comment, remark]).strip()
        comment = []


def pages() -> dict[str, str]:
    """Return the text of each page by its file name."""
    setting_rows = [
        row(f"`{name}`", f"`{default}`", meaning or "See above.")
        for name, default, meaning in settings(default_text())
    ]
    metric_rows = [
        row(f"`{name}{{{each.label}}}`" if each.label else f"`{name}`", each.meaning)
        for name, each in METRICS.items()
    ]

    def page(head: str, columns: tuple[str, ...], rows: list[str]) -> str:
        return "\n".join(
            [head, NOTICE, "", row(*columns), "|---" * len(columns) + "|", *rows, ""]
        )

    return {
        "settings.md": page(SETTINGS_HEAD, ("Setting", "Default", "Meaning"), setting_rows),
        "metrics.md": page(METRICS_HEAD, ("Metric", "Meaning"), metric_rows),
    }


def main() -> None:
    for name, text in pages().items():
        (REFERENCE / name).write_text(text, "utf-8")


if __name__ == "__main__":
    main()
