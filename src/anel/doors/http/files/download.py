"""A file on its way out, from one byte to another."""

from functools import partial

from anel.coordinator.fault import guarded
from anel.doors.http.files.store import FileStore
from anel.doors.kit.body import TakePiece
from anel.errors import AnelError, RequestFailed
from anel.files.rows import PART_BYTES, File, Part
from anel.limits import FILE_PIECE_BYTES


class Download:
    """Reads a stretch of a file (`anel.doors.kit.body.Source`).

    Args:
        store: Where its parts are.
        file: Which.
        start, stop: Its bytes from `start` up to and without `stop`.
    """

    def __init__(self, store: FileStore, file: File, start: int, stop: int) -> None:
        self._store = store
        self._version = file.version
        self._at = start
        self._stop = stop
        self._parts: dict[int, Part] = {}  # Those listed last, by number.
        self.size = stop - start

    def read(self, take: TakePiece) -> None:
        """Read on, once what was read before has left."""
        self._store.backend.post(guarded(partial(self._read, take), take))

    def _read(self, take: TakePiece) -> None:
        if self._at == self._stop:
            take(None)
            return
        part = self._parts.get(self._at // PART_BYTES)
        if part is not None:
            self._store.part(part, guarded(partial(self._give, take), take))
            return
        number = self._at // PART_BYTES

        def listed(parts: dict[int, Part] | AnelError) -> None:
            if isinstance(parts, AnelError):
                take(parts)
            elif number not in parts:
                take(RequestFailed(f"the list of the file lacks its part {number}"))
            else:
                self._parts = parts
                self._read(take)

        self._store.list_parts(self._version, number, guarded(listed, take))

    def _give(self, take: TakePiece, part: bytes | AnelError) -> None:
        if isinstance(part, AnelError):
            take(part)
            return
        start = self._at % PART_BYTES
        piece = part[start : start + min(FILE_PIECE_BYTES, self._stop - self._at)]
        if not piece:
            take(RequestFailed("a part of the file is shorter than it was"))
            return
        self._at += len(piece)
        take(piece)
