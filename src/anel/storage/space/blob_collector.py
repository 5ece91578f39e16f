"""Frees the garbage in RocksDB's blob files, the worst files first and one value at a time.

RocksDB deletes a blob file once no table refers to it. A round therefore writes the live values of
some files again, unchanged, and then compacts their keys. A value is read and written in one turn
of the event loop, so a move changes no row, and a round may end anywhere.

The pace follows the large values that writers write, since slices of a fixed time fall behind one
busy writer. A store that has reached its quota may move a little beyond it, or it could never
shrink.

Source: Lu et al., "WiscKey" (FAST 2016), 3.3.2; docs/design/storage.md#blob-files.
"""

import logging
import re
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple, Protocol

from mmh3 import hash128

from anel.errors import Overloaded
from anel.limits import MIB
from anel.storage.binding.classes import Rdict
from anel.storage.rocks_files.blob_format import blob_records, read_blob
from anel.storage.rocks_options import BLOB_BYTES
from anel.storage.space.guard import MOVING_BYTES, SpaceGuard
from anel.system.paths import exists

# A round begins when such a share of all large values is garbage, and takes the files that have
# that share. To free a byte it moves at most 1, 7 or 63.
_USUAL_SHARE = 1 / 2
_COMPACTED_SHARE = 1 / 8  # After a purge, a drop or many deletions.
_THOROUGH_SHARE = 1 / 64  # Such a round begins at any garbage.
_GARBAGE_BYTES_MIN = 8 * MIB
_BATCH_BYTES = 128 * MIB  # Moved before a compaction frees their files,
_ROOM_SHARE = 1 / 8  # but no more than this share of the free space.
_LEVEL_0_FILES_MAX = 8  # RocksDB refuses writes at 64.
_REMEMBERED_MAX = 8_192  # Moved values: two batches of the smallest ones.
# A slice of upkeep alone cannot keep up with a busy writer. For each byte of large values that was
# written, the next slice therefore reads so many, even if that takes longer,
_PACE = 3
_OWED_BYTES_MAX = 4 * MIB  # but no more than this: about 10 ms.
_LOOK_NS = 2_000_000_000
_REST_NS = 10_000_000_000  # After a round, since the next one lists all files again.

_FILE = re.compile(
    r"blob_file_number: (\d+) .*?total_blob_bytes: (\d+) .*?garbage_blob_bytes: (\d+)"
)

_log = logging.getLogger("anel.storage")

type _Steps = Iterator[bool]  # Each step says whether the next one can follow at once.
type _Values = list[tuple[bytes, int | None]]  # Keys, and the hashes of their records.


class _BlobFile(NamedTuple):
    live_share: float
    live_bytes: int
    number: int


class _Store(Protocol):
    def now_ns(self) -> int: ...
    def disk_bytes(self) -> int: ...
    def free_bytes(self) -> int: ...
    def families(self) -> Sequence[Rdict]: ...
    def read_from(self, family: Rdict, key: bytes) -> bytes | None: ...


