"""The points at which a fault can strike, and the plan that all processes share with `shim.c`."""

import ctypes
import errno
import re
from collections import Counter
from enum import IntEnum
from typing import NamedTuple


class Mode(IntEnum):
    OFF = 0
    RECORD = 1
    STRIKE = 2


class Plan(ctypes.Structure):
    """The struct of that name in `shim.c`."""

    _fields_ = (
        *((name, ctypes.c_int) for name in ("mode", "nth", "fault", "seen", "lock")),
        *((name, ctypes.c_char * 256) for name in ("key", "root", "trace")),
    )


class Fault(IntEnum):
    KILL = -1
    ENOSPC = errno.ENOSPC
    EIO = errno.EIO
    EMFILE = errno.EMFILE
    # Of requests: refused, done without a reply, done twice, cut in half, or the sender is killed.
    REFUSE, DROP, TWICE, CUT, ABORT = range(1001, 1006)


# A kill before a read or a sync would leave what a kill before the next change leaves.
FAULTS = {
    call: faults
    for calls, *faults in (
        ("open opendir", Fault.EMFILE),
        ("read readdir stat sync", Fault.EIO),
        ("unlink", Fault.KILL, Fault.EIO),
        ("create write mkdir rename link", Fault.KILL, Fault.ENOSPC),
        ("HEAD", Fault.REFUSE),
        ("GET", Fault.REFUSE, Fault.CUT),
        ("PUT POST DELETE", Fault.REFUSE, Fault.DROP, Fault.TWICE, Fault.ABORT),
        ("RESP", Fault.DROP, Fault.CUT, Fault.ABORT),
    )
    for call in calls.split()
}
_SIDE_FILE = re.compile("rocksdict|OPTIONS|LOG|LOCK|IDENTITY|dbtmp")
_DATA_FILE = re.compile(r"#\.(log|sst|blob)|MANIFEST")
_FIRST_REQUESTS = 3


class Point(NamedTuple):
    """The `nth` call with a key, which is a role, a call, and a path without its numbers."""

    key: str
    nth: int
    fault: Fault

    def __str__(self):
        return f"{self.key} {self.nth} {self.fault.name}"


def calls_in(trace):
    """Yield each call's key, and the places in Anel on its stack, the innermost first."""
    for entry in trace.split("\n@")[1:]:
        frames = re.findall(r'/src/anel/(\S+)", line (\d+)', entry)
        yield entry.partition("\n")[0], tuple(map(":".join, frames))


def points_in(trace, depth):
    """Choose the first call of each kind, and of requests and data files also the last.

    Calls are of one kind if they agree in their file and in `depth` frames of their stacks.
    """
    counts, chosen = Counter(), {}
    for key, frames in calls_in(trace):
        counts[key] += 1
        role, call, path = key.split(" ", 2)
        kind = role, call, path if role == "net" else path.rpartition("/")[2], frames[:depth]
        if _SIDE_FILE.search(path) and "store/live" not in path:  # Of a scratch database.
            kind = role, call, frames[:1]
        elif call in ("stat", "unlink", "link") and frames and "storage/rocks" not in frames[0]:
            kind = role, call, frames[:depth]  # A walk through a folder.
        chosen.setdefault(kind, (key, counts[key]))
        if role == "net":
            chosen[kind, min(counts[key], _FIRST_REQUESTS + 1)] = key, counts[key]
        elif call in ("read", "write") and _DATA_FILE.search(path):
            chosen[kind, "last"] = key, counts[key]
    calls = sorted(set(chosen.values()))
    return [Point(key, nth, fault) for key, nth in calls for fault in FAULTS[key.split()[1]]]
