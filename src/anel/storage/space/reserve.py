"""A file that holds disk space back, so that a node can start on a disk that others have filled.

A running node gives up half of it when the disk is nearly full, which lets it delete and compact.
The other program may take that too, so the rest is kept for the next start.

Source: CORRECTNESS 31; docs/design/space.md#full-disks.
"""

import logging
import os
import shutil
from collections.abc import Callable
from pathlib import Path

from anel.limits import DISK_HEADROOM_BYTES, DISK_RESERVE_BYTES_MAX, MIB
from anel.storage.folder import size_of
from anel.system.files import allocate, open_descriptor

NAME = "reserve"
_LOW_BYTES = 16 * MIB  # What RocksDB needs to flush two buffers.
_STEP_BYTES = 4 * MIB  # It grows by so much at a time, which also suffices for an empty store.

log = logging.getLogger("anel.server")


def reserve_bytes_for(used_bytes: int) -> int:
    """Return the size to which the reserve of a store grows."""
    return min((used_bytes // _STEP_BYTES + 1) * _STEP_BYTES, DISK_RESERVE_BYTES_MAX)


def release_reserve(data: Path) -> None:
    """Give up a folder's reserve if its node could not start otherwise."""
    path = data / NAME
    if (size := size_of(path)) and shutil.disk_usage(data).free < size:
        os.truncate(path, 0)
        log.warning("the disk is full: the node starts on its reserve")


class Reserve:
    """Keeps a running node's reserve at the right size. Create it before the first write."""

    def __init__(self, data: Path) -> None:
        release_reserve(data)
        self._path = data / NAME
        self._size = size_of(self._path)
        self._is_halved = False

    def adjust(self, free_bytes: int, used_bytes: Callable[[], int]) -> None:
        """Follow the free space and the store's size: a start rewrites the store's commit log."""
        if free_bytes < _LOW_BYTES and not self._is_halved:
            self._is_halved = True
            self._resize(self._size // 2)
        elif free_bytes > DISK_HEADROOM_BYTES + _STEP_BYTES:
            self._is_halved = False
            if self._size < DISK_RESERVE_BYTES_MAX and self._size < reserve_bytes_for(
                used_bytes()
            ):
                self._resize(self._size + _STEP_BYTES)

    def _resize(self, size: int) -> None:
        self._size = size
        try:
            file = open_descriptor(self._path, os.O_WRONLY | os.O_CREAT, 0o600)
            try:
                os.ftruncate(file, size)
                allocate(file, size)
            finally:
                os.close(file)
        except OSError as error:
            log.warning("could not keep a reserve of disk space: %s", error)
