"""The journal's file, and how a store that was not closed finds out whether it is whole.

::

    file = magic(8) zeros(4088) half half

After each sync of the journal, and before anything is acknowledged, the sync marker gets the number
of the last record. A replay that ends before that number has met damage. One that ends later has met
the journal's end, or a write that a power loss tore. The marker may lag after a power loss, so a file
that is missing, short or all zeros counts as damage whenever the database has a position.
"""

import os
from pathlib import Path
from typing import NamedTuple

from anel.limits import KIB
from anel.storage.journal.records import replay
from anel.storage.layout.file_names import JOURNAL, SYNCED
from anel.storage.sync_marker import read_journal_mark
from anel.system.files import open_descriptor, sync_folder, write_at

HALF_BYTES = 512 * KIB  # Each half that fills costs the database one fsync.
HEAD_BYTES = _PAGE_BYTES = 4 * KIB
_FILE_BYTES = HEAD_BYTES + 2 * HALF_BYTES
_MAGIC = b"ANELJRN1"


def create_journal(live: Path) -> int:
    """Write an empty journal durably in a store's folder, and return its descriptor."""
    file = open_descriptor(live / JOURNAL, os.O_WRONLY | os.O_CREAT)
    try:
        # Page by page, since the kernel would later write back larger units whole.
        for at in range(0, _FILE_BYTES, _PAGE_BYTES):
            write_at(file, (b"" if at else _MAGIC).ljust(_PAGE_BYTES, b"\0"), at)
        os.ftruncate(file, _FILE_BYTES)
        os.fsync(file)
        sync_folder(live)
    except OSError:
        os.close(file)
        raise
    return file


class Recovery(NamedTuple):
    """The states that a database lacks, and why they may be too few; "" if they are all."""

    states: list[tuple[bytes, bytes]]
    damage: str


class JournalSnapshot:
    """A store's journal as it is now, for a database whose position is read afterwards.

    The node may be running, since it overwrites only what its database has synced.

    Raises:
        OSError: A read has failed.
    """

    def __init__(self, live: Path) -> None:
        self._marked = read_journal_mark(live / SYNCED)
        try:
            self._data: bytes | None = (live / JOURNAL).read_bytes()
        except FileNotFoundError:
            self._data = None

    def after(self, position: bytes) -> Recovery:
        """Return what a database with this position lacks."""
        if self._data is None:
            return Recovery([], "the journal is missing")
        states, number = replay(self._data, position)
        if len(self._data) < _FILE_BYTES:
            return Recovery(states, f"the journal is cut off at byte {len(self._data)}")
        if number < self._marked:
            return Recovery(states, "the journal lacks entries that had been synced")
        if not any(self._data):
            return Recovery(states, "the journal has only zeros")
        return Recovery(states, "")
