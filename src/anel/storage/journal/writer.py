"""Decides where the journal's records go, and keeps their states until the database has them.

The journal has two halves, which are filled in turn. A half is overwritten only after the database
has synced all that it holds. While neither half has room, callers write to the database instead.
"""

import logging
from collections.abc import Callable
from enum import Enum, auto
from typing import Protocol

from anel.env import Callback
from anel.limits import JOURNAL_VALUE_BYTES_MAX
from anel.storage.commit import GroupCommit
from anel.storage.journal.records import NUMBER, POSITION_STATE, pack_record
from anel.storage.syncer import Done

_log = logging.getLogger("anel.storage")


class JournalDisk(Protocol):
    """Writes and syncs the journal outside the node's thread. A failure stops the node.

    Attributes:
        half_bytes: The size of each half.
        synced: The number of the last record that is durable. `create` chooses the one before all.
    """

    half_bytes: int
    synced: int

    def create(self, done: Done) -> None:
        """Make an empty journal durable, and call back on the node's thread."""

    def write(self, at: int, record: bytes, done: Callback | None) -> None:
        """Write the next record. Once it is durable, `done` may be called in any thread."""

    def when_synced(self, callback: Callback) -> None:
        """Call back on the node's thread once all records so far are durable."""

    def take_times(self) -> tuple[int | None, int | None]:
        """Return how long its syncs have taken, like `Store.take_sync_times`."""


class _Spare(Enum):
    """The state of the half that is not being filled."""

    ABSENT = auto()
    UNUSABLE = auto()  # It is being created, or that has failed.
    UNSTORED = auto()  # The database has yet to get a position behind it.
    UNSYNCED = auto()
    FREE = auto()


class Journal:
    """Makes small states durable ahead of the database.

    Args:
        has_room: Returns whether the disk can spare so many bytes.

    Attributes:
        number: That of the last record.
        unstored: The states that only the journal has.
        is_ahead: The database's next write must include `changes`.
    """

    def __init__(
        self, disk: JournalDisk, commit: GroupCommit, has_room: Callable[[int], bool]
    ) -> None:
        self.disk = disk
        self.number = 0
        self.unstored: dict[bytes, bytes] = {}
        self.is_ahead = False
        self._commit = commit
        self._has_room = has_room
        self._at = self._end = 0
        self._spare = _Spare.ABSENT

    def prepare(self) -> None:
        """Begin to create the file, unless that has been done or the disk is short of space."""
        if self._spare is _Spare.ABSENT and self._has_room(2 * self.disk.half_bytes):
            self._spare = _Spare.UNUSABLE
            self.disk.create(self._on_created)

    def append(self, name: bytes, value: bytes, done: Callback | None) -> bool:
        """Write a state; return False, having written nothing, if the journal cannot take it now."""
        if len(value) > JOURNAL_VALUE_BYTES_MAX:
            return False
        record = pack_record(self.number + 1, name, value)
        if self._at + len(record) > self._end and not self._change_halves():
            return False
        self.disk.write(self._at, record, done)
        self._at += len(record)
        self.number += 1
        self.unstored[name] = value
        self.is_ahead = True
        return True

    def changes(self) -> list[tuple[bytes, bytes | None]]:
        """Return the states that bring the database up to the last record."""
        return [*self.unstored.items(), (POSITION_STATE, NUMBER.pack(self.number))]

    def last_changes(self) -> list[tuple[bytes, bytes | None]]:
        """Return the states after which the database needs no journal."""
        return [*self.unstored.items(), (POSITION_STATE, None)]

    @property
    def is_in_use(self) -> bool:
        """Whether the database may have a position."""
        return self._spare not in (_Spare.ABSENT, _Spare.UNUSABLE)

    def on_stored(self) -> None:
        """Note that the database has taken `changes`."""
        self.unstored.clear()
        self.is_ahead = False
        if self._spare is _Spare.UNSTORED:
            self._spare = _Spare.UNSYNCED
            self._commit.when_durable(self._on_synced)

    def _on_synced(self) -> None:
        self._spare = _Spare.FREE

    def _change_halves(self) -> bool:
        if self._spare is not _Spare.FREE:
            self.prepare()  # The disk may have room by now.
            return False
        self._spare, half_bytes = _Spare.UNSTORED, self.disk.half_bytes
        self._at = self._end % (2 * half_bytes)
        self._end = self._at + half_bytes
        return True

    def _on_created(self, error: BaseException | None) -> None:
        if error is None:
            self.number = self.disk.synced
            self._spare, self.is_ahead = _Spare.UNSTORED, True
        else:
            _log.warning("small writes cost more until the next start: no journal: %s", error)
