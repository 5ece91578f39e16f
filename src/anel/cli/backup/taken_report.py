"""Reports the outcome of a backup in the same words and fields, wherever it has gone."""

from collections.abc import Iterator, Sequence
from typing import Any

import msgspec

from anel.backup.losses import loss_warning, row_losses
from anel.backup.taking.outcome import Taken
from anel.printable import printable

_NAMES_SHOWN = 10


def taken_facts(taken: Taken) -> dict[str, Any]:
    return {
        "losses": taken.losses,
        "unfinished": msgspec.to_builtins(taken.unfinished),
        "lacks_parts_of": taken.lacks_parts_of,
        "has_unverified": bool(taken.unverified),
        "damaged_files": [*taken.damaged_files, *taken.damaged_parts],
    }


def findings(taken: Taken) -> Iterator[str]:
    """Say what a backup lacks or may lack. A node's note about parts counts only if none were derived."""
    yield from (printable(each.warning()) for each in taken.unfinished)
    is_checked = taken.lacks_parts_of is not None
    yield from map(loss_warning, row_losses(taken.losses) if is_checked else taken.losses)
    if taken.lacks_parts_of:
        yield f"the backup lacks parts of {names_text(taken.lacks_parts_of)}"
    if taken.lacks_rows_of:
        yield (
            f"the backup may lack rows of {names_text(taken.lacks_rows_of, ', ')}, because most of "
            "their replicas were being refilled"
        )
    if damaged := [*taken.damaged_files, *taken.damaged_parts]:
        yield f"the backup has damaged files: {names_text(damaged, ', ')}"
    if taken.unchecked:
        yield printable(f"the backup is unchecked for lost parts, because {taken.unchecked}")
    if taken.unverified:
        yield printable(
            f"the backup is not verified, because {taken.unverified}; "
            "`anel restore BACKUP --check` reads it"
        )


def warning_lines(taken: Taken) -> list[str]:
    """A schedule logs the lines that begin like these."""
    return [f"warning: {each}" for each in findings(taken)]


def names_text(names: Sequence[str], separator: str = "; ") -> str:
    more = ["and others, which --json lists"] if len(names) > _NAMES_SHOWN else []
    return printable(separator.join([*names[:_NAMES_SHOWN], *more]))
