"""Syncs a database, and records in a side file (the sync marker) how far each sync reached.

RocksDB opens without complaint when its last commit log or the end of its manifest is missing.
The sync marker lets the store detect this, because the database is then behind it.

After each fsync, the sync marker gets the sequence number that the fsync covered and the manifest's
size. Two slots are written alternately, so a torn write spoils only one::

    slot = magic(8) count(8) sequence(8) manifest(8) manifest_size(8) crc32(4)     at 0 and 512

The journal's thread notes its own syncs in two further slots (`anel.storage.journal.file`)::

    slot = number(8) crc32(4)                                                      at 1024 and 1536

Source: CORRECTNESS 6.
"""

import errno
import os
import zlib
from collections.abc import Callable
from pathlib import Path
from struct import Struct
from typing import NamedTuple

from anel.errors import DiskFailed
from anel.storage.binding.classes import Rdict
from anel.storage.integrity.failures import with_rereads
from anel.system.files import open_descriptor, sync_file, write_at

_MAGIC = b"ANELSYN1"  # On disk since format 1: never change.
_SLOT = Struct(">8sQQQQ")
_CRC = Struct(">I")
_JOURNAL_SLOT = Struct(">QI")
_SLOT_STRIDE = 512  # A disk sector: slots never share one.
# Of the sync marker file; syncing it each time would double the fsyncs.
SYNC_PERIOD_NS = 1_000_000_000


class Mark(NamedTuple):
    """One entry of the sync marker: how far an fsync reached in the commit log and the manifest.

    Attributes:
        number: A counter that increases with each mark.
        sequence: RocksDB's sequence number up to which everything was synced.
        manifest: The number of the manifest file in use.
        manifest_size: The synced size of that file, in bytes.
    """

    number: int
    sequence: int
    manifest: int
    manifest_size: int


def read_mark(path: Path, *, raises_eio: bool = False) -> Mark | None:
    """Return the latest mark, or None if the file is unreadable or neither slot is valid."""
    data = _readable_bytes(path, raises_eio=raises_eio)
    marks = []
    for at in (0, _SLOT_STRIDE):
        body = data[at : at + _SLOT.size]
        crc = data[at + _SLOT.size : at + _SLOT.size + _CRC.size]
        if body[:8] == _MAGIC and crc == _CRC.pack(zlib.crc32(body)):
            marks.append(Mark._make(_SLOT.unpack(body)[1:]))
    return max(marks, default=None)


def read_journal_mark(path: Path) -> int:
    """Return the number of the journal's last record that is known to be synced, or 0."""
    data, numbers = _readable_bytes(path, raises_eio=True), [0]
    for at in (2 * _SLOT_STRIDE, 3 * _SLOT_STRIDE):
        slot = data[at : at + _JOURNAL_SLOT.size]
        if slot == _journal_slot(number := int.from_bytes(slot[:8])):
            numbers.append(number)
    return max(numbers)


def write_journal_mark(file: int, number: int, count: int) -> None:
    """Note that the journal's sync with this count has covered a record, without an fsync."""
    write_at(file, _journal_slot(number), (2 + count % 2) * _SLOT_STRIDE)


def _journal_slot(number: int) -> bytes:
    return _JOURNAL_SLOT.pack(number, zlib.crc32(number.to_bytes(8)))


def manifest_in_use(database: Path, *, raises_eio: bool = False) -> int:
    """Return the number of the manifest that CURRENT names, or -1 if it is unreadable."""
    name = _readable_bytes(database / "CURRENT", raises_eio=raises_eio)
    number = name.decode(errors="replace").strip().removeprefix("MANIFEST-")
    return int(number) if number.isdecimal() else -1


def _readable_bytes(path: Path, *, raises_eio: bool) -> bytes:
    """Return a file's bytes, or none if it is missing or has a bad sector."""
    try:
        return path.read_bytes() if raises_eio else with_rereads(path.read_bytes)
    except OSError as error:
        if error.errno != errno.ENOENT and (raises_eio or error.errno != errno.EIO):
            raise
        return b""


def manifest_path(database: Path, number: int) -> Path:
    return database / f"MANIFEST-{number:06}"


class SyncMarker:
    """Syncs an open database and keeps its side file.

    Args:
        path: The side file.
        folder: The database's folder.
        now_ns: The monotonic clock.

    Attributes:
        database: The database, or a wrapper of it; released by `close`.
        refusal: The error text of a refused write; empty if none was refused.
        sequence: RocksDB's number of the last change that is known to be synced.
    """

    def __init__(
        self, path: Path, folder: Path, database: Rdict, now_ns: Callable[[], int]
    ) -> None:
        mark = read_mark(path, raises_eio=True)
        self.database = database
        self.refusal = ""
        self.sequence = 0
        self._folder = folder
        self._now_ns = now_ns
        self._file = open_descriptor(path, os.O_RDWR | os.O_CREAT)
        self._count = 0 if mark is None else mark.number
        self._synced_ns: int | None = None
        self._folder_mtime_ns = -1
        self._manifest = manifest_in_use(folder, raises_eio=True)
        # Every sync looks at both, and `Path.stat` takes three more calls than `os.stat`.
        self._folder_name = str(folder)
        self._manifest_name = str(manifest_path(folder, self._manifest))
        self._manifest_size = -1

    def sync(self) -> None:
        """Make everything applied so far durable, and note how far that is.

        Runs in the sync thread. After running out of space for an sstable, RocksDB refuses all
        writes but still syncs its commit log. The sync must fail then, or the node would stay
        up without being able to write.
        """
        if self.refusal:
            raise DiskFailed(self.refusal)
        sequence = self.database.latest_sequence_number()
        self.database.flush_wal(True)  # With an fsync.
        self._look_at_manifest()
        self._count += 1
        body = _SLOT.pack(_MAGIC, self._count, sequence, self._manifest, self._manifest_size)
        slot = body + _CRC.pack(zlib.crc32(body))
        write_at(self._file, slot, (self._count & 1) * _SLOT_STRIDE)
        self.sequence = sequence
        now_ns = self._now_ns()
        if self._synced_ns is None or now_ns - self._synced_ns >= SYNC_PERIOD_NS:
            self._synced_ns = now_ns
            os.fsync(self._file)

    def end(self) -> None:
        """Sync the sync marker file itself, before the store is closed."""
        os.fsync(self._file)

    def close(self) -> None:
        """Close the file, and release the database."""
        os.close(self._file)
        del self.database

    def _look_at_manifest(self) -> None:
        # A new manifest changes the folder; reading CURRENT each time would cost too much.
        mtime_ns = os.stat(self._folder_name).st_mtime_ns
        # While CURRENT cannot be read, the earlier manifest is still a lower bound.
        if mtime_ns != self._folder_mtime_ns and (number := manifest_in_use(self._folder)) >= 0:
            self._folder_mtime_ns, self._manifest = mtime_ns, number
            self._manifest_name = str(manifest_path(self._folder, self._manifest))
        try:
            size = os.stat(self._manifest_name).st_size
            if size != self._manifest_size and self._synced_ns is not None:
                # Otherwise a power loss could leave it shorter than the sync marker says.
                sync_file(Path(self._manifest_name))
            self._manifest_size = size
        except FileNotFoundError:  # It was just replaced; the next sync looks again.
            self._folder_mtime_ns = -1
            self._manifest_size = 0
