"""The entry point of `anel`.

A well-formed `anel up` bypasses click, because the ring should answer within 0.3 s. Everything
else goes to `anel.cli.commands`, whose click tree also contains `up`.
"""

import signal
import sys
import time

from anel.system import IS_WINDOWS


def main() -> None:
    """Run the command that this process's arguments name, and exit."""
    started_at = time.monotonic()
    if sys.argv[1:2] == ["up"] and not IS_WINDOWS:
        from anel.supervisors import up_options

        options = up_options.read(sys.argv[2:])
        if options is not None:
            from anel.cli.local.up import run_or_tell

            sys.exit(run_or_tell(options, started_at))
    if sys.argv[1:2] == ["node"]:
        # The first process of a container ignores a signal that has no handler. This one serves
        # until the node has its own.
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    from anel.cli.commands import run

    sys.exit(run())
