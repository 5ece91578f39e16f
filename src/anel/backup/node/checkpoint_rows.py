"""Serves the rows of this node's checkpoints, from which a backup derives its lost parts.

::

    DATA/checkpoints/ID/view/    symbolic links to the files of db/; no part of the backup

A blob file is linked only when a scan needs it, so looking for a part does not read its bytes.

Source: docs/design/backups.md#verification.
"""

import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path

from anel.backup.node.checkpoint_files import checkpoint_folder
from anel.data.mutation import ROW, prefix_of_key
from anel.doors.kit.backups.backup_orders import Find, Page, Query, Scan
from anel.env import Env, Timer
from anel.limits import BACKUP_CHUNK_BYTES, CHECKPOINTS_MAX
from anel.storage.layout.file_names import DATABASE
from anel.storage.parts.copies import check_inodes
from anel.storage.store_copy import StoreCopy, defer, is_deferred
from anel.storage.summary import after
from anel.system.paths import is_link

_VIEW = "view"
_PAGE_S = 0.005  # Pages are read on the event loop, where clients wait for them.
_IDLE_MS = 120_000  # Then the command has probably died. If not, the store is opened again.


class CheckpointRows:
    """Keeps a checkpoint's store open while a command reads it."""

    def __init__(self, data: Path, env: Env) -> None:
        self._data, self._env = data, env
        self._opener = ThreadPoolExecutor(1, "anel-backup")
        self._stores: dict[str, tuple[Future[StoreCopy], Timer]] = {}

    def answer(self, query: Query) -> Page | None:
        """Return None while the store is being opened.

        Raises:
            OSError, StorageError: The checkpoint is gone, or cannot be read.
        """
        instant, question = query.instant, query.question
        if question is None:
            self._close(instant)
            return Page()
        if instant in self._stores:
            opening, timer = self._stores[instant]
            timer.cancel()
        else:
            if len(self._stores) == CHECKPOINTS_MAX:
                self._close(next(iter(self._stores)))
            opening = self._opener.submit(_open, checkpoint_folder(self._data, instant))
        timer = self._env.set_timer(_IDLE_MS, partial(self._close, instant))
        self._stores[instant] = opening, timer
        if not opening.done():
            return None
        if isinstance(question, Scan):
            return _scan(opening.result(), question)
        return _find(opening.result(), question)

    def close(self) -> None:
        for instant in list(self._stores):
            self._close(instant)
        self._opener.shutdown()

    def _close(self, instant: str) -> None:
        if instant in self._stores:
            opening, timer = self._stores.pop(instant)
            timer.cancel()
            opening.add_done_callback(
                lambda it: None if it.exception() else it.result().close()
            )


def _open(checkpoint: Path) -> StoreCopy:
    view = checkpoint / _VIEW
    with suppress(FileExistsError):
        view.mkdir()
    for path in (checkpoint / DATABASE).iterdir():
        check_inodes(view)
        if path.suffix == ".blob":
            defer(view / path.name)
        elif not is_link(view / path.name):
            _link(view / path.name)
    return StoreCopy(view, _link_deferred, scratch=checkpoint)


def _link(path: Path) -> None:
    path.symlink_to(Path("..", DATABASE, path.name))


def _link_deferred(path: Path, _: slice) -> bool:
    """Implement `anel.storage.store_copy.Fetch`."""
    if was_deferred := is_deferred(path):
        path.unlink()
        _link(path)
    return was_deferred


def _scan(store: StoreCopy, scan: Scan) -> Page:
    page, size_bytes, end_s = Page(stop=scan.end), 0, time.monotonic() + _PAGE_S
    found = store.states(scan.start, scan.end) if scan.of_states else _rows(store, scan)
    for key, value in found:
        if value is not None:
            page.records.append((key, value))
            size_bytes += len(key) + len(value)
        if size_bytes >= BACKUP_CHUNK_BYTES or time.monotonic() > end_s:
            page.stop = key if value is None else key + b"\0"
            break
    return page


def _rows(store: StoreCopy, scan: Scan) -> Iterator[tuple[bytes, bytes | None]]:
    """Yield the wanted records, and with None each key up to which others are skipped."""
    start = scan.start
    while start < scan.end:
        for key, value in store.records(start, scan.end):
            if scan.kinds and (start := _next_wanted(key, scan.kinds)) > key:
                yield start, None
                break
            yield key, value
        else:
            return


def _next_wanted(key: bytes, kinds: bytes) -> bytes:
    """Return the least wanted key from `key` on. Tombstones and locks are always wanted."""
    rows = prefix_of_key(key) + ROW
    kind = key[len(rows) : len(rows) + 1]
    if not key.startswith(rows) or kind in kinds:
        return key
    later = [each for each in kinds if each > kind[0]]
    return rows + bytes([min(later)]) if later else after(rows)


def _find(store: StoreCopy, find: Find) -> Page:
    page, end_s = Page(), time.monotonic() + _PAGE_S
    for verdict in store.has_values(find.keys):
        page.verdicts.append(verdict)
        if time.monotonic() > end_s:
            break
    return page
