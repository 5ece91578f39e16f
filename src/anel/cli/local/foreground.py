"""Runs a ring in this process's foreground: load processes, then start the ring with them.

The processes load their modules while this one does the rest, because that is what a start
waits for; they become nodes only when every port has been found free. So this module imports
next to nothing before they run.
"""

import os

from anel.cli.local.node_process import NodeProcess
from anel.cli.local.telling import Say, Show
from anel.cli.local.up_options import UpOptions


def serve(options: UpOptions, started_at: float, *, show: Show, say: Say) -> int:
    """Run a ring until it is stopped; give the exit code.

    Args:
        options: What was asked.
        started_at: The monotonic time in seconds at which the command began.
        show: Takes the table of the ring once it has started, and whether every node is up.
        say: Takes each line that tells what happened to it.
    """
    engines = [] if options.in_process else _load(options)
    from anel.cli.local.ring_start import start_ring

    try:
        return start_ring(options, engines, started_at, show=show, say=say)
    finally:
        for engine in engines:
            engine.let_go()


def _load(options: UpOptions) -> list[NodeProcess]:
    engines = [
        NodeProcess(os.path.join(os.path.abspath(options.data), f"node{node}"))
        for node in range(options.nodes or 1)
    ]
    for engine in engines:
        engine.load()
    return engines
