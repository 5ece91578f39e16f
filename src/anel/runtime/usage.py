"""Measures the memory and CPU usage of this process."""

import os
import platform
from functools import cache

from anel.doors.resp.client import Usage
from anel.system import processes, resources


def usage() -> Usage:
    """Return this process's memory and CPU usage.

    If the system does not report the current memory, the peak is used for it.
    """
    spent = processes.spent()
    resident_bytes = processes.resident_bytes(os.getpid()) or spent.peak_bytes
    return Usage(
        resident_bytes,
        max(spent.peak_bytes, resident_bytes),
        spent.user_s,
        spent.system_s,
        os.getpid(),
        *_system(),
    )


@cache
def _system() -> tuple[str, int]:
    names = platform.uname()
    return f"{names.system} {names.release} {names.machine}", resources.memory_bytes()
