"""Encodes the error of a forwarded program for the reply to the client's node."""

from typing import Any

import msgspec

from anel.data.consistency import ConsistencyLevel
from anel.errors import (
    AnelError,
    Failed,
    NoSpace,
    RequestFailed,
    Timeout,
    Unavailable,
    all_errors,
)


class FailureBytes(msgspec.Struct, frozen=True, array_like=True):
    """An error on the wire: its code, its message, and replica counts where it has them."""

    code: str
    text: str
    level: int = int(ConsistencyLevel.SERIAL)
    required: int = 0
    received: int = 0


def pack_failure(error: AnelError) -> bytes:
    figures = (int(ConsistencyLevel.SERIAL), 0, 0)
    if isinstance(error, Timeout):
        figures = (int(error.level), error.required, error.received)
    elif isinstance(error, Unavailable):
        figures = (int(error.level), error.required, error.alive)
    elif isinstance(error, Failed) and error.level is not None:
        figures = (int(error.level), error.required, error.received)
    return msgspec.msgpack.encode(FailureBytes(error.code, error.text, *figures))


def unpack_failure(data: bytes) -> AnelError:
    """Decode an error. One with fields that are not sent becomes a plain `RequestFailed`."""
    told = msgspec.msgpack.decode(data, type=FailureBytes)
    kind: Any = all_errors().get(told.code, RequestFailed)
    level = ConsistencyLevel(told.level)
    made: AnelError
    if issubclass(kind, (Timeout, Unavailable)):
        made = kind(level, told.required, told.received)
    elif issubclass(kind, Failed):
        made = kind(told.text, level, told.required, told.received)
    elif issubclass(kind, NoSpace) or kind.__init__ in (AnelError.__init__, Exception.__init__):
        made = kind(told.text)
    else:
        made = RequestFailed(told.text)
    return made
