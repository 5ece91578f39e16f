"""Writes and removes part files outside the event loop.

As in a group commit, the writes that arrive during one job form the next, and share the fsync of
their folder. Removals run in short jobs between them, so a large deletion delays no upload.
"""

import logging
from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from typing import NamedTuple

from anel.errors import Overloaded
from anel.limits import KIB, MIB, WRITE_TIMEOUT_MS
from anel.storage.parts.disk import Disk
from anel.storage.syncer import Syncer

QUEUED_BYTES_MAX = 64 * MIB  # Held in memory.
_WAIT_NS_MAX = WRITE_TIMEOUT_MS * 1_000_000  # Behind an older write, a new one would time out.
_WRITE_BYTES_MIN = 64 * KIB  # What any write counts for, so that their number is bounded too.
_GROUP_BYTES = 8 * MIB  # The first write of a group waits for the last.
_REMOVALS_AT_ONCE = 32  # About 10 ms.
_RETRY_NS = 1_000_000_000

_log = logging.getLogger("anel.storage")


class _Write(NamedTuple):
    files: dict[int, bytes | memoryview]
    size_bytes: int
    done: Callable[[bool], None]
    since_ns: int


class FileQueue:
    """The files that wait to be written or removed.

    Attributes:
        queued_bytes, queued_files: Of the writes that have not ended.
    """

    def __init__(self, disk: Disk, worker: Syncer, now_ns: Callable[[], int]) -> None:
        self._disk = disk
        self._worker = worker
        self._now_ns = now_ns
        self._writes: deque[_Write] = deque()
        self._unused: deque[int] = deque()
        self._is_writing = self._is_removing = self._is_closed = False
        self._retry_ns = 0
        self._warnings: dict[str, int | None] = {}  # The last errno of each kind of job.
        self.queued_bytes = self.queued_files = 0

    @property
    def is_idle(self) -> bool:
        return not (self._is_writing or self._is_removing or self._unused)

    def write(self, files: dict[int, bytes | memoryview], done: Callable[[bool], None]) -> None:
        """Write files, and tell `done` whether they are durable. Calls end in their order.

        Raises:
            Overloaded: The queue is full, or too slow.
        """
        now_ns = self._now_ns()
        is_late = self._writes and now_ns - self._writes[0].since_ns > _WAIT_NS_MAX
        if is_late or self.queued_bytes >= QUEUED_BYTES_MAX:
            raise Overloaded("the disk cannot keep up with the writes; retry shortly")
        write = _Write(
            files, max(sum(map(len, files.values())), _WRITE_BYTES_MIN), done, now_ns
        )
        self.queued_bytes += write.size_bytes
        self.queued_files += len(files)
        self._writes.append(write)
        self._write_next()

    def _write_next(self) -> None:
        if self._is_writing or not self._writes:
            return
        self._is_writing = True
        group, size_bytes = [], 0
        while self._writes and size_bytes < _GROUP_BYTES:
            group.append(self._writes.popleft())
            size_bytes += group[-1].size_bytes
        files = {number: data for write in group for number, data in write.files.items()}
        self.run(partial(self._disk.write, files), partial(self._written, group))

    def _written(self, group: list[_Write], error: OSError | None) -> None:
        self._warn("could not write part files, so their bytes go into RocksDB", error)
        for write in group:
            self.queued_bytes -= write.size_bytes
            self.queued_files -= len(write.files)
            if not self._is_closed:
                write.done(error is None)
        self._is_writing = False
        self._write_next()

    def remove(self, numbers: Iterable[int] = ()) -> None:
        """Remove files that no durable stub names, and retry the removals that have failed."""
        unused = self._unused
        unused.extend(numbers)
        if unused and not self._is_removing and self._now_ns() >= self._retry_ns:
            self._is_removing = True
            some = [unused.popleft() for _ in range(min(len(unused), _REMOVALS_AT_ONCE))]
            self.run(partial(self._disk.remove, some), partial(self._removed, some))

    def _removed(self, numbers: list[int], error: OSError | None) -> None:
        self._is_removing = False
        if not isinstance(error, BlockingIOError):
            self._warn("could not remove unused part files, which is tried again", error)
        if error is not None:
            self._retry_ns = self._now_ns() + _RETRY_NS
        self.remove(numbers if error else ())

    def run(self, blocking: Callable[[], None], done: Callable[[OSError | None], None]) -> None:
        """Run a job in the worker, and call `done` unless the store is closed by then."""

        def ended(error: BaseException | None) -> None:
            if error is not None and not isinstance(error, OSError):
                raise error
            if not self._is_closed:
                done(error)

        if not self._is_closed:
            self._worker.run(blocking, ended)

    def _warn(self, text: str, error: OSError | None) -> None:
        if error is not None and error.errno != self._warnings.get(text):
            _log.warning("%s: %s", text, error)
        self._warnings[text] = error.errno if error else None

    def close(self) -> None:
        """Run nothing more. The audit after the next start removes the files that are left."""
        self._is_closed = True
