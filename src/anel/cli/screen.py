"""Puts answers on the screen: coloured on a terminal, plain in a pipe, JSON on request."""

import json
import os
import sys
from collections.abc import Callable, Sequence
from typing import Any

from anel.cli import table
from anel.printable import printable
from anel.registry import data_doors

KIB = 1024


def emit(answer: Any, *, as_json: bool, text: Callable[[], str]) -> None:
    """Write an answer to standard output."""
    written = json.dumps(answer, indent=1) if as_json else text()
    sys.stdout.write(written.rstrip("\n") + "\n")


def table_text(head: table.Row, rows: Sequence[table.Row], *, right: Sequence[int] = ()) -> str:
    """Lay out a table: where a person looks at it with colours, and no wider than the screen."""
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
    """Lay out names and what belongs to each."""
    return table.facts(pairs, width_max=_width() if sys.stdout.isatty() else None)


def share_text(part: float) -> str:
    """Write a part of a whole."""
    return f"{100 * part:.1f} %"


def door_titles() -> list[str]:
    """Return the titles of a table's columns for `door_addresses`."""
    return [door.label.lower() for door in data_doors()]


def door_addresses(node: dict[str, Any]) -> list[str]:
    """Return where clients reach a node of /status, a text for each door."""
    return [node["doors"].get(door.name, "-") for door in data_doors()]


def bytes_text(size: int) -> str:
    """Write a size in the unit that suits it; - when it is not known."""
    if size < 0:
        return "-"
    amount = float(size)
    for unit in ("B", "KiB", "MiB", "GiB"):
        if amount < KIB:
            return f"{amount:.0f} {unit}" if unit == "B" else f"{amount:.1f} {unit}"
        amount /= KIB
    return f"{amount:.1f} TiB"


def _width() -> int:
    from shutil import get_terminal_size

    return get_terminal_size().columns


def tell_person(line: str) -> None:
    """Say on standard error what happens meanwhile."""
    sys.stderr.write(printable(line) + "\n")
