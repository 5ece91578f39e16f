"""Keeps the scrub's position in a file, so that a node that restarts often still reads all its data.

The file lies beside the database, where it changes no backup. It is never synced: without it the
scrub only begins anew.
"""

import logging
from collections.abc import Callable
from functools import partial
from pathlib import Path

import msgspec

from anel.storage.integrity.file_scrub import FilePosition, FileScrub
from anel.storage.layout.file_names import SCRUB
from anel.storage.syncer import Syncer
from anel.storage.upkeep import ScrubPosition, Upkeep

SAVE_PERIOD_S = 10  # A restart repeats at most this much of the scrub.

log = logging.getLogger("anel.storage")


class _Saved(msgspec.Struct):
    position: ScrubPosition
    finished_s: int | None
    files: FilePosition | None = FilePosition()  # A stored file may lack this pass.
    uncached_s: int | None = None


class ScrubProgress:
    """Resumes a store's scrub, and saves its progress.

    Args:
        folder: The folder of the store's database and side files.
        worker: Writes the file, so that a stalled disk does not hold up the event loop.
    """

    def __init__(
        self,
        upkeep: Upkeep,
        files: FileScrub,
        folder: Path,
        wall_s: Callable[[], float],
        worker: Syncer,
    ) -> None:
        self._upkeep, self._files, self._wall_s, self._worker = upkeep, files, wall_s, worker
        self._path = folder / SCRUB
        self._finished_s: int | None = None
        self._scrubs = 0
        self._saved_s = self._now_s()
        self._is_saving = self._has_failed = False
        files.begin()
        try:
            saved = msgspec.json.decode(self._path.read_bytes(), type=_Saved)
        except FileNotFoundError:
            return
        except (OSError, ValueError) as error:
            log.info("the scrub begins anew, because %s cannot be read: %s", self._path, error)
            return
        self._finished_s = saved.finished_s
        upkeep.resume_scrub(saved.position)
        files.position, files.uncached_s = saved.files, saved.uncached_s
        files.is_preparing = False  # A new process has nothing in its cache.

    @property
    def age_s(self) -> int:
        """How long ago a scrub last finished; -1 if none has."""
        return -1 if self._finished_s is None else max(0, self._now_s() - self._finished_s)

    def look(self) -> None:
        """Note the end of a scrub, and save the progress if that is due."""
        now_s = self._now_s()
        if self._scrubs != self._upkeep.scrubs_finished:
            self._scrubs, self._finished_s = self._upkeep.scrubs_finished, now_s
        if abs(now_s - self._saved_s) >= SAVE_PERIOD_S and not self._is_saving:
            self._saved_s, self._is_saving = now_s, True
            files = self._files.position, self._files.uncached_s
            saved = _Saved(self._upkeep.scrub_position, self._finished_s, *files)
            self._worker.run(partial(self._write, saved), self._on_written)

    def _write(self, saved: _Saved) -> None:
        new = self._path.with_suffix(".new")
        new.write_bytes(msgspec.json.encode(saved))
        new.replace(self._path)

    def _on_written(self, error: BaseException | None) -> None:
        if error is not None and not self._has_failed:
            log.warning("the scrub's position cannot be saved: %s", error)
        self._is_saving, self._has_failed = False, error is not None

    def _now_s(self) -> int:
        return int(self._wall_s())
