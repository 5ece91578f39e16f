"""The entry point of a node process of `anel up`: imports, then waits for the start byte.

Imports take most of a node's startup time. `anel up` therefore spawns this process first, and
checks ports and writes settings while it loads on another core. The node starts when one byte
arrives on the watched pipe. If the pipe closes first, the process exits without starting a
node.
"""

import gc
import os
import sys
from collections.abc import Callable

WORD = b"!"


def main() -> None:
    """Import the node's modules, then run the node when the start byte arrives."""
    gc.disable()  # Imports create little garbage. The node enables it once it has started.
    from anel.runtime.process import main as run_node

    become(run_node)


def become(run: Callable[[list[str]], int]) -> None:
    """Wait for the start byte, then call `run` with --config FILE --watch-fd N from argv."""
    arguments = sys.argv[1:]
    watched = int(arguments[arguments.index("--watch-fd") + 1])
    if os.read(watched, 1) != WORD:
        return
    if "--process" not in arguments:  # The processes of `anel node` share its output.
        _write_to_log(os.path.dirname(arguments[arguments.index("--config") + 1]))
    sys.exit(run(arguments))


def _write_to_log(folder: str) -> None:
    """Redirect stdout and stderr, such as interpreter tracebacks, to the node's log."""
    log = os.open(
        os.path.join(folder, "anel.log"),  # pathlib costs 10 ms.
        os.O_WRONLY | os.O_CREAT | os.O_APPEND,
        0o644,
    )
    os.dup2(log, 1)
    os.dup2(log, 2)
    os.close(log)
