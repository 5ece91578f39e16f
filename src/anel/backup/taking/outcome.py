"""What is known about a backup that was just taken, wherever it has gone."""

from collections.abc import Sequence
from typing import NamedTuple

from anel.backup.losses import reports_lost_parts
from anel.backup.unfinished import Unfinished


class Taken(NamedTuple):
    """The outcome of a backup.

    Attributes:
        losses: What its nodes have on record (`anel.backup.losses`).
        unfinished: The restores into the ring that had not ended.
        lacks_parts_of: The names of what lacks a part; None if that is unknown.
        unchecked: Why it is unknown.
        unverified: Why some files were not checked for damage.
        damaged_files, damaged_parts: The paths of the bad files of its databases, and of its parts.
        lacks_rows_of: The tables for which most replicas of some rows were being refilled.
    """

    losses: Sequence[str]
    unfinished: Sequence[Unfinished]
    lacks_parts_of: Sequence[str] | None
    unchecked: str = ""
    unverified: str = ""
    damaged_files: Sequence[str] = ()
    damaged_parts: Sequence[str] = ()
    lacks_rows_of: Sequence[str] = ()

    @property
    def lacks_parts(self) -> bool:
        return bool(self.damaged_parts) or reports_lost_parts(self.losses, self.lacks_parts_of)
