"""Reads a range of stored bytes piece by piece, as fast as its consumer takes them.

A download is sent whole parts, each read once and never copied. While a node has many downloads,
they are sent smaller pieces from the cache, which bounds what clients that do not read can hold.
"""

from collections.abc import Iterable
from functools import partial

from anel.doors.kit.body import TakePiece
from anel.doors.kit.parts.downloads import Downloads
from anel.doors.kit.parts.lease import Lease
from anel.doors.kit.parts.store import PartStore
from anel.doors.kit.ring import spawn
from anel.errors import AnelError, RequestFailed
from anel.files.rows import PART_BYTES, Extent, Part, cut
from anel.limits import FILE_PIECE_BYTES


class PartReader:
    """Reads the bytes from `start` up to `stop` (exclusive) of a sequence of extents.

    It implements `anel.doors.kit.body.Source`.

    Args:
        downloads: Keeps an object's bytes from the reclaimer until `close`.

    Attributes:
        lease: Keeps the bytes from the sweeper while they are read, even if they lose their last name.
    """

    def __init__(
        self,
        store: PartStore,
        extents: Iterable[Extent],
        start: int,
        stop: int,
        not_after_ms: int = 0,
        *,
        downloads: Downloads | None = None,
    ) -> None:
        self._store = store
        self._unread = cut(extents, start, stop)[::-1]  # The next one is the last.
        self._listed: dict[int, Part] = {}  # Some parts of the next extent's version.
        self.size = stop - start
        self.lease = Lease(store, tuple(self._unread), not_after_ms)
        self._end_download = downloads.begin(self._unread) if downloads else None

    def read(self, take: TakePiece) -> None:
        store = self._store
        if not self._unread:  # Only now has the client taken the last piece.
            store.large_downloads.pop(self, None)
        elif self.size > FILE_PIECE_BYTES:
            store.large_downloads[self] = None
        size_bytes_max = FILE_PIECE_BYTES if store.is_crowded else PART_BYTES
        spawn(partial(self.next_piece, size_bytes_max), take, store.backend)

    def close(self) -> None:
        self._store.large_downloads.pop(self, None)
        self._release_versions()

    def _release_versions(self) -> None:
        self.lease.end()
        if self._end_download is not None:
            self._end_download()

    async def next_piece(self, size_bytes_max: int = FILE_PIECE_BYTES) -> bytes | None:
        """Return the next bytes, or None at the end."""
        if not self._unread:
            return None
        self.lease.touch()
        try:
            piece = await self._read_piece(size_bytes_max)
        except AnelError:
            self.close()
            raise
        if not self._unread:
            self._release_versions()
        return piece

    async def _read_piece(self, size_bytes_max: int) -> bytes:
        extent = self._unread.pop()
        if (data := extent.inline_bytes) is not None:
            return data
        version, at, size, only = extent
        number, start = divmod(at, PART_BYTES)
        if only is None and number not in self._listed:
            self._listed = await self._store.list_parts(version, number)
        if (part := only or self._listed.get(number)) is None:
            raise RequestFailed(f"the list of version {version.hex()} lacks its part {number}")
        piece = (await self._store.part(part))[start : start + min(size_bytes_max, size)]
        if not piece:
            raise RequestFailed(
                f"part {number} of version {version.hex()} is shorter than it was"
            )
        if len(piece) < size:
            self._unread.append(Extent(version, at + len(piece), size - len(piece), only))
        else:
            self._listed = {}
        return piece

    async def read_all(self) -> bytes:
        pieces = []
        while piece := await self.next_piece(PART_BYTES):
            pieces.append(piece)
        return b"".join(pieces)
