"""How much memory and how many cores this process may use: the machine's, or its cgroup's."""

import math
import os
from collections.abc import Iterator
from pathlib import Path

from anel.system import IS_LINUX


def memory_bytes(root: Path = Path("/")) -> int:
    """Return how much memory this process and its children may use.

    Args:
        root: The folder that contains `proc` and `sys`.
    """
    if not IS_LINUX:
        import psutil

        return int(psutil.virtual_memory().total)
    limits = [os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")]
    for folder in _cgroups(root, "memory"):
        limits += _numbers(folder / "memory.max", folder / "memory.limit_in_bytes")
    return min(limits)


def is_killed_as_group(root: Path = Path("/")) -> bool:
    """Return whether a lack of memory kills all processes of the cgroup, as Kubernetes has it do."""
    return 1 in _numbers(*(folder / "memory.oom.group" for folder in _cgroups(root, "memory")))


def cores(root: Path = Path("/")) -> int:
    """Return how many cores this process and its children may keep busy, rounded up."""
    if not IS_LINUX:
        return os.cpu_count() or 1
    limits = [len(os.sched_getaffinity(0))]
    for folder in _cgroups(root, "cpu"):
        names = ("cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us")
        quota_and_period_us = _numbers(*(folder / name for name in names))
        if len(quota_and_period_us) == 2:
            limits.append(math.ceil(quota_and_period_us[0] / quota_and_period_us[1]))
    return min(limits)


def _numbers(*files: Path) -> list[int]:
    """Return the numbers in those of the files that exist; "max" and -1 mean no limit."""
    words: list[str] = []
    for file in files:
        try:
            words += file.read_text().split()
        except OSError:  # It belongs to the other version of cgroups, or is not mounted.
            continue
    return [int(word) for word in words if word.isdecimal()]


def _cgroups(root: Path, controller: str) -> Iterator[Path]:
    """Yield the folders of this process's cgroup and of its ancestors."""
    try:
        lines = (root / "proc/self/cgroup").read_text().splitlines()
    except OSError:
        return
    for line in lines:
        _, controllers, path = line.split(":", 2)
        if controllers == "":
            base = root / "sys/fs/cgroup"
        elif controller in controllers.split(","):
            base = root / "sys/fs/cgroup" / controller
        else:
            continue
        place = Path(path.lstrip("/"))
        for each in (place, *place.parents):
            yield base / each
