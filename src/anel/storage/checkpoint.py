"""Takes a point-in-time copy of a running store, using hard links.

RocksDB never changes a finished table (an sstable or a blob file); only the manifest and the
commit logs grow. A copy therefore takes three steps::

    prepare    link every table
    pin        open the manifest, link the new tables, and open the commit logs, newest first;
               their sizes are consistent if the manifest has not grown, otherwise retry
    complete   copy the open files up to those sizes

The manifest grows with each flush and compaction, and files are removed only then. Earlier logs
are measured after later ones, so the copy has no gap between logs. Only `pin` runs on the
node's event loop. It reads the names of all files, and opens only the new ones. RocksDB's own
`Checkpoint` is not used, because it holds the GIL while it flushes.

A copy has no `synced` file (`anel.storage.sync_marker`). If it is put in place of a node's store, it
counts as damaged and the node is refilled. This is intended: an old store lacks later Paxos
promises and deletions, and must never be served in its ring. Only a twin, which is another ring,
starts on copies (`anel.storage.opening.create_from_copy`).

Source: RocksDB's `utilities/checkpoint`; CORRECTNESS 6 and 8.
"""

import os
import shutil
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from anel.errors import DiskFailed
from anel.limits import MIB
from anel.storage.folder import size_of
from anel.storage.integrity.failures import with_rereads
from anel.storage.layout.file_names import ROCKSDICT_CONFIG, SYNCED
from anel.storage.sync_marker import manifest_in_use, manifest_path, read_journal_mark
from anel.system.files import PRIVATE_FOLDER, open_descriptor, read_at, sync_file, sync_folder
from anel.system.paths import exists, matching

_TRIES_MAX = 1_000  # A flush happens every few MiB of writes; one try takes about 1 ms.
# By file extension: the distance of the footer's magic number from the end, and that number.
_FOOTERS = {
    ".sst": (8, bytes.fromhex("f7cff485b741e288")),
    ".blob": (32, bytes.fromhex("378f2400")),
}


class Checkpoint:
    """A point-in-time copy of a database, made by `prepare`, `pin` and `complete` in turn.

    Each of them raises DiskFailed on an I/O error.

    Args:
        database: RocksDB's folder; another process may be writing to it.
        target: A new folder. Tables are hard-linked if it is on the same file system.
    """

    def __init__(self, database: Path, target: Path) -> None:
        self._database = database
        self._target = target
        self._tables: set[str] = set()  # Finished and linked.
        self._pinned: list[
            tuple[str, int, int]
        ] = []  # Name, descriptor, size; the manifest first.

    def prepare(self) -> None:
        with self._errors():
            _create(self._target)
            self._link_tables(sorted(os.listdir(self._database)))

    def pin(self) -> None:
        """Fix the point in time that the copy will show."""
        with self._errors():
            for _ in range(_TRIES_MAX):
                with suppress(FileNotFoundError):  # RocksDB deleted a manifest or log.
                    if self._try_to_pin():
                        return
                self.close()
        raise DiskFailed(f"the store in {self._database} changes faster than it can be copied")

    def complete(self) -> None:
        """Copy the pinned files, and make the copy durable."""
        target = self._target
        with self._errors():
            for name in sorted(os.listdir(target)):
                if name not in self._tables:  # Still being written, or compacted away since.
                    (target / name).unlink()
            for name, descriptor, size in self._pinned:
                with (target / name).open("wb") as copy:
                    for at in range(0, size, MIB):
                        copy.write(read_at(descriptor, min(MIB, size - at), at))
            (target / "CURRENT").write_text(f"{self._pinned[0][0]}\n", newline="")
            shutil.copyfile(self._database / ROCKSDICT_CONFIG, target / ROCKSDICT_CONFIG)
            _sync(target)
        self.close()

    def close(self) -> None:
        """Close the pinned files."""
        while self._pinned:
            os.close(self._pinned.pop()[1])

    def _try_to_pin(self) -> bool:
        number = manifest_in_use(self._database)
        manifest = manifest_path(self._database, number)
        self._open(manifest.name)
        names = sorted(os.listdir(self._database))
        self._link_tables(names)
        for name in sorted((each for each in names if each.endswith(".log")), key=_number)[
            ::-1
        ]:
            self._open(name)
        is_same_size = manifest.stat().st_size == self._pinned[0][2]
        return is_same_size and manifest_in_use(self._database) == number

    def _open(self, name: str) -> None:
        descriptor = open_descriptor(self._database / name, os.O_RDONLY)
        self._pinned.append((name, descriptor, os.fstat(descriptor).st_size))

    def _link_tables(self, names: list[str]) -> None:
        self._tables.intersection_update(names)
        for name in sorted(set(names) - self._tables):
            if is_table(name):
                with suppress(
                    FileNotFoundError
                ):  # Compacted away: the manifest does not name it.
                    link(self._database / name, self._target / name)
                    if _is_finished(self._target / name):
                        self._tables.add(name)

    @contextmanager
    def _errors(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            self.close()
            raise DiskFailed(
                f"the store in {self._database} cannot be copied: {error}"
            ) from error


def copy_database(database: Path, target: Path) -> None:
    """Copy a database by running all three steps of a `Checkpoint` without a pause."""
    checkpoint = Checkpoint(database, target)
    checkpoint.prepare()
    checkpoint.pin()
    checkpoint.complete()


def copy_checkpoint(source: Path, target: Path, names: Iterable[str]) -> None:
    """Link or copy the files of a complete checkpoint into a new folder, durably."""
    _create(target)
    for name in names:
        link(source / name, target / name)
    _sync(target)


def fingerprint(database: Path) -> object:
    """Return a value that changes whenever a database or its journal is opened or written to."""
    files = {path.name: size_of(path) for path in matching(database, "*")}
    return files, with_rereads(lambda: read_journal_mark(database.with_name(SYNCED)))


def is_table(name: str) -> bool:
    """Return whether a file of a database is one of those that never change."""
    return name.endswith(tuple(_FOOTERS)) and not name.startswith("._")  # A Mac's side file.


def _number(name: str) -> int:
    return int(name.partition(".")[0])


def _is_finished(table: Path) -> bool:
    """Return whether a table has its footer, as every table in a manifest does."""
    distance, magic = _FOOTERS[table.suffix]
    with table.open("rb") as file:
        size = file.seek(0, os.SEEK_END)
        return size >= distance and read_at(file.fileno(), len(magic), size - distance) == magic


def link(source: Path, target: Path) -> None:
    """Hard-link a file, or copy it if that fails. A complete target is left alone."""
    if exists(target) and target.stat().st_size == source.stat().st_size:
        return
    try:
        os.link(source, target)
    except FileNotFoundError:
        raise
    except OSError:  # Another file system, or one without links.
        with suppress(FileNotFoundError):
            target.unlink()
        shutil.copyfile(source, target)


def _sync(folder: Path) -> None:
    for path in sorted(folder.iterdir()):
        sync_file(path)
    sync_folder(folder)


def sizes(folder: Path) -> dict[str, int]:
    """Return the size of each file of a copy, by name."""
    return {path.name: path.stat().st_size for path in sorted(folder.iterdir())}


def _create(database: Path) -> None:
    """Create a copy's folder inside a private one, which also gets its part files."""
    database.parent.mkdir(PRIVATE_FOLDER, parents=True, exist_ok=True)
    database.mkdir()
