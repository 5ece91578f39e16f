"""Locks, positioned and uncached reads, positioned writes, and syncs of files.

On macOS, fsync leaves the data in the drive's cache. Only F_FULLFSYNC empties that, and the
RocksDB of rocksdict is built without it, so using it here would keep no further promise.
"""

import contextlib
import errno
import io
import mmap
import os
import stat
import sys
from typing import Any, BinaryIO

from anel.system import IS_LINUX

if sys.platform == "win32":
    import msvcrt
else:
    import fcntl

_MOUNTS = "/proc/self/mountinfo"
_DIRECT_BYTES = 256 * 1024  # In each direct read: a multiple of every sector size.

PRIVATE_FOLDER = 0o700  # The mode of a new folder that holds data, or the hashes of passwords.

StrPath = str | os.PathLike[str]


def open_descriptor(path: StrPath, flags: int, mode: int = 0o644) -> int:
    """Like `os.open`, but Windows does not translate line ends. Children do not inherit it."""
    return os.open(path, flags | getattr(os, "O_BINARY", 0), mode)


def lock(descriptor: int, *, is_shared: bool = False) -> None:
    """Lock a file until the descriptor is closed. On Windows every lock is exclusive.

    Raises:
        BlockingIOError: The file is locked already.
    """
    if sys.platform == "win32":
        try:
            msvcrt.locking(descriptor, msvcrt.LK_NBLCK, 1)
        except OSError as error:
            raise BlockingIOError(*error.args) from error
    else:
        fcntl.flock(descriptor, (fcntl.LOCK_SH if is_shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)


if sys.platform == "win32":
    # These move the file's position, so only one thread may use a descriptor at a time.

    def read_at(descriptor: int, size: int, offset: int, /) -> bytes:
        os.lseek(descriptor, offset, os.SEEK_SET)
        return os.read(descriptor, size)

    def _write_some(descriptor: int, data: bytes, offset: int, /) -> int:
        os.lseek(descriptor, offset, os.SEEK_SET)
        return os.write(descriptor, data)

else:
    read_at, _write_some = os.pread, os.pwrite


def write_at(descriptor: int, data: bytes, offset: int, /) -> None:
    """Write all of `data`. The rest of a short write either succeeds, or raises the reason."""
    while (size := _write_some(descriptor, data, offset)) < len(data):
        data, offset = data[size:], offset + size


# fdatasync skips the file's times, and so the file system's own journal.
sync_data = os.fdatasync if IS_LINUX else os.fsync


def open_uncached(path: StrPath) -> BinaryIO:
    """Open a file for one sequential read from the disk, which neither uses nor fills the cache.

    Only Linux can, and not on every file system. Elsewhere this is an ordinary `open`.
    """
    if sys.platform == "linux":
        try:
            return io.BufferedReader(_DirectFile(path), _DIRECT_BYTES)
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise
    return open(path, "rb")


class _DirectFile(io.RawIOBase):
    """Reads with O_DIRECT, which demands aligned memory, offsets and sizes."""

    def __init__(self, path: StrPath) -> None:
        assert sys.platform == "linux"
        self._descriptor = -1  # For `close`, which also runs if the next line fails.
        self._descriptor = os.open(path, os.O_RDONLY | os.O_DIRECT)
        self._aligned = mmap.mmap(-1, _DIRECT_BYTES)
        self._left_bytes = os.fstat(self._descriptor).st_size
        self._unread = memoryview(b"")

    def readable(self) -> bool:
        return True

    def readinto(self, target: Any) -> int:
        assert sys.platform == "linux"
        if not self._unread and self._left_bytes > 0:
            size = os.readv(self._descriptor, [self._aligned])
            self._left_bytes -= _DIRECT_BYTES  # The offset is not aligned after the last read.
            self._unread = memoryview(self._aligned)[:size]
        size = min(len(target), len(self._unread))
        target[:size], self._unread = self._unread[:size], self._unread[size:]
        return size

    def close(self) -> None:
        if not self.closed and self._descriptor >= 0:
            os.close(self._descriptor)
        super().close()


def drop_cached(path: StrPath) -> None:
    """Make the next read of a file reach the disk, if the system can. Unwritten pages stay."""
    if sys.platform == "linux":
        with open(path, "rb", buffering=0) as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def duplicate_above(descriptor: int, lowest: int) -> int:
    """Like `os.dup`, but the new number is at least `lowest`. Not for Windows."""
    assert sys.platform != "win32"
    return fcntl.fcntl(descriptor, fcntl.F_DUPFD_CLOEXEC, lowest)


def allocate(descriptor: int, size: int) -> None:
    """Give disk blocks to the first `size` bytes of a file, if the system can do so cheaply."""
    if IS_LINUX and size:
        os.posix_fallocate(descriptor, 0, size)


def free_inodes(path: StrPath) -> int | None:
    """Return how many more files a file system can create; None if it has no such limit."""
    if sys.platform == "win32":
        return None
    found = os.statvfs(path)
    # Btrfs reports no inodes at all, and CephFS -1 free ones, which may arrive as unsigned.
    return found.f_favail if found.f_files and 0 <= found.f_favail < 1 << 63 else None


def sync_file(path: StrPath) -> None:
    """Make a file's content durable."""
    # Windows flushes only what is open for writing.
    _sync(path, os.O_RDWR if sys.platform == "win32" else os.O_RDONLY)


def sync_folder(folder: StrPath) -> None:
    """Make a folder's entries durable. Windows has no such call."""
    if sys.platform != "win32":
        _sync(folder, os.O_RDONLY | os.O_DIRECTORY)


def _sync(path: StrPath, flags: int) -> None:
    descriptor = os.open(path, flags)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def mount_sources() -> dict[str, str]:
    """Return the folder that is mounted at each mount point; only Linux tells."""
    try:
        with open(_MOUNTS, encoding="utf-8", errors="replace") as mounts:
            return {point: source for source, point in (line.split()[3:5] for line in mounts)}
    except OSError:
        return {}


def user_id() -> int:
    """Return the owner that this process's new files get; on Windows every file reports 0."""
    if sys.platform == "win32":
        return 0
    return os.geteuid()


def set_group(path: StrPath, group_id: int) -> None:
    """Set a file's group; on Windows, do nothing."""
    if sys.platform != "win32":
        os.chown(path, -1, group_id)


def inherit_readers(descriptor: int, replaced: StrPath) -> None:
    """Give a new file the owner and the group of the one it replaces, and the group's right to read.

    Nothing changes on Windows, if no regular file is there, or if this user may not give files away.
    """
    if sys.platform == "win32":
        return
    with contextlib.suppress(FileNotFoundError, PermissionError):
        former = os.lstat(replaced)
        if stat.S_ISREG(former.st_mode):
            os.fchown(descriptor, former.st_uid, former.st_gid)
            mode = stat.S_IMODE(os.fstat(descriptor).st_mode)
            os.fchmod(descriptor, mode | (former.st_mode & stat.S_IRGRP))


def is_private_folder(path: StrPath) -> bool:
    """Return whether a path in TMPDIR is a folder, not a link, that only this user may enter.

    Windows reports neither owners nor modes, but gives each user a temporary folder of their own.
    """
    facts = os.lstat(path)
    is_shared = sys.platform != "win32" and facts.st_mode & 0o077
    return stat.S_ISDIR(facts.st_mode) and facts.st_uid == user_id() and not is_shared


def replace_empty_folder(source: StrPath, empty: StrPath) -> None:
    """Rename a folder over an empty one, which stays if that fails. Not atomic on Windows."""
    if sys.platform == "win32":
        os.rmdir(empty)
        try:
            os.rename(source, empty)
        except OSError:
            os.mkdir(empty, PRIVATE_FOLDER)
            raise
    else:
        os.replace(source, empty)
