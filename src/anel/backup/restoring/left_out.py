"""What was selected for a restore and did not come back: the reasons, and the first few names."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from enum import Enum, auto
from itertools import islice
from typing import Any, NamedTuple

from anel.printable import printable

_LINES_MAX = 20  # Of a list of objects in a message.
_NAMES_MAX = 10  # For each reason. A restore rarely has more than two, and so fills a screen.


class Cause(Enum):
    """Where the cause of a `Reason` lies, which decides the exit code."""

    BACKUP = auto()  # The backup lacks it.
    RING = auto()  # It cannot be used in this ring, or is deleted there again.
    KEPT = auto()  # The ring has something else in its place, which a merge is meant to keep.


class Reason(NamedTuple):
    """Why something did not come back, and what would bring it."""

    why: str
    advice: str
    cause: Cause = Cause.BACKUP


DELETED = Reason(
    "deleted in the ring", "add --undelete, with --table or --keyspace", Cause.KEPT
)
OTHER_ROW = Reason(
    "the ring has other values",
    "restore the table under another name with --table and --as",
    Cause.KEPT,
)
TOO_LARGE = Reason(
    "the copies of a row differ, and together exceed its greatest size",
    "choose another backup",
)
NONCURRENT = Reason(
    "the bucket has this version, but a delete marker or a later version is current",
    "delete that one by its version id, or restore into another bucket with --bucket and --as",
    Cause.KEPT,
)


def other_state(option: str) -> Reason:
    """Return the reason for an object that the ring has, and that `option` selects, if any does."""
    rename = f", or restore it under another name with --{option} and --as" if option else ""
    return Reason("kept as the ring has it", f"delete it first{rename}", Cause.KEPT)


def listed(lines: list[str], count: int = 0) -> str:
    """Format the first few of some lines about objects; `count` says that there are more."""
    shown = lines[:_LINES_MAX]
    if more := max(count, len(lines)) - len(shown):
        shown.append(f"and {more:,} more")
    return "\n".join(f"  {printable(line)}" for line in shown)


@dataclass
class _Names:
    count: int = 0
    names: list[str] = field(default_factory=list)


class LeftOut:
    """Counts what did not come back, by reason."""

    def __init__(self) -> None:
        self._by_reason: dict[Reason, _Names] = {}

    def __contains__(self, reason: Reason) -> bool:
        return reason in self._by_reason

    @property
    def causes(self) -> set[Cause]:
        return {reason.cause for reason in self._by_reason}

    def add(self, reason: Reason, names: Iterable[str], count: int = 1) -> None:
        """Count some things; `names` is read only as far as they can be shown."""
        known = self._by_reason.setdefault(reason, _Names())
        known.count += count
        known.names += islice(names, min(count, _NAMES_MAX - len(known.names)))

    def facts(self) -> Iterator[dict[str, Any]]:
        for (why, advice, _), known in self._by_reason.items():
            yield {"reason": why, "advice": advice, "count": known.count, "names": known.names}
