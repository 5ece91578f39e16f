"""The folder of a store on disk: its format, its lock, and the handling of damage.

::

    LOCK            held by the process that has the store open; stale after it died
    FORMAT          the folder's format number; written last when a store is created
    CREATING        exists while a store is being created; says why the previous one was lost
    live/db/        RocksDB
    live/parts/     the large parts of objects, files and logs (anel.storage.parts.folder)
    live/parity/    lets a salvage repair a table (anel.storage.rocks_files.parity)
    live/purge-marks-1    only while the node is stopped (anel.storage.space.marks_file)
    live/synced     how far the last fsync reached (anel.storage.ledger)
    live/logs/      while RocksDB opens: its commit logs as they were found
    live/DAMAGED    exists after a process found damage, and describes it
    damaged-<n>/    former live folders that were found damaged, which `anel salvage` reads
    next/           a complete store that is about to become `live`

Every step can be interrupted. A store whose creation did not finish was never used, and is
created again. If a part is missing and CREATING does not exist, someone removed that part,
which counts as damage.

Source: CORRECTNESS 6.
"""

import os
import re
import shutil
from pathlib import Path

from anel.errors import ConfigurationError, UnknownFormat
from anel.system.files import PRIVATE_FOLDER, lock, open_descriptor, sync_folder

# One number covers rows, keys, states and side files; raise it when any of them changes. A
# folder gets the number of the newest feature that it uses, so that earlier releases can read
# it for as long as possible.
FORMAT = 3  # Adds part files, and packed hashes.
_WITH_CHANGES = 2  # Adds pending changes of large rows.
_FIRST_FORMAT = 1
_NOTE = "DAMAGED"
_FORMAT_TEXT = "anel store format "

LOST = "the store was lost"  # Then the store that is set aside is a new, empty one.
_ASIDE = re.compile(r"; set aside in (.*damaged-\d+)")  # Earlier releases write this too.


class StoreFolder:
    """The paths of a store's folder, and the steps that create it or set it aside.

    Raises:
        ConfigurationError: Another process has the folder locked.
    """

    def __init__(self, root: Path) -> None:
        root.mkdir(PRIVATE_FOLDER, parents=True, exist_ok=True)
        self.root = root
        self.live = root / "live"
        self.database = self.live / "db"
        self.parts = self.live / "parts"
        self.synced = self.live / "synced"
        self.logs = self.live / "logs"
        self.options = root / "options"
        self._format = root / "FORMAT"
        self._creating = root / "CREATING"
        self._note = self.live / _NOTE
        self._lock = _lock(root / "LOCK")
        self._allowed = _FIRST_FORMAT
        self._next = root / "next"
        if self._next.exists():
            self._finish_replacing()

    def close(self) -> None:
        """Release the lock."""
        os.close(self._lock)

    def check_format(self) -> None:
        """Refuse a store that this release cannot read.

        Raises:
            UnknownFormat: The folder has an unknown format number.
        """
        if not self._format.exists():
            return
        text = self._format.read_text(errors="replace").strip()
        number = text.removeprefix(_FORMAT_TEXT)
        if number not in map(str, range(_FIRST_FORMAT, FORMAT + 1)):
            raise UnknownFormat(
                f"the store in {self.root} says {text!r} and this release reads formats up to "
                f"{FORMAT}: start the release that wrote it, or move the folder away and let "
                "the node be refilled from the other replicas"
            )

    def allow_changes(self) -> None:
        """Raise the folder's format number before it gets pending changes of large rows.

        Earlier releases, which would miss those changes, then refuse the folder.
        """
        self._raise_format(_WITH_CHANGES)

    def allow_parts(self) -> None:
        """Raise the folder's format number before it gets part files or packed hashes."""
        self._raise_format(FORMAT)

    def _raise_format(self, number: int) -> None:
        if self._allowed < number:
            if int(self._format.read_text().removeprefix(_FORMAT_TEXT)) < number:
                write_durably(self._format, f"{_FORMAT_TEXT}{number}\n")
            self._allowed = number

    def is_unfinished(self) -> bool:
        """Return whether the store does not exist yet, or its creation was interrupted."""
        return self._creating.exists() or not (self._format.exists() or self.live.exists())

    def is_creating(self) -> bool:
        """Return whether the creation of a store was interrupted."""
        return self._creating.exists()

    def missing_part(self) -> str:
        """Describe a missing part or recorded damage, or return "". Does not open RocksDB."""
        if not self._format.exists():
            return "the file FORMAT is missing"
        if not self.live.exists():
            return "the folder live is missing"
        return note_in(self.live)

    def note_damage(self, damage: str) -> None:
        """Leave a note so that the next open sets the store aside."""
        if not self._note.exists():
            write_durably(self._note, damage + "\n")

    def set_aside(self) -> Path | None:
        """Rename the live folder and return its new path, or None if it does not exist."""
        if not self.live.exists():
            return None
        aside = self.root / f"damaged-{max(stores_aside(self.root), default=0) + 1}"
        self.live.rename(aside)
        sync_folder(self.root)
        return aside

    def stores(self) -> list[Path]:
        """List the live store, if there is a finished one, and the former ones from the last."""
        aside = list(reversed(stores_aside(self.root).values()))
        return [self.live, *aside] if self.live.exists() and not self.is_creating() else aside

    def replace_with(self, live: Path) -> Path | None:
        """Make a closed store the live one; return where the present one was set aside.

        The first rename decides. After a crash, whoever takes the lock does the rest.
        """
        live.rename(self._next)
        sync_folder(self.root)
        return self._finish_replacing()

    def _finish_replacing(self) -> Path | None:
        aside = self.set_aside()
        number = FORMAT if (self._next / self.parts.name).exists() else _WITH_CHANGES
        self._creating.unlink(missing_ok=True)
        write_durably(self._format, f"{_FORMAT_TEXT}{number}\n")
        self._next.rename(self.live)
        sync_folder(self.root)
        return aside

    def begin_creating(self, damage: str) -> str:
        """Create an empty `live` folder, and return the reason why the old store was lost.

        The new store records that reason. After an interrupted creation, the earlier reason is
        kept.

        Args:
            damage: Why an earlier store was set aside; "" at a first start.
        """
        if self._creating.exists():
            damage = self._creating.read_text() or damage
        write_durably(self._creating, damage)
        if self.live.exists():
            shutil.rmtree(self.live)
        self.live.mkdir()
        return damage

    def end_creating(self) -> None:
        """Mark the new store as complete; call this once its files are synced."""
        sync_folder(self.database)
        sync_folder(self.live)
        write_durably(self._format, f"{_FORMAT_TEXT}{_FIRST_FORMAT}\n")
        self._creating.unlink()
        sync_folder(self.root)


