"""Files over a node: names by programs, lists and parts as plain rows.

Parts never change, so any replica's copy does: one is asked, and a quorum only where that one
has none or cannot read it. This node's own copy needs nobody's word if it has the checksum that
the list gives. What was read last is kept for a moment, since the whole ring may be
fetching the same file, and so that a client that reads slowly holds no memory of its own.
"""

from collections import OrderedDict
from collections.abc import Callable
from functools import partial
from typing import Protocol, TypeAlias

from anel.coordinator.fault import guarded
from anel.data import mutation
from anel.data.consistency import ConsistencyLevel
from anel.data.schema.keyspace import Table
from anel.data.schema.schema import FILES
from anel.doors.http.buckets.buckets import BucketBackend
from anel.doors.http.files.naming import Change, encode, read_answer
from anel.doors.kit.backend import Page
from anel.env import Callback
from anel.errors import (
    AnelError,
    Failed,
    NotReady,
    Overloaded,
    RequestFailed,
    Timeout,
    Unavailable,
)
from anel.files.rows import (
    LISTS,
    NAMES,
    ONLY_ROW,
    PARTS,
    TABLES,
    File,
    Part,
    cells_of,
    crc_of,
    list_range,
    list_suffix,
    prefix_of,
    read_list,
    written,
)
from anel.limits import FILE_CACHE_BYTES, FILE_WRITE_TRIES_MAX
from anel.programs.port import ProgramRunnerPort
from anel.programs.program import Language, Program
from anel.storage.summary import after

Done: TypeAlias = Callable[[AnelError | None], None]
TakePart: TypeAlias = Callable[[bytes | AnelError], None]

_PAUSE_MS = 250  # Before a write is tried again.
_RETRIED = (Unavailable, Timeout, Failed, Overloaded)


class FileBackend(BucketBackend, Protocol):
    """A node, as files see it: what buckets ask of one, and more."""

    read_row: Callable[..., None]
    get_unverified: Callable[[bytes], bytes | None]
    programs: ProgramRunnerPort

    def set_timer(self, delay_ms: int, callback: Callback) -> object:
        """Run a callback after a while."""

    def is_first(self) -> bool:
        """Return whether this node does what one of the ring has to do."""

    def http_doors(self) -> list[str]:
        """Return the HOST:PORT of every member's HTTP door, this node's first."""

    def all_know_files(self) -> bool:
        """Return whether every member's release can store files."""


