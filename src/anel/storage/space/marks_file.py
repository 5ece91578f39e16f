"""Carries the purge's marks over a clean restart, in a file beside the database.

A table's marks follow from its records, so they are taken only if the table still has the same hash.
The file is never synced: without it, the first purge reads all rows.
"""

import logging
from collections.abc import Iterable
from pathlib import Path
from zlib import compress, decompress, error

import msgspec

from anel.limits import LEAVES
from anel.storage.layout.file_names import PURGE_MARKS
from anel.storage.space.purge_marks import SavedMarks
from anel.storage.summary import TableSummary

_log = logging.getLogger("anel.storage")


def save_marks(folder: Path, summaries: Iterable[TableSummary]) -> None:
    marks = {
        _content_id(it): it.purgeable.saved() for it in summaries if it.is_complete and it.rows
    }
    try:
        packed = compress(msgspec.msgpack.encode(marks), 1)  # That adds a checksum.
        (folder / PURGE_MARKS).write_bytes(packed)
    except (OSError, OverflowError) as failure:
        _log.info(
            "the next purge will read all rows, since its marks were not saved: %s", failure
        )


def load_marks(folder: Path, summaries: Iterable[TableSummary]) -> None:
    """Load the saved marks into a newly opened store, and remove the file."""
    try:
        packed = (folder / PURGE_MARKS).read_bytes()
        (folder / PURGE_MARKS).unlink()
        marks = msgspec.msgpack.decode(decompress(packed), type=dict[bytes, SavedMarks])
    except FileNotFoundError:
        return
    except (OSError, error, msgspec.DecodeError) as failure:
        _log.info("the next purge reads all rows, since its marks cannot be read: %s", failure)
        return
    for summary in summaries:
        if summary.is_complete and (saved := marks.get(_content_id(summary))):
            summary.purgeable.restore(saved)


def _content_id(summary: TableSummary) -> bytes:
    return summary.table + summary.span(0, LEAVES - 1).to_bytes(16, "big")
