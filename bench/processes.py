"""What the kernel says of a process: CPU used, memory resident, whether it is there."""

import os
import time
from pathlib import Path

_CPU_CLOCK = 2  # Linux's CPUCLOCK_SCHED counts nanoseconds, where /proc counts ticks of 10 ms.


def cpu_s(pids: list[int]) -> float:
    """Sum the CPU seconds that processes have used, their threads included, user and system."""
    return sum(time.clock_gettime(~pid << 3 | _CPU_CLOCK) for pid in pids)


def ended_children_s(pids: list[int]) -> float:
    """Sum the CPU seconds of the children for which these processes have waited."""
    ticks = sum(int(field) for pid in pids for field in _stat(pid)[13:15])
    return ticks / os.sysconf("SC_CLK_TCK")


def _stat(pid: int) -> list[str]:
    """Return the fields of /proc/PID/stat after the program's name."""
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()


def io_bytes(pids: list[int], counter: str) -> int:
    """Sum a counter of /proc/PID/io, such as `rchar` or `write_bytes`."""
    lines = (line for pid in pids for line in Path(f"/proc/{pid}/io").read_text().splitlines())
    return sum(int(line.split()[1]) for line in lines if line.startswith(f"{counter}:"))


def with_children(pids: list[int]) -> list[int]:
    """Return these processes and those that their main threads have started."""
    lists = (Path(f"/proc/{pid}/task/{pid}/children").read_text() for pid in pids)
    return [*pids, *(int(child) for each in lists for child in each.split())]


def resident_mb(pid: int) -> float:
    """Tell how much memory of a process is resident, in megabytes of 10^6 bytes."""
    return _status_bytes(pid, "VmRSS:") / 1e6


def peak_mib(pid: int) -> float:
    """Return the most memory that a process has had resident."""
    return _status_bytes(pid, "VmHWM:") / 2**20


def _status_bytes(pid: int, name: str) -> int:
    for line in Path(f"/proc/{pid}/status").read_text().splitlines():
        if line.startswith(name):
            return int(line.split()[1]) * 1024
    return 0