def stores_aside(root: Path) -> dict[int, Path]:
    """Return the stores that were set aside in a store's folder, in the order of their numbers."""
    found = ((path.name.partition("-")[2], path) for path in sorted(root.glob("damaged-*")))
    return dict(sorted((int(number), path) for number, path in found if number.isdecimal()))


def note_in(store: Path) -> str:
    """Return the damage that a process has noted in a live or former store, or ""."""
    return (
        (store / _NOTE).read_text(errors="replace").strip() if (store / _NOTE).exists() else ""
    )


def with_aside(damage: str, aside: Path | None) -> str:
    """Add to a description of damage, which nodes gossip, where the store was set aside."""
    return f"{damage}; {'nothing of it is left' if aside is None else f'set aside in {aside}'}"


def aside_in(damage: str) -> str:
    """Return the folder that holds the data of a damaged store, or "" if there is none."""
    found = _ASIDE.search(damage)
    return found[1] if found and not damage.startswith(LOST) else ""


def write_durably(path: Path, text: str, *, mode: int = 0o666) -> None:
    """Write a small file atomically and durably; it has `mode`, less the umask, from the start."""
    new = path.with_name(path.name + ".new")
    with open(new, "w", opener=lambda name, flags: os.open(name, flags, mode)) as file:
        file.write(text)
        file.flush()
        os.fsync(file.fileno())
    new.replace(path)
    sync_folder(path.parent)


def size_of(file: Path) -> int:
    """Return the size of a file, or 0 if a compaction has just removed it."""
    try:
        return file.stat().st_size
    except FileNotFoundError:
        return 0


def _lock(path: Path) -> int:
    descriptor = open_descriptor(path, os.O_RDWR | os.O_CREAT)
    try:
        lock(descriptor)
    except BlockingIOError as error:
        os.close(descriptor)
        raise ConfigurationError(
            f"the store in {path.parent} is open in another process: "
            "stop that one first, or give this node another data folder"
        ) from error
    return descriptor
