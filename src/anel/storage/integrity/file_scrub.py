"""Reads a store's files in each round of the scrub, since its records may come from a cache.

::

    every round     empties RocksDB's cache, and verifies every sstable and blob file
    once a day      reads these, the part files and the logs past the kernel's cache too

Files are read in a thread, a few megabytes at a time. A direct read leaves the kernel's cache as it
is, unless it finds a flaw: then that file is dropped from it, and read again.

An sstable is compared with the checksums in its parity, since RocksDB's own would need a dependency
for XXH3. A parity is checked against itself first, so a damaged one blames no file.

Source: CORRECTNESS 6; docs/design/storage.md#failed-reads.
"""

import errno
import logging
from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple, Protocol

from anel.errors import CorruptData
from anel.jobs import JobRecord
from anel.limits import KIB, MIB
from anel.storage.binding.classes import Cache, Rdict
from anel.storage.integrity.failures import io_failure
from anel.storage.integrity.file_checks import DatabaseFile, Flaws, blob_files, flaws_of
from anel.storage.integrity.triage import Triage
from anel.storage.layout.file_names import DATABASE, PARTS
from anel.storage.parts.folder import name_of, verified
from anel.storage.parts.part_files import PartFiles
from anel.storage.parts.states import FILE_STATE, entry_name, read_entry
from anel.storage.parts.stubs import PartFile
from anel.storage.store import Record
from anel.storage.summary import after
from anel.storage.syncer import Syncer
from anel.system.files import drop_cached, open_uncached
from anel.system.paths import exists, matching

BYTES_PER_S = 16 * MIB  # 1.3 TiB a day, which is more than the scrub of the records reaches.
UNCACHED_PERIOD_S = 86_400
_BATCH_BYTES = 4 * MIB
_FILE_BYTES_MIN = 64 * KIB  # What a smaller file costs the disk.
_EVICTED_BYTES = 4 * MIB  # Of RocksDB's cache in one step: about 1 ms.
_RETRY_NS = 10_000_000_000

_log = logging.getLogger("anel.storage")

_Steps = Iterator[bool]  # Each step says whether the next one can follow at once.


class FilePosition(NamedTuple):
    """The numbers of the database's file and of the part file that a pass reads next."""

    file: int = 0
    part: int = 0
    is_uncached: bool = False


class _Store(Protocol):
    triage: Triage
    parts: PartFiles

    def now_ns(self) -> int: ...
    def families(self) -> tuple[Rdict, Rdict]: ...
    def read_from(self, family: Rdict, key: bytes) -> bytes | None: ...
    def states(self, start: bytes, end: bytes, count_max: int) -> list[Record]: ...


