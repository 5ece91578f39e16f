"""Prints results: coloured on a terminal, plain in a pipe, or as JSON on request."""

import json
import os
import sys
from collections.abc import Callable, Sequence
from typing import Any

from anel.cli import table
from anel.printable import bytes_text as bytes_text  # Commands take it from here.
from anel.printable import printable
from anel.registry import data_doors


def emit(answer: Any, *, as_json: bool, text: Callable[[], str]) -> None:
    """Print `answer` as JSON, or else the result of `text`."""
    written = json.dumps(answer, indent=1) if as_json else text()
    sys.stdout.write(written.rstrip("\n") + "\n")


def table_text(head: table.Row, rows: Sequence[table.Row], *, right: Sequence[int] = ()) -> str:
    """Format a table. On a terminal it is coloured and fitted to the terminal's width."""
    if not sys.stdout.isatty():
        return table.plain(head, rows, right=right)
    if "NO_COLOR" in os.environ:
        return table.plain(head, rows, right=right, width_max=_width())
    return table.plain(
        head, rows, right=right, width_max=_width(), paint_head=_BOLD, paints=_PAINTS
    )


def _in(code: int) -> table.Paint:
    return lambda text: f"\x1b[{code}m{text}\x1b[0m"


_GREEN, _YELLOW, _RED, _BOLD = map(_in, (32, 33, 31, 1))
_PAINTS = {
    "up": _GREEN,
    "suspect": _YELLOW,
    "paused": _YELLOW,
    "silent": _YELLOW,
    "recovering": _YELLOW,
    "out": _YELLOW,
    "not yet": _YELLOW,
    "dead": _RED,
    "stopped": _RED,
    "running": _GREEN,
    "waiting": _YELLOW,
    "failing": _RED,
    "current": _GREEN,
    "stale": _YELLOW,
    "missing": _YELLOW,
    "unreachable": _RED,
    "ok": _GREEN,
    "warning": _YELLOW,
    "problem": _RED,
}


def facts_text(pairs: Sequence[tuple[str, str]]) -> str:
    """Format name and value pairs, wrapped to the terminal's width."""
    return table.facts(pairs, width_max=_width() if sys.stdout.isatty() else None)


def nodes_text(count: int) -> str:
    """Format a number of nodes."""
    return "1 node" if count == 1 else f"{count} nodes"


def door_titles() -> list[str]:
    """Return the titles of a table's columns for `door_addresses`."""
    return [door.label.lower() for door in data_doors()]


def door_addresses(node: dict[str, Any]) -> list[str]:
    """Return the client address of each data door of a node from /status."""
    return [node["doors"].get(door.name, "-") for door in data_doors()]


def _width() -> int:
    from shutil import get_terminal_size

    return get_terminal_size().columns


def tell_person(line: str) -> None:
    """Print a progress message to standard error."""
    sys.stderr.write(printable(line) + "\n")
