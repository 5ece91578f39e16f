"""Write the reference's tables of settings, metrics and notices, from what a node has.

Run `python -m tools.node_reference` after a change to `default.toml` or a notice. The table of
metrics is only in the manual's site, whose build generates it.
"""

import re
from collections.abc import Iterator

from anel.config import default_text
from anel.doors.http.metrics import METRICS
from anel.notices import Notice
from tools.source import ROOT

REFERENCE = ROOT / "docs" / "reference"
NOTICE = "<!-- Written by `python -m tools.node_reference`. -->"
TABLE = re.compile(r"\[(\w+)\]")
SETTING = re.compile(r"(\w+) = (.+?)(?:  # (.+))?")
SETTINGS_HEAD = """# All settings

These are the settings of a node, with their defaults. [Settings of a node](config.md) says how a file or a variable sets them, and
[the reference of functions](functions.md) describes the tables under `functions`.
"""
NOTICES_HEAD = """# Notices

A node gives a *notice* when a request gets another result or protection than its protocol's own server would give, and the client gets no error.
A notice shows in:

- the metric `anel_notices_total`, under its name;
- the node's log, with the table, topic or queue: once a minute for each of up to ten of them;
- `anel status` and the console, for a day or until the node restarts, unless the table says when it does not matter;
- a warning with the response, in CQL;
- the summary of a pytest run with [Anel's fixtures](../testing/fixtures.md) or `--anel`, which names the tests. It fails none of them, and `-p no:anel-notices` leaves it out.

Where no node can tell whether a difference matters, [the protocol's how-to](../README.md#come-from-another-system) lists it.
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


def notice_row(notice: Notice) -> str:
    event = notice.event[0].upper() + notice.event[1:]
    link = "../" + notice.page.removeprefix("docs/")
    return row(f"[`{notice.label}`]({link})", f"{event}.", f"{notice.advice}.")


def page(head: str, columns: tuple[str, ...], rows: list[str]) -> str:
    return "\n".join([head, NOTICE, "", row(*columns), "|---" * len(columns) + "|", *rows, ""])


def metrics_page() -> str:
    """Return the repository's page on metrics, followed by the table of all of them."""
    rows = [
        row(f"`{name}{{{each.label}}}`" if each.label else f"`{name}`", each.meaning)
        for name, each in METRICS.items()
    ]
    return page((REFERENCE / "metrics.md").read_text("utf-8"), ("Metric", "Meaning"), rows)


def pages() -> dict[str, str]:
    """Return the text of each page that the repository holds, by its file name."""
    setting_rows = [
        row(f"`{name}`", f"`{default}`", meaning or "See above.")
        for name, default, meaning in settings(default_text())
    ]
    return {
        "settings.md": page(SETTINGS_HEAD, ("Setting", "Default", "Meaning"), setting_rows),
        "notices.md": page(
            NOTICES_HEAD,
            ("Notice", "What happened", "What to do"),
            list(map(notice_row, Notice)),
        ),
    }


def main() -> None:
    for name, text in pages().items():
        (REFERENCE / name).write_text(text, "utf-8")


if __name__ == "__main__":
    main()
