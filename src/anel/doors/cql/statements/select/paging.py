"""Where the next page of a SELECT goes on: the paging state that travels through the client.

::

    state = checksum(4) format(1) plan(4) target(4) remaining(8) seen(8) key

The client gives it back as it got it, perhaps to another node; the checksum and the plan's
digest refuse bytes that were damaged or that belong to another statement. It is no secret and
grants nothing: whoever sends it may run the statement anyway.

Source: native protocol v5, section 8; CORRECTNESS 11.
"""

from struct import Struct
from struct import error as StructError  # noqa: N812 - It is a class.
from typing import NamedTuple
from zlib import crc32

from anel.errors import InvalidRequest
from anel.limits import STORE_KEY_BYTES_MAX

FORMAT = 1  # Between nodes of one ring, through clients: never renumber.
UNBOUNDED = (1 << 63) - 1

_CHECKSUM = Struct(">I")
_STATE = Struct(">BIIQQ")
_HEAD_SIZE = _CHECKSUM.size + _STATE.size


class PagingState(NamedTuple):
    """Where a statement stands between two pages.

    Attributes:
        target: Which of the statement's key ranges is being read.
        key: Where in it the next page starts (reading backward: its exclusive end); empty: at
            its beginning.
        remaining: Rows that LIMIT still allows; UNBOUNDED without one.
        seen: Rows given so far of the partition that `key` lies in.
    """

    target: int
    key: bytes
    remaining: int
    seen: int


def encode(state: PagingState, plan: int) -> bytes:
    """Write a state for the client; `plan` is the plan's 32-bit digest."""
    body = _STATE.pack(FORMAT, plan, state.target, state.remaining, state.seen) + state.key
    return _CHECKSUM.pack(crc32(body)) + body


def decode(data: bytes, plan: int) -> PagingState:
    """Read what a client gave back.

    Raises:
        InvalidRequest: It is not what a node gave for this statement.
    """
    try:
        (checksum,) = _CHECKSUM.unpack_from(data)
        form, digest, target, remaining, seen = _STATE.unpack_from(data, _CHECKSUM.size)
    except StructError as error:
        raise InvalidRequest("Invalid value for the paging state") from error
    if (
        form != FORMAT
        or digest != plan
        or len(data) > _HEAD_SIZE + STORE_KEY_BYTES_MAX + 1
        or checksum != crc32(data[_CHECKSUM.size :])
    ):
        raise InvalidRequest("Invalid value for the paging state")
    return PagingState(target, data[_HEAD_SIZE:], remaining, seen)
