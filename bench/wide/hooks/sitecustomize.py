"""Makes a node note how long each turn of its event loop takes, while the benchmark asks for that.

Python runs this file at its start if the folder is on PYTHONPATH. While the file that WIDE_HOLDS names
exists, each node appends the CPU milliseconds between two runs of a short timer to it.
"""

import os
import sys
import time
from asyncio import AbstractEventLoop
from contextlib import suppress

_TICK_S = 0.001  # A hold is overestimated by at most this much.
_LOOK_S = 0.05  # Otherwise the timer is slow, so that it adds nothing to the measured CPU.


def _install(holds: str) -> None:
    import uvloop

    usual = uvloop.new_event_loop

    def tick(loop: AbstractEventLoop, before_s: float | None) -> None:
        now_s, is_watched = time.thread_time(), os.path.exists(holds)
        if before_s is not None and now_s - before_s > _TICK_S:
            with suppress(FileNotFoundError):  # The measurement has just ended.
                file = os.open(holds, os.O_WRONLY | os.O_APPEND)
                os.write(file, b"%f\n" % ((now_s - before_s) * 1000))
                os.close(file)
        loop.call_later(
            _TICK_S if is_watched else _LOOK_S, tick, loop, now_s if is_watched else None
        )

    def new_event_loop() -> uvloop.Loop:
        loop = usual()
        loop.call_soon(tick, loop, None)
        return loop

    uvloop.new_event_loop = new_event_loop


if "WIDE_HOLDS" in os.environ and any("node_shell" in word for word in sys.orig_argv):
    _install(os.environ["WIDE_HOLDS"])
