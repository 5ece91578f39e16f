"""The messages between a node and the process that runs its Lua scripts."""

from struct import Struct

import msgspec

STUCK_S = 20  # So long beyond its CPU time, a process that calls nothing has hung.
SIZE = Struct(">I")
CALL, LOG, DONE, TEXT, DEFERRED = range(5)
SETRESP = b"anel.setresp"  # The command of `redis.setresp`; see `doors.resp.programs.scripts`.


class Job(msgspec.Struct, array_like=True):
    """A script to run.

    Attributes:
        digest: The SHA-1 of its text, which the process asks for unless it has compiled it.
        keys, arguments: The script's KEYS and ARGV.
        null: The encoding of null in the client's protocol version.
        version: The Redis version that the script sees.
        seconds: The limit on CPU time from one call to the next.
        memory: The memory limit in bytes.
        only_compiles: Check the script's syntax without running it.
        function: If set, the script is a library and this is the function to call.
    """

    digest: bytes
    keys: tuple[bytes, ...]
    arguments: tuple[bytes, ...]
    null: bytes
    version: bytes
    seconds: float
    memory: int
    only_compiles: bool = False
    function: bytes | None = None


def framed(message: bytes) -> bytes:
    """Prefix a message with its length."""
    return SIZE.pack(len(message)) + message
