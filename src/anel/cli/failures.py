"""The errors of commands. Each has a code, and its message says what to do next.

The exit code is 0 on success, 1 if the command failed or a node is down, 2 for a usage
error, and 3 if the result is partial.
"""

from anel.errors import EXIT_FAILED as EXIT_FAILED
from anel.errors import EXIT_USAGE as EXIT_USAGE
from anel.errors import EXIT_WELL as EXIT_WELL
from anel.errors import CommandFailed as CommandFailed

EXIT_PARTIAL = 3


class NoAnswer(CommandFailed, code="L5"):
    """No node of the ring answers at the contact."""
