"""Lists and reads the files of this node's checkpoints, and hashes them in a thread."""

import threading
from hashlib import sha256
from pathlib import Path

from anel.backup.node.checkpoint_files import checkpoint_folder
from anel.backup.node.chunking import chunk_sizes
from anel.doors.kit.backups.backup_orders import Data, ListFiles, Listing, Read
from anel.limits import BACKUP_LISTED_FILES_MAX, BACKUP_LISTINGS_MAX


class _Hashing:
    """Hashes one checkpoint's files, chunk by chunk, in a background thread.

    Only that thread appends to `files`.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.files: list[tuple[str, list[tuple[str, int]]]] = []
        self.total_bytes = 0
        self.error: OSError | None = None
        self.is_done = self.is_abandoned = False
        threading.Thread(target=self._run, name="anel-backup", daemon=True).start()

    def _run(self) -> None:
        try:
            paths = [*sorted((self._folder / "db").iterdir()), self._folder / "manifest.json"]
            self.total_bytes = sum(path.stat().st_size for path in paths)
            for path in paths:
                chunks = []
                with path.open("rb") as file:
                    for data in map(file.read, chunk_sizes(path)):
                        if self.is_abandoned:
                            return
                        chunks.append((sha256(data).hexdigest(), len(data)))
                self.files.append((str(path.relative_to(self._folder)), chunks))
        except OSError as error:
            self.error = error
        else:
            self.is_done = True


class CheckpointReader:
    """Lists and reads the files of this node's checkpoints for a backup.

    `listing` and `read` raise OSError if the checkpoint is gone or cannot be read.
    """

    def __init__(self, data: Path) -> None:
        self._data = data
        self._hashings: dict[str, _Hashing] = {}

    def listing(self, order: ListFiles) -> Listing:
        instant, skip = order.instant, order.skip
        if instant not in self._hashings:
            if len(self._hashings) == BACKUP_LISTINGS_MAX:
                self._hashings.pop(next(iter(self._hashings))).is_abandoned = True
            self._hashings[instant] = _Hashing(checkpoint_folder(self._data, instant))
        hashing = self._hashings[instant]
        if hashing.error is not None:
            raise hashing.error
        is_done = hashing.is_done  # Read before `files`, or the last files could be missed.
        files = hashing.files[skip : skip + BACKUP_LISTED_FILES_MAX]
        is_complete = is_done and skip + len(files) >= len(hashing.files)
        if is_complete:
            del self._hashings[instant]  # A repeated request hashes again.
        return Listing(dict(files), hashing.total_bytes, is_complete)

    def read(self, order: Read) -> Data:
        with (checkpoint_folder(self._data, order.instant) / order.path).open("rb") as file:
            file.seek(order.offset)
            return Data(file.read(order.size))

    def close(self) -> None:
        for hashing in self._hashings.values():
            hashing.is_abandoned = True
