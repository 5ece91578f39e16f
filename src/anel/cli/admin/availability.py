"""The lines of `anel status` on which requests work now, and which losses would stop them."""

from collections.abc import Sequence

import msgspec

from anel.doors.http.availability import is_hindered, what_works
from anel.doors.http.backend import KeyspaceReport
from anel.doors.http.ring_status.names import Report
from anel.printable import printable

_NAMES_SHOWN = 4  # Of the keyspaces that share a line.


def loss_facts(phrases: Sequence[str]) -> list[tuple[str, str]]:
    """Separate the losses that the ring survives from those that a node reports with "not"."""
    lines = {
        "survives": [each for each in phrases if not each.startswith("not ")],
        "exposed to": [
            each.removeprefix("not ") for each in phrases if each.startswith("not ")
        ],
    }
    return [(name, "\n".join(map(printable, texts))) for name, texts in lines.items() if texts]


def hindered_ones(keyspaces: list[Report]) -> list[Report]:
    return [each for each in keyspaces if is_hindered(msgspec.convert(each, KeyspaceReport))]


def works_text(keyspaces: list[Report]) -> str:
    """Say which requests work; keyspaces that fare alike share a line, internal ones last."""
    alike: dict[str, list[str]] = {}
    for keyspace in sorted(keyspaces, key=lambda each: each["name"].startswith("anel_")):
        alike.setdefault(_availability(keyspace), []).append(printable(keyspace["name"]))
    return "\n".join(f"{_some(names)} {text}" for text, names in alike.items()) or "-"


def _some(names: list[str]) -> str:
    if len(names) <= _NAMES_SHOWN:
        return ", ".join(names)
    shown = names[: _NAMES_SHOWN - 1]
    return f"{', '.join(shown)} and {len(names) - len(shown):,} more keyspaces"


def _availability(report: Report) -> str:
    keyspace = msgspec.convert(report, KeyspaceReport)
    first_copy = ", first copy" if keyspace.first_copy else ""
    return f"(replication {keyspace.replication}{first_copy}): {what_works(keyspace)}"
