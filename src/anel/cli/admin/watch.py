"""`anel status --watch`: the status and the request rates, again every second until Ctrl-C."""

import json
import sys
import time
from collections.abc import Callable
from shutil import get_terminal_size
from typing import Any

from anel.cli.admin.status import gather, status_text
from anel.cli.contact import Contact
from anel.cli.failures import EXIT_WELL
from anel.doors.http.ring_status.names import Node, by_number, names_of
from anel.errors import AnelError, LoginFailed
from anel.printable import printable
from anel.supervisors.data_folder import DataFolder

_INTERVAL_S = 1.0
# Overwriting the lines, rather than clearing the screen first, avoids flicker.
_HOME, _CLEAR_LINE, _CLEAR_BELOW = "\x1b[H", "\x1b[K", "\x1b[J"


def watch(
    find: Callable[[], tuple[Contact, DataFolder]],
    *,
    as_json: bool,
    with_jobs: bool = False,
    with_details: bool = False,
) -> int:
    """Redraw on a terminal; elsewhere print each status that differs from the one before."""
    before = ""
    try:
        while True:
            text = _look(find, as_json=as_json, with_jobs=with_jobs, with_details=with_details)
            clock = time.strftime("%H:%M:%S")
            if sys.stdout.isatty() and not as_json:
                lines = [f"{clock}    Ctrl-C ends", "", *text.splitlines()]
                shown = lines[: get_terminal_size().lines - 1]
                sys.stdout.write(_HOME + "".join(f"{each}{_CLEAR_LINE}\n" for each in shown))
                sys.stdout.write(_CLEAR_BELOW)
            elif text != before:
                sys.stdout.write(f"{text}\n" if as_json else f"{clock}\n{text}\n\n")
            sys.stdout.flush()
            before = text
            time.sleep(_INTERVAL_S)
    except KeyboardInterrupt:
        return EXIT_WELL


def _look(
    find: Callable[[], tuple[Contact, DataFolder]],
    *,
    as_json: bool,
    with_jobs: bool = False,
    with_details: bool = False,
) -> str:
    try:
        contact, folder = find()
        report = gather(contact, folder)
    except LoginFailed:
        raise
    except AnelError as error:  # The ring may come back.
        return json.dumps({"error": str(error)}) if as_json else printable(str(error))
    if as_json:
        return json.dumps(report)
    try:
        requests = [("requests", _requests_text(contact.get("/stats"), report["nodes"]))]
    except AnelError:  # The node is starting.
        requests = []
    return status_text(report, requests, with_jobs=with_jobs, with_details=with_details)


def _requests_text(stats: dict[str, Any], nodes: list[Node]) -> str:
    lines = []
    for each in stats["protocols"]:
        rate, errors, p50, p99 = (
            each[name][-1] for name in ("rate", "error_rate", "p50_ms", "p99_ms")
        )
        if rate:
            parts = [f"{each['label']} {_rate_text(rate)}"]
            parts += [f"p50 {p50:,.2f} ms, p99 {p99:,.2f} ms"] if p50 is not None else []
            parts += [f"errors {_rate_text(errors)}"] if errors else []
            lines.append(", ".join(parts))
    lines = lines or ["none"]
    if missing := [node["id"] for node in nodes if node["id"] not in stats["nodes"]]:
        lines.append(by_number(f"those through {names_of(missing)} are not known", nodes))
    return "\n".join(lines)


def _rate_text(rate: float) -> str:
    return f"{rate:,.0f}/s" if rate >= 10 else f"{rate:g}/s"
