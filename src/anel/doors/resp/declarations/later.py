"""Error replies for unsupported and unknown commands.

The unsupported commands need features of a single server that a ring does not have.
"""

from anel.doors.resp.client import Client
from anel.doors.resp.protocol.failure import failure
from anel.doors.resp.protocol.reply import error
from anel.errors import InvalidRequest, NotSupported
from anel.limits import RESP_BULK_BYTES_MAX, RESP_REQUEST_BYTES_MAX

DOCUMENTED = "see docs/reference/resp.md"
_SHOWN_MAX = 128  # Bytes of the name, and of all arguments together, as in Redis.

# The lower-case names of unsupported commands, by reason.
LATER: dict[str, str] = {
    f"is not supported; {DOCUMENTED}": "swapdb",
    f"is for tests of redis-server itself; {DOCUMENTED}": "debug pfdebug pfselftest",
    f"applies to a Redis primary and its replicas: a ring has no primary; {DOCUMENTED}": (
        "failover psync replconf replicaof slaveof migrate sync"
    ),
    f"is not needed: writes are acknowledged after fsync; {DOCUMENTED}": (
        "bgrewriteaof bgsave lastsave save shutdown"
    ),
}
_REASONS = {name: reason for reason, names in LATER.items() for name in names.split()}


def refuse(client: Client, words: list[bytes]) -> bytes:
    """Return the error for an unknown command, with a reason if Redis has the command."""
    name = words[0].decode("latin-1").lower()
    if name in _REASONS:
        return failure(NotSupported(f"{name.upper()} {_REASONS[name]}"))
    return _unknown(words)


def _unknown(words: list[bytes]) -> bytes:
    shown = ""
    for word in words[1:]:
        if len(shown) >= _SHOWN_MAX:
            break
        shown += f"'{word[: _SHOWN_MAX - len(shown)].decode('latin-1')}' "
    name = words[0][:_SHOWN_MAX].decode("latin-1")
    return error(f"ERR unknown command '{name}', with args beginning with: {shown}")


def refuse_size(client: Client, words: list[bytes]) -> bytes:
    """Answer a command that the parser skipped because it exceeds a size limit."""
    return failure(
        InvalidRequest(
            f"an argument may have at most {RESP_BULK_BYTES_MAX} bytes and a command "
            f"{RESP_REQUEST_BYTES_MAX}: split the value or the command"
        )
    )
