"""Checks a node's machine: its clock, disk, memory and open file limit."""

import ctypes
import os
import shlex
import shutil
import stat
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from anel.cli.doctor.finding import Finding, Level
from anel.cli.machine.plan import memory_needed
from anel.cli.screen import bytes_text
from anel.config import NodeConfig
from anel.limits import INODES_FREE_MIN
from anel.runtime.identity import STORE
from anel.runtime.open_files import FILES_MIN
from anel.storage.layout.file_names import DATABASE
from anel.system import IS_LINUX, IS_MACOS, open_files
from anel.system.files import free_inodes
from anel.system.resources import memory_bytes

FREE_SHARE_MIN = 0.1  # RocksDB writes a new table file before it deletes the old one.
FREE_BYTES_MIN = 1 << 30
SYNCS = 20
SYNC_MS_MAX = 10  # Each acknowledgement waits for a sync, so a slower disk is noticeable.
FILES_WANTED = 4096
_DATA_PATTERNS = (STORE, f"*/{STORE}", f"backups/*/*/{DATABASE}")
_TIMEX_BYTES = 512  # More than `struct timex` has on any machine.
_UNSYNCHRONISED = 5  # TIME_ERROR, adjtimex(2).


def look_at_machine(config: NodeConfig) -> Iterator[Finding]:
    yield from _weaker_promises()
    yield _clock()
    yield from _disk(Path(config.data))
    yield from _privacy(config)
    yield _limits()
    yield _memory(config)


def _weaker_promises() -> Iterator[Finding]:
    if IS_MACOS:
        yield Finding(
            "warning",
            "disk",
            "on macOS a sync does not flush the drive's cache, so a power cut may lose "
            "acknowledged writes: keep data that matters on Linux",
        )
        yield Finding(
            "warning",
            "memory",
            "macOS enforces no limit on a process's memory, so a function that leaks is only "
            "stopped when the node next measures it",
        )


def _clock() -> Finding:
    if not IS_LINUX:
        return Finding("ok", "clock", "clock synchronisation can be checked on Linux only")
    state = ctypes.CDLL(None, use_errno=True).adjtimex(
        ctypes.create_string_buffer(_TIMEX_BYTES)
    )
    if state < 0:
        return Finding(
            "warning",
            "clock",
            f"cannot tell whether the clock is synchronised ({os.strerror(ctypes.get_errno())}): "
            "check it with `timedatectl`, or allow the system calls adjtimex and clock_adjtime",
        )
    if state == _UNSYNCHRONISED:
        return Finding(
            "warning",
            "clock",
            "the clock is not synchronised: run chrony or systemd-timesyncd; nodes whose "
            "clocks differ by more than 500 ms refuse to connect",
        )
    return Finding("ok", "clock", "synchronised")


def _disk(data: Path) -> Iterator[Finding]:
    folder = next(path for path in (data, *data.parents) if os.path.exists(path))
    try:
        took_ms = _sync_ms(folder)
    except OSError as error:
        yield Finding(
            "problem",
            "disk",
            f"{folder} is not writable by this user ({error.strerror}): the node stores its "
            f"data in {data}; mount it writable and make the node's user its owner",
        )
        return
    if took_ms > SYNC_MS_MAX:
        yield Finding(
            "warning",
            "disk",
            f"a sync takes {took_ms:.0f} ms, and each acknowledged write waits for one: use "
            "a local SSD, and keep write-heavy programs off this disk",
        )
    if (inodes := free_inodes(folder)) is not None and inodes < INODES_FREE_MIN:
        text = f"only {inodes} inodes are free at {folder}: delete other files there"
        yield Finding("problem", "disk", text)
    space = shutil.disk_usage(folder)
    # Even a file system that keeps nothing for root has a few blocks that nobody can use.
    if (kept := space.total - space.used - space.free) > space.total // 100:
        yield Finding(
            "ok",
            "disk",
            f"{bytes_text(kept)} are kept for root. If root fills them too, a node of another "
            "user cannot start on its reserve; on ext4, `tune2fs -m 0` prevents that",
        )
    free = f"{bytes_text(space.free)} of {bytes_text(space.total)} free at {folder}"
    if space.free < max(FREE_BYTES_MIN, FREE_SHARE_MIN * space.total):
        level: Level = "problem" if space.free < FREE_BYTES_MIN else "warning"
        yield Finding(level, "disk", f"{free}: make room, or use a larger disk")
    else:
        yield Finding("ok", "disk", f"{free}; a sync takes {took_ms:.1f} ms")


def _privacy(config: NodeConfig) -> Iterator[Finding]:
    """Name the folders whose stores or backups every user can read."""

    def is_open(path: Path, top: Path) -> bool:
        way = (each for each in (path, *path.parents) if each.is_relative_to(top))
        return os.path.isdir(path) and all(each.stat().st_mode & stat.S_IXOTH for each in way)

    data = Path(config.data)
    folders: dict[Path, tuple[str, ...]] = {
        data.parent if os.path.exists(data.parent / "ring.json") else data: _DATA_PATTERNS
    }
    if config.backup.is_folder:
        folders[Path(config.backup.target)] = ("*",)
    for top, patterns in folders.items():
        if is_open(top, top) and any(
            is_open(path, top) for each in patterns for path in top.glob(each)
        ):
            command = f"chmod o-rwx {shlex.quote(str(top))}"
            text = f"other users of this machine can read the data in {top}: run `{command}`"
            yield Finding(
                "warning", "disk", f"{text}, and likewise for earlier backups elsewhere"
            )


def _sync_ms(folder: Path) -> float:
    """Return the median time to write and fsync one small block."""
    took_ns = []
    with tempfile.TemporaryFile(dir=folder) as file:
        for _ in range(SYNCS):
            began_ns = time.monotonic_ns()
            file.write(bytes(4096))
            file.flush()
            os.fsync(file.fileno())
            took_ns.append(time.monotonic_ns() - began_ns)
    return sorted(took_ns)[SYNCS // 2] / 1e6


def _limits() -> Finding:
    hard = open_files.highest_limit()
    if hard is None or hard >= FILES_WANTED:
        return Finding("ok", "limits", "the open file limit is high enough")
    return Finding(
        "problem" if hard < FILES_MIN else "warning",
        "limits",
        f"the open file limit is {hard}, and three quarters of it serve clients: "
        f"{open_files.RAISE_ADVICE}",
    )


def _memory(config: NodeConfig) -> Finding:
    limit = memory_bytes()
    wanted = memory_needed(config)
    if limit < wanted:
        return Finding(
            "warning",
            "memory",
            f"{bytes_text(limit)} for this process, and a busy node may need "
            f"{bytes_text(wanted)}: raise the limit, or lower limits.client_buffer_bytes or "
            "limits.cache_bytes",
        )
    return Finding(
        "ok",
        "memory",
        f"{bytes_text(limit)} for this process"
        if config.processes == 1
        else f"{bytes_text(limit)} for {config.processes} processes",
    )