class FileScrub(JobRecord):
    """Implements `anel.storage.upkeep.FilePass`.

    Args:
        live: The store's folder.
        cache: RocksDB's cache of blocks, and its capacity.

    Attributes:
        position: None once this round's pass is done.
        uncached_s: When the last pass that goes past the kernel's cache began, by the wall clock.
    """

    def __init__(
        self,
        store: _Store,
        live: Path,
        worker: Syncer,
        wall_s: Callable[[], float],
        cache: tuple[Cache, int],
    ) -> None:
        super().__init__("scrub files", store.now_ns)
        self._store, self._live, self._worker, self._wall_s = store, live, worker, wall_s
        self._cache, self._cache_bytes = cache
        self._steps: _Steps | None = None
        self._due_ns = 0
        self.position: FilePosition | None = None
        self.uncached_s: int | None = None
        self.is_preparing = False

    @property
    def is_done(self) -> bool:
        return self.position is None

    def begin(self) -> None:
        now_s, last_s = int(self._wall_s()), self.uncached_s
        is_uncached = last_s is None or abs(now_s - last_s) >= UNCACHED_PERIOD_S
        if is_uncached:
            self.uncached_s = now_s
        self.position, self.is_preparing = FilePosition(is_uncached=is_uncached), True

    def work(self) -> bool:
        """Take one step, and return whether the next can follow at once."""
        if self.position is None or self._store.now_ns() < self._due_ns:
            return False
        if self._store.triage.unreadable and not self.is_preparing:
            return False
        steps, self._steps = self._steps or self._pass(), None  # An error begins it anew.
        if (can_go_on := next(steps, None)) is not None:
            self._steps = steps
        return bool(can_go_on)

    def _pass(self) -> _Steps:
        """Read the files from `position` on. After an error it ends early, to be repeated."""
        if self.is_preparing:
            yield from self._empty_cache()
        end_run = self.begin_run()
        try:
            yield from self._read_database()
            yield from self._read_parts()
        except OSError as error:
            self._due_ns = self._store.now_ns() + _RETRY_NS
            if error.errno == errno.EIO:
                self._store.triage.suspect(io_failure(error.filename or "", error))
            self.fail(error)
        else:
            self.position = None
        finally:
            end_run()

    def _empty_cache(self) -> _Steps:
        """Make the scrub of the records verify every block, also of tables that lack parity."""
        for capacity in range(self._cache.get_usage() - _EVICTED_BYTES, 0, -_EVICTED_BYTES):
            self._cache.set_capacity(capacity)
            yield True
        self._cache.set_capacity(0)
        self._cache.set_capacity(self._cache_bytes)
        self.is_preparing = False

    def _read_database(self) -> _Steps:
        position = self.position
        assert position is not None
        database, files = self._live / DATABASE, self._live_files()
        if position.is_uncached:
            files = sorted(files + _growing_files(database))
        absent = []
        for batch in _batches(files[bisect_left(files, (position.file,)) :]):
            found: list[Flaws | None] = []
            read = partial(_verify, database, batch, found, is_uncached=position.is_uncached)
            yield from self._in_worker(read, sum(map(_cost, batch)))
            for file, flaws in zip(batch, found, strict=True):
                if flaws is None:
                    absent.append(file)
                else:
                    self._judge(file, flaws)
            self.position = position._replace(file=batch[-1].number + 1)
        # The others were replaced by compactions.
        for file in sorted(set(absent).intersection(self._live_files() if absent else ())):
            if not exists(database / file.name):
                raise self._store.triage.confirm(f"the file {file.name} is missing")

    def _judge(self, file: DatabaseFile, flaws: Flaws) -> None:
        store = self._store
        if flaws.is_corrupt:
            raise store.triage.confirm(f"{file.name} fails its checksum")
        for key in flaws.keys:  # A shortcut: the scrub of the records reads every value in use.
            for family in store.families():
                store.read_from(family, key)
        if flaws.keys:
            _log.warning(
                "%s has a damaged value: check the disk; the scrub finds out whether it is in use",
                file.name,
            )

    def _read_parts(self) -> _Steps:
        """Only for the kernel's cache: the scrub of the records verifies the parts."""
        while (position := self.position) is not None and position.is_uncached:
            count = _BATCH_BYTES // _FILE_BYTES_MIN
            listed = self._store.states(entry_name(position.part), after(FILE_STATE), count)
            if not listed:
                return
            for batch in _batches([read_entry(*entry)[0] for entry in listed]):
                bad: list[int] = []
                read = partial(_verify_parts, self._live / PARTS, batch, bad)
                yield from self._in_worker(read, sum(map(_cost, batch)))
                self._store.parts.verify(bad)
                self.position = position._replace(part=batch[-1].number + 1)

    def _in_worker(self, read: Callable[[], None], size_bytes: int) -> _Steps:
        """Run a read in the thread, and wait for as long as its size demands."""
        errors: list[BaseException | None] = []
        self._due_ns = self._store.now_ns() + size_bytes * 1_000_000_000 // BYTES_PER_S
        self._worker.run(read, errors.append)
        yield False
        while not errors:
            yield False
        if errors[0] is not None:
            raise errors[0]

    def _live_files(self) -> list[DatabaseFile]:
        families, files = self._store.families(), []
        for table in families[0].live_files():  # Of all families.
            name = Path(table["name"]).name
            files.append(DatabaseFile(int(Path(name).stem), name, table["size"]))
        return sorted([*files, *blob_files(families)])


def _growing_files(database: Path) -> list[DatabaseFile]:
    """List the commit logs and the manifest. Their checksums are verified at each start."""
    paths = matching(database, "*.log") + matching(database, "MANIFEST-*")
    numbered = ((it.stem.removeprefix("MANIFEST-"), it.name) for it in paths)
    return [
        DatabaseFile(int(number), name, None) for number, name in numbered if number.isdecimal()
    ]


def _cost(file: DatabaseFile | PartFile) -> int:
    return max(_BATCH_BYTES if file.size_bytes is None else file.size_bytes, _FILE_BYTES_MIN)


def _batches[AnyFile: (DatabaseFile, PartFile)](
    files: Sequence[AnyFile],
) -> Iterator[Sequence[AnyFile]]:
    first = size_bytes = 0
    for end, file in enumerate(files, 1):
        size_bytes += _cost(file)
        if size_bytes >= _BATCH_BYTES or end == len(files):
            yield files[first:end]
            first, size_bytes = end, 0


def _verify(
    database: Path,
    files: Sequence[DatabaseFile],
    found: list[Flaws | None],
    *,
    is_uncached: bool,
) -> None:
    for file in files:
        try:
            found.append(
                flaws_of(
                    database / file.name, file.size_bytes, file.family, is_uncached=is_uncached
                )
            )
        except FileNotFoundError:
            found.append(None)
        except OSError as error:
            raise OSError(error.errno, error.strerror, file.name) from error


def _verify_parts(folder: Path, files: Sequence[PartFile], bad: list[int]) -> None:
    for file in files:
        path = folder / name_of(file.number)
        try:
            with open_uncached(path) as opened:
                verified(opened.read(file.size_bytes + 1), file)
        except OSError, CorruptData:  # The store reads it again, and judges.
            bad.append(file.number)
            with suppress(OSError):
                drop_cached(path)