class BlobCollector:
    """Collects a store's blob files, in the slices of its upkeep.

    Args:
        folder: The database's folder.
        run_in_thread: Queues a step for the compactor's thread.
        compact_keys: Queues the compaction of the ranges that hold some keys.

    Attributes:
        quota_bytes: The most that the store may take; 0 for as much as its disk has.
        garbage_bytes: The size of the large values that compactions have found obsolete.
        has_left_files: The last round that found garbage could not free all of it.
        moved_bytes: The size of the values that were moved since the start.
    """

    def __init__(
        self,
        store: _Store,
        guard: SpaceGuard,
        folder: Path,
        run_in_thread: Callable[[Callable[[], None]], None],
        compact_keys: Callable[[Rdict, list[bytes]], None],
    ) -> None:
        self._store, self._guard, self._folder = store, guard, folder
        self._run_in_thread, self._compact_keys = run_in_thread, compact_keys
        self._share = _USUAL_SHARE
        self._steps: _Steps | None = None
        self._due_ns = self._newest_file = self._left_files = self._owed_bytes = 0
        # By hash: the newest file before a value moved. An interrupted round leaves equal copies,
        # and each would otherwise pass for the live one and make garbage of it, without end.
        self._moved_from: dict[int, int] = {}
        self.quota_bytes = self.garbage_bytes = self.moved_bytes = 0
        self.has_left_files = False

    @property
    def is_moving(self) -> bool:
        return self._steps is not None

    def request(self, *, is_thorough: bool = False) -> None:
        """Have the next round begin without a rest, and at less garbage than usual."""
        self._share = min(self._share, _THOROUGH_SHARE if is_thorough else _COMPACTED_SHARE)
        self._due_ns = 0

    def note_write(self, size_bytes: int) -> None:
        if size_bytes >= BLOB_BYTES:
            self._owed_bytes = min(self._owed_bytes + _PACE * size_bytes, _OWED_BYTES_MAX)

    def work(self, until_ns: int) -> bool:
        """Collect until this time, and as much as writes demand; return whether more is waiting.

        Raises:
            Exception: Any error of RocksDB, which ends the round.
        """
        while not self._guard.is_compacting:  # Each step needs the result of the last job.
            if self._steps is None:
                if self._store.now_ns() < self._due_ns:
                    return False
                self._steps, self._owed_bytes = self._round(), 0
            can_go_on = next(self._steps, None)
            if can_go_on is None:
                self._steps = None
            if not can_go_on or (not self._owed_bytes and self._store.now_ns() >= until_ns):
                break
        return self._steps is not None

    def close(self) -> None:
        """End the round, which holds a column family open."""
        self._steps = None

    def _round(self) -> _Steps:
        share, self._share = self._share, _USUAL_SHARE
        self._due_ns = self._store.now_ns() + _LOOK_NS
        self._left_files = 0
        self._measure()
        for family in self._store.families():
            files = deque(self._worst_files(family, share))
            if files:
                self._due_ns = self._store.now_ns() + _REST_NS
            while files:
                keys: list[bytes] = []
                try:
                    yield from self._move_batch(family, files, keys)
                except Overloaded:
                    if not keys:  # Otherwise their compaction makes room.
                        files.clear()
                    self._share = min(self._share, share)
                if keys:
                    self._compact_keys(family, keys)
                yield True
                self._measure()
                self.has_left_files = self._left_files > 0
        if share == _THOROUGH_SHARE and self._left_files:
            _log.warning(
                "%d blob files keep their garbage, because their values have no room to move, or "
                "local backups or twins share them",
                self._left_files,
            )

    def _measure(self) -> None:
        self.garbage_bytes = sum(
            _number(family, "live-blob-file-garbage-size") for family in self._store.families()
        )

    def _worst_files(self, family: Rdict, share: float) -> list[_BlobFile]:
        garbage_bytes = _number(family, "live-blob-file-garbage-size")
        worth_bytes = _number(family, "live-blob-file-size") * max(share, _COMPACTED_SHARE)
        is_worth = garbage_bytes > max(worth_bytes, _GARBAGE_BYTES_MIN)
        if not (is_worth or (garbage_bytes and share == _THOROUGH_SHARE)):
            return []
        listed = _FILE.findall(family.property_value("rocksdb.sstables") or "")
        self._newest_file = max((int(each[0]) for each in listed), default=0)
        return sorted(
            _BlobFile(1 - garbage / size, size - garbage, number)
            for number, size, garbage in (map(int, each) for each in listed)
            if garbage >= size * share
        )

    def _move_batch(self, family: Rdict, files: deque[_BlobFile], keys: list[bytes]) -> _Steps:
        """Take some files off the queue, move their live values, and add their keys to `keys`."""
        room_bytes = free_bytes = self._store.free_bytes()
        if self.quota_bytes:
            room_bytes = min(free_bytes, self.quota_bytes - self._store.disk_bytes())
        # Keys are hashed, so the compaction may rewrite all tables. A batch should be worth that.
        worth_bytes = max(_BATCH_BYTES, _number(family, "live-sst-files-size"))
        left_bytes = min(worth_bytes, room_bytes * _ROOM_SHARE)
        while files and (files[0].live_bytes <= left_bytes or not keys):
            file = files.popleft()
            # Beyond its quota a store still moves one usual file, or it could never shrink.
            if file.live_bytes > max(room_bytes // 2, MOVING_BYTES):
                self._left_files += 1
                continue
            self._guard.check_move(file.live_bytes)
            # A file that a local backup or a twin shares stays on the disk when it is deleted.
            may_be_shared = free_bytes > _number(family, "live-blob-file-size")
            values: _Values = []
            path = self._folder / f"{file.number:06}.blob"
            self._run_in_thread(partial(_read, path, values, may_be_shared))
            yield True
            self._left_files += not values and exists(path)
            for key, hashed in values:
                while _is_busy(family):
                    self._guard.check_move(0)  # A paused compaction would never end the wait.
                    yield False
                self._move(family, file, key, hashed)
                keys.append(key)
                yield True
            left_bytes -= file.live_bytes

    def _move(self, family: Rdict, file: _BlobFile, key: bytes, hashed: int | None) -> None:
        """Write a key's value again, unless it has replaced the one in the file."""
        value = self._store.read_from(family, key)
        self._owed_bytes = max(0, self._owed_bytes - max(len(value or b""), BLOB_BYTES))
        if value is None:
            return
        present = hash128(key + value)
        if hashed in (None, present) and file.number > self._moved_from.get(present, 0):
            self._guard.charge(len(key) + len(value))
            family.put(key, value)
            self.moved_bytes += len(value)
            self._moved_from[present] = self._newest_file
            if len(self._moved_from) > _REMEMBERED_MAX:
                del self._moved_from[next(iter(self._moved_from))]


def _read(path: Path, values: _Values, may_be_shared: bool) -> None:
    """List a file's values in a thread. The event loop then finds them in the page cache."""
    with suppress(FileNotFoundError), path.open("rb") as file:  # Its last value may have gone.
        if may_be_shared or path.stat().st_nlink == 1:
            for record in blob_records(file):
                key, value = read_blob(file, record)
                values.append((key, None if value is None else hash128(key + value)))


def _is_busy(family: Rdict) -> bool:
    """Return whether flushes or compactions are behind, so that clients' writes must go first."""
    level_0_files = int(family.property_value("rocksdb.num-files-at-level0") or 0)
    return _number(family, "num-immutable-mem-table") > 0 or level_0_files > _LEVEL_0_FILES_MAX


def _number(family: Rdict, name: str) -> int:
    return family.property_int_value(f"rocksdb.{name}") or 0
