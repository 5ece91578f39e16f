"""Maps every Anel error to a RESP error reply.

Code that runs at the leader uses this module.

The first word is what clients branch on (redis-py retries on LOADING), then comes the error's
own code, then what happened and what to do.

Source: the prefixes of redis-server 7.0.15.
"""

from anel.doors.resp.protocol.reply import error
from anel.errors import (
    AlreadyExists,
    AnelError,
    InvalidRequest,
    NoSpace,
    NotReady,
    OutcomeUnknown,
    OverLimit,
    ProtocolError,
    RequestFailed,
    RequestRefused,
    Unavailable,
)
from anel.limits import RESP_REPLY_BYTES_MAX

SYNTAX = error("ERR syntax error")
NOT_AN_INTEGER = error("ERR value is not an integer or out of range")
NOT_32_BITS = error("ERR value is out of range, value must between -2147483648 and 2147483647")
WRONG_TYPE = error("WRONGTYPE Operation against a key holding the wrong kind of value")

# An error gets the prefix of its nearest listed base class.
_PREFIXES: dict[type[AnelError], str] = {
    NotReady: "LOADING",
    Unavailable: "NOREPLICAS",
    OutcomeUnknown: "UNKNOWN",
    AlreadyExists: "BUSYKEY",
    NoSpace: "OOM",
    RequestFailed: "ERR",
    RequestRefused: "ERR",
    ProtocolError: "ERR Protocol error:",
    AnelError: "ERR internal",
}


def failure(reason: AnelError) -> bytes:
    """Encode an error as a reply."""
    prefix = next(_PREFIXES[kind] for kind in type(reason).__mro__ if kind in _PREFIXES)
    if isinstance(reason, OverLimit) and ": " in reason.text:
        # Applications look for Redis's own words, which come first, right after the prefix.
        words, details = reason.text.split(": ", 1)
        return error(f"{prefix} {words}. {reason.code}: {details}")
    return error(f"{prefix} {reason}")


def out_of_range(low: int, high: int) -> bytes:
    """Return the error for an integer that is not between two others."""
    return error(f"ERR value is out of range, value must between {low} and {high}")


def wrong_arity(name: str) -> bytes:
    """Return the error reply for a wrong number of arguments."""
    return error(f"ERR wrong number of arguments for '{name}' command")


def reply_too_large(remedy: str) -> InvalidRequest:
    """Return the error for a reply that would exceed the size limit, with a remedy."""
    return InvalidRequest(f"the reply would exceed {RESP_REPLY_BYTES_MAX} bytes: {remedy}")


def too_large(size: int) -> AnelError | None:
    """Return the error for a multi-key reply if `size` exceeds the limit, or else None."""
    return (
        reply_too_large("ask for fewer keys at once") if size > RESP_REPLY_BYTES_MAX else None
    )
