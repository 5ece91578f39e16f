"""A program that embeds a ring, and fails if the ring leaves a trace in its process."""

import asyncio
import gc
import logging
import signal
import tempfile
import threading
import warnings
from pathlib import Path

import psutil

import anel.testing
from anel.system import IS_WINDOWS
from tests.process.kit.redis_wire import ask
from tests.process.kit.timeouts import long_timeouts


def seen():
    loggers = map(logging.getLogger, ("", "anel", "anel.server", "anel.transport"))
    with warnings.catch_warnings(action="ignore"):  # Python 3.14 deprecates policies.
        policy = type(asyncio.get_event_loop_policy())
    return {
        "handlers": [signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)],
        "wake-up": signal.set_wakeup_fd(-1),
        "collector": (gc.isenabled(), gc.get_threshold(), gc.get_freeze_count()),
        "loop policy": policy,
        "loggers": [(it.level, it.propagate, it.handlers + it.filters) for it in loggers],
        "warnings": list(warnings.filters),
        "threads": {thread.name for thread in threading.enumerate()},
        "folders": sorted(Path(tempfile.gettempdir()).iterdir()),
        "open files": None if IS_WINDOWS else psutil.Process().num_fds(),
    }


def main():
    with anel.testing.cluster(1, store="memory"):
        pass  # The first loop of a process opens a pipe that libuv keeps.
    logging.basicConfig()  # What reaches the host's log goes to stderr, which the test reads.
    gc.collect()
    before = seen()
    with anel.testing.cluster(2, store="memory", durability="periodic") as ring:
        assert ask(ring.nodes[0].address(), b"SET", b"k", b"x") == b"+OK\r\n"
        ring.nodes[1].kill()
        ring.nodes[1].start()
    gc.collect()
    changed = {name: (before[name], now) for name, now in seen().items() if now != before[name]}
    assert not changed, changed


if __name__ == "__main__":
    with long_timeouts():
        main()