class FileStore:
    """All files, through one node.

    Args:
        backend: The node.
    """

    def __init__(self, backend: FileBackend) -> None:
        self.backend = backend
        self._recent: OrderedDict[bytes, bytes] = OrderedDict()
        self._recent_bytes = 0
        self._awaited: dict[bytes, list[TakePart]] = {}

    def table(self, name: str) -> Table | None:
        """Return one of the tables; None: no file was ever stored."""
        return self.backend.table(FILES, name)

    def make_tables(self) -> None:
        """Make the tables where they are missing.

        Raises:
            NotReady: They cannot be made now.
        """
        if not self.backend.all_know_files():
            raise NotReady("files need all nodes on this release; nothing was done")
        if any(self.table(name) is None for name in TABLES):
            self.backend.found_tables(FILES, TABLES)
        if any(self.table(name) is None for name in TABLES):
            raise NotReady("the tables of files have not been made yet; nothing was done")

    def scan(self, name: str, take: Callable[[bytes, bytes], None], done: Done) -> None:
        """Read all rows of a table: `take` gets each one's store key and itself."""
        table = self.table(name)
        if table is None:
            done(None)
            return

        def read(start: bytes) -> None:
            bounds, level = (start, after(table.id)), ConsistencyLevel.QUORUM
            self.backend.read_page(table, *bounds, level, guarded(taken, done), records_max=0)

        def taken(page: Page | AnelError) -> None:
            if isinstance(page, AnelError):
                done(page)
                return
            for key, raw in page.rows:
                take(key, raw)
            if page.resume is None:
                done(None)
            else:
                self.backend.post(guarded(partial(read, page.resume), done))

        read(table.id)

    # ------------------------------------------------------------------ names

    def find(self, path: str, done: Callable[[File | AnelError | None], None]) -> None:
        """Return what a path names."""

        def found(outcome: tuple[bool, File | None] | AnelError) -> None:
            done(outcome if isinstance(outcome, AnelError) else outcome[1])

        self._run(path, b"", found)

    def change(
        self,
        path: str,
        change: Change,
        done: Callable[[tuple[bool, File | None] | AnelError], None],
    ) -> None:
        """Name another file, or none; `done` gets whether that was done, and the former one."""
        self._run(path, encode(change), done)

    def _run(
        self,
        path: str,
        payload: bytes,
        done: Callable[[tuple[bool, File | None] | AnelError], None],
    ) -> None:
        table = self.table(NAMES)
        if table is None:
            done((False, None))
            return

        def ran(answer: bytes | AnelError) -> None:
            if isinstance(answer, AnelError):
                done(answer)
            else:
                done(read_answer(answer, self.backend.now_ms()))

        prefix = prefix_of(table, path.encode())
        program = Program(Language.FILES, prefix, (ONLY_ROW,), payload, writes=bool(payload))
        levels = ConsistencyLevel.SERIAL, ConsistencyLevel.QUORUM
        self.backend.programs.run(table, program, *levels, guarded(ran, done))

    # ------------------------------------------------------------------ parts

    def add_part(
        self, version: bytes, number: int, digest: bytes, data: bytes, done: Done
    ) -> None:
        """Store a part, and first that its version has it."""

        def listed(error: AnelError | None) -> None:
            if error is not None:
                done(error)
            else:
                self.write(PARTS, digest, ONLY_ROW, partial(written, {b"data": data}), done)

        row_at = partial(written, {b"part": digest, b"crc": crc_of(data)})
        self.write(LISTS, version, list_suffix(number), row_at, listed)

    def write(
        self, name: str, key: bytes, suffix: bytes, row_at: Callable[[int], bytes], done: Done
    ) -> None:
        """Write a row, again and again while the disks are busy.

        Args:
            name: The table.
            key: Its partition key.
            suffix: Its place in the partition.
            row_at: Gives it as of a timestamp.
            done: Called once.
        """
        table = self.table(name)
        if table is None:
            done(NotReady("the tables of files are gone"))
        else:
            self._write(table, prefix_of(table, key), suffix, row_at, done, tries=1)

    def _write(
        self,
        table: Table,
        prefix: bytes,
        suffix: bytes,
        row_at: Callable[[int], bytes],
        done: Done,
        *,
        tries: int,
    ) -> None:
        # Closures that refer to each other would keep the part until the next garbage collection.
        def answered(error: AnelError | None) -> None:
            if isinstance(error, _RETRIED) and tries < FILE_WRITE_TRIES_MAX:
                again = partial(
                    self._write, table, prefix, suffix, row_at, done, tries=tries + 1
                )
                self.backend.set_timer(_PAUSE_MS, guarded(again, done))
            else:
                done(error)

        now = self.backend.now()
        change = mutation.one_row(now, prefix, suffix, row_at(now))
        level, take = ConsistencyLevel.QUORUM, guarded(answered, done)
        self.backend.write(table, change, level, take, server_stamped=True)

    def list_parts(
        self, version: bytes, start: int, done: Callable[[dict[int, Part] | AnelError], None]
    ) -> None:
        """Return a version's parts by number: some hundred from `start` on."""
        table = self.table(LISTS)
        if table is None:
            done({})
            return
        prefix = prefix_of(table, version)

        def take(page: Page | AnelError) -> None:
            if isinstance(page, AnelError):
                done(page)
            else:
                done(read_list(prefix, page.rows, self.backend.now_ms()))

        bounds = list_range(prefix, start)
        level = ConsistencyLevel.QUORUM
        self.backend.read_page(table, *bounds, level, guarded(take, done), records_max=0)

    def part(self, part: Part, done: TakePart) -> None:
        """Read a part."""
        digest = part.digest
        data = self._recent.get(digest)
        if data is not None:
            self._recent.move_to_end(digest)
            done(data)
        elif digest in self._awaited:
            self._awaited[digest].append(done)
        else:
            data = self._own_copy(part)
            self._awaited[digest] = [done]
            if data is None:
                self._read_part(digest, ConsistencyLevel.ONE)
            else:
                self._deliver(digest, data)

    def _own_copy(self, part: Part) -> bytes | None:
        """Return the part if this node has it intact. If not, an ordinary read reports why."""
        table = self.table(PARTS)
        if table is None or not part.crc:
            return None
        try:
            raw = self.backend.get_unverified(prefix_of(table, part.digest) + ONLY_ROW)
            data = cells_of(raw or b"", self.backend.now_ms()).get(b"data")
        except AnelError:
            return None
        return data if data is not None and crc_of(data) == part.crc else None

    def _read_part(self, digest: bytes, level: ConsistencyLevel) -> None:
        table = self.table(PARTS)
        if table is None:
            self._deliver(digest, RequestFailed("the tables of files are gone"))
            return

        def take(raw: bytes | AnelError) -> None:
            data = None
            if not isinstance(raw, AnelError):
                data = cells_of(raw, self.backend.now_ms()).get(b"data")
            if data is not None:
                self._deliver(digest, data)
            elif level is ConsistencyLevel.ONE:
                self._read_part(digest, ConsistencyLevel.QUORUM)
            elif isinstance(raw, AnelError):
                self._deliver(digest, raw)
            else:
                self._deliver(
                    digest, RequestFailed(f"part {digest.hex()} of a file is missing")
                )

        key = prefix_of(table, digest) + ONLY_ROW
        fail = partial(self._deliver, digest)
        self.backend.read_row(table, key, level, guarded(take, fail))

    def _deliver(self, digest: bytes, outcome: bytes | AnelError) -> None:
        if isinstance(outcome, bytes):
            self._recent[digest] = outcome
            self._recent_bytes += len(outcome)
            while self._recent_bytes > FILE_CACHE_BYTES:
                self._recent_bytes -= len(self._recent.popitem(last=False)[1])
        for done in self._awaited.pop(digest, ()):
            done(outcome)
