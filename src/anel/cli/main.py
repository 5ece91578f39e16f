"""The entry point of `anel`.

A well-formed `anel up` bypasses click, because the ring should answer within 0.3 s, and so does a
container's `anel ready`. Everything else goes to `anel.cli.commands`, whose tree also has both.
"""

import os
import signal
import sys
import time

from anel.system import IS_WINDOWS


def main() -> None:
    """Run the command that this process's arguments name, and exit."""
    try:
        _run()
    except Exception as error:
        if not is_system_error(error):
            raise
        from anel.errors import CommandFailed
        from anel.printable import printable

        sys.stderr.write(printable(str(CommandFailed(f"a system call failed: {error}"))) + "\n")
        sys.exit(1)


def is_system_error(error: Exception) -> bool:
    """Return whether the operating system has refused a call of Python or of RocksDB."""
    from anel.storage.integrity.failures import is_failed_call

    return isinstance(error, OSError) or (type(error) is Exception and is_failed_call(error))


def _run() -> None:
    started_at = time.monotonic()
    if sys.argv[1:2] == ["up"] and not IS_WINDOWS:
        from anel.supervisors import up_options

        options = up_options.read(sys.argv[2:])
        if options is not None:
            from anel.cli.local.up import run_or_tell

            sys.exit(run_or_tell(options, started_at))
    if sys.argv[1:] == ["ready"] and os.environ.get("ANEL_DATA") and not os.path.exists("data"):
        from anel.cli.ready import ready

        sys.exit(ready(os.environ["ANEL_DATA"]))
    if sys.argv[1:2] == ["node"]:
        if os.getpid() == 1:
            from anel.system.first_process import continue_in_child

            continue_in_child()
        # This handler serves until the node has its own.
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    from anel.cli.commands import run

    sys.exit(run())
