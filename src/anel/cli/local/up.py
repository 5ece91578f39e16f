"""`anel up`: a ring of nodes on this machine, from nothing to serving.

    load processes -> lock folder -> read or draw up ring -> try every port -> start -> table

Here it is decided where the ring runs: in the foreground, or behind the terminal.
"""

import sys

from anel.cli.local.foreground import serve
from anel.cli.local.telling import teller, write
from anel.cli.local.up_options import UpOptions
from anel.printable import printable


def run_or_tell(options: UpOptions, started_at: float) -> int:
    """Run a ring; tell on standard error why it could not be, and give the exit code."""
    from anel.errors import AnelError

    try:
        return run(options, started_at)
    except AnelError as error:
        sys.stderr.write(f"{printable(str(error))}\n")
    except KeyboardInterrupt:  # Before the ring listens to it.
        sys.stderr.write("stopped\n")
    return 1


def run(options: UpOptions, started_at: float) -> int:
    """Run a ring until it is stopped; give the exit code.

    Args:
        options: What was asked.
        started_at: The monotonic time in seconds at which the command began.

    Raises:
        AnelError: It cannot start; the message says why and what to do.
    """
    if options.functions and not _can_import(options.functions):
        return 1
    if options.detach:
        from anel.cli.local.detach import run_detached

        return run_detached(options, started_at)
    return serve(options, started_at, show=lambda text, _: write(text), say=teller(options))


def _can_import(file: str) -> bool:
    """Check a file of functions and their handlers; print the tracebacks of those that fail."""
    from pathlib import Path

    from anel.config import load_functions
    from anel.runtime.functions.launch import import_errors

    errors = import_errors(load_functions(Path(file)))
    if errors:
        sys.stderr.write(f"{errors}\nnothing was started\n")
    return not errors
