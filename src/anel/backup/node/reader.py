"""Lists and reads the files of this node's checkpoints, and hashes them in a thread."""

import json
import logging
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from itertools import islice
from pathlib import Path

from anel.backup.manifest import MANIFEST, stored_bytes
from anel.backup.node.checkpoint_files import checkpoint_folder
from anel.backup.node.digests import Digests, Hashed, chunks_of
from anel.backup.node.file_check import DamagedFileError
from anel.doors.kit.backups.backup_orders import Data, ListFiles, Listing, Read
from anel.errors import DiskFailed
from anel.limits import BACKUP_LISTED_CHUNKS_MAX, BACKUP_LISTINGS_MAX
from anel.storage.layout.file_names import DIGESTS, PARTS
from anel.storage.parts.copies import damage_text

_AHEAD_FILES_MAX = 2 * BACKUP_LISTED_CHUNKS_MAX  # Hashed and not yet asked for.
_WAIT_S = 0.05
_UNASKED_S_MAX = 600  # Then the command has died.

log = logging.getLogger("anel.backup")


class _Hashing:
    """Hashes one checkpoint's files in a background thread, a little ahead of the requests.

    Args:
        skip: The number of files that the command has already.
    """

    def __init__(self, folder: Path, digests: Digests, skip: int) -> None:
        self._folder, self._digests, self._skip = folder, digests, skip
        self._ahead: deque[Hashed] = deque()  # Only the thread appends.
        self._page: list[Hashed] = []  # The last answer, which may be asked for again.
        self._total_bytes = 0
        self.damaged: list[int] = []
        self._unverified: set[str] = set()
        self._error: OSError | None = None
        self._is_done = self.is_abandoned = False
        threading.Thread(target=self._run, args=[skip], name="anel-backup", daemon=True).start()

    def can_answer(self, skip: int) -> bool:
        return not self.is_abandoned and 0 <= skip - self._skip <= len(self._page)

    def listing(self, skip: int) -> Listing:
        if self._error is not None:
            raise self._error
        is_done = self._is_done  # Read before `_ahead`, or the last files could be missed.
        self._page, self._skip = self._page[skip - self._skip :], skip
        count = sum(len(chunks) for _, chunks in self._page)
        while self._ahead and count < BACKUP_LISTED_CHUNKS_MAX:
            self._page.append(self._ahead.popleft())
            count += len(self._page[-1][1])
        is_complete = is_done and not self._ahead
        return Listing(dict(self._page), self._total_bytes, is_complete, bool(self._unverified))

    def _run(self, skip: int) -> None:
        try:
            for file in islice(self._files(), skip, None):
                self._ahead.append(file)
                deadline_s = time.monotonic() + _UNASKED_S_MAX
                while len(self._ahead) >= _AHEAD_FILES_MAX and not self.is_abandoned:
                    time.sleep(_WAIT_S)
                    if time.monotonic() > deadline_s:
                        self.is_abandoned = True
                if self.is_abandoned:
                    return
        except OSError as error:
            self._error = error
        except DiskFailed as error:
            self._error = OSError(error.text)
        except ValueError as error:
            self._error = OSError(f"{MANIFEST} is damaged: {error}")
        except Exception as error:  # Otherwise the command would wait for ever.
            log.exception("the files of a checkpoint cannot be listed")
            self._error = OSError(repr(error))
        else:
            self._is_done = True

    def _files(self) -> Iterator[Hashed]:
        text = (self._folder / MANIFEST).read_bytes()
        self._total_bytes = stored_bytes(json.loads(text)) + len(text)
        yield from self._digests.files(self._folder, self.damaged, self._unverified)
        if self.damaged:
            raise DamagedFileError(PARTS, f"{damage_text(self.damaged)}; see `anel status`")
        yield MANIFEST, chunks_of(self._folder / MANIFEST)


class CheckpointReader:
    """Lists and reads the files of this node's checkpoints for a backup.

    `listing` and `read` raise OSError if the checkpoint is gone or cannot be read.

    Args:
        verify: Has the store read the part files with these numbers, which seem damaged.
        on_damage: Is called with the name of a database's file that is damaged.
    """

    def __init__(
        self, data: Path, verify: Callable[[list[int]], None], on_damage: Callable[[str], None]
    ) -> None:
        self._data, self._verify, self._on_damage = data, verify, on_damage
        self._digests = Digests(data / "store" / DIGESTS)
        self._hashings: dict[str, _Hashing] = {}

    def listing(self, order: ListFiles) -> Listing:
        instant, skip = order.instant, order.skip
        if instant in self._hashings and not self._hashings[instant].can_answer(skip):
            self._hashings.pop(instant).is_abandoned = True
        if instant not in self._hashings:
            if len(self._hashings) == BACKUP_LISTINGS_MAX:
                self._hashings.pop(next(iter(self._hashings))).is_abandoned = True
            folder = checkpoint_folder(self._data, instant)
            self._hashings[instant] = _Hashing(folder, self._digests, skip)
        try:
            listing = self._hashings[instant].listing(skip)
        except OSError as error:
            self._verify(self._hashings[instant].damaged)
            if isinstance(error, DamagedFileError) and error.name != PARTS:
                self._on_damage(error.name)
            raise
        if listing.is_complete:
            del self._hashings[instant]  # A repeated request begins again.
        return listing

    def read(self, order: Read) -> Data:
        if order.has_changed:
            self._distrust(order.path)
        with (checkpoint_folder(self._data, order.instant) / order.path).open("rb") as file:
            file.seek(order.offset)
            try:
                return Data(file.read(order.size))
            except OSError:
                self._distrust(order.path)
                raise

    def _distrust(self, path: str) -> None:
        self._digests.forget(path)
        if path.startswith(f"{PARTS}/"):
            self._verify([int(Path(path).stem)])

    def close(self) -> None:
        for hashing in self._hashings.values():
            hashing.is_abandoned = True
