"""The paging state, which the client sends back to continue a SELECT.

::

    format 2    checksum(4) 2 remaining(8) seen(8) last
    format 1    checksum(4) 1 plan(4) target(4) remaining(8) seen(8) key

Format 2 names the last row that was returned, so any statement on the same table can continue
after it, as in Cassandra. A state can only narrow the key ranges of its statement, so it grants
no access. Format 1 is valid for one statement only. It is only read, since a client may have kept
such a state from release 0.2.

Source: native protocol v5, section 8; CORRECTNESS 11.
"""

from collections.abc import Sequence
from struct import Struct
from struct import error as StructError  # noqa: N812 - It is a class.
from typing import NamedTuple
from zlib import crc32

from anel.data.mutation import PREFIX_HEAD_SIZE, STATIC, TABLE_SIZE, prefix_of_key
from anel.doors.cql.statements.select.key_ranges import KeyRange
from anel.errors import InvalidRequest
from anel.limits import STORE_KEY_BYTES_MAX

UNBOUNDED = (1 << 63) - 1
INVALID = "Invalid value for the paging state"

_CHECKSUM = Struct(">I")
_OF_STATEMENT = Struct(
    ">BIIQQ"
)  # Formats travel between nodes, through clients: never renumber.
_OF_TABLE = Struct(">BQQ")


class PagingState(NamedTuple):
    """A statement's position between two pages (format 1).

    Attributes:
        target: Which of the statement's key ranges is being read.
        key: Where in that range the next page starts, or its exclusive end when reading
            backward. Empty means the start of the range.
        remaining: Rows that LIMIT still allows; UNBOUNDED without one.
        seen: Rows returned so far from the partition of `key`.
    """

    target: int
    key: bytes
    remaining: int
    seen: int


class Bookmark(NamedTuple):
    """A position in a table that is independent of the statement (format 2).

    Attributes:
        last: The store key of the last row that was returned.
        remaining: Rows that LIMIT still allows; UNBOUNDED without one.
        seen: Rows returned so far of that row's partition.
    """

    last: bytes
    remaining: int
    seen: int


def encode(bookmark: Bookmark) -> bytes:
    """Encode a paging state for the client."""
    body = _OF_TABLE.pack(2, bookmark.remaining, bookmark.seen) + bookmark.last
    return _CHECKSUM.pack(crc32(body)) + body


def decode(data: bytes, plan: int) -> PagingState | Bookmark:
    """Decode a paging state from a client; `plan` is the 32-bit digest of its statement.

    Raises:
        InvalidRequest: The state is damaged, or has format 1 and belongs to another statement.
    """
    body = data[_CHECKSUM.size :]
    if data[: _CHECKSUM.size] != _CHECKSUM.pack(crc32(body)):
        raise InvalidRequest(INVALID)
    state: PagingState | Bookmark
    try:
        if body.startswith(b"\2"):
            key = body[_OF_TABLE.size :]
            state = Bookmark(key, *_OF_TABLE.unpack_from(body)[1:])
        else:
            form, digest, target, remaining, seen = _OF_STATEMENT.unpack_from(body)
            if (form, digest) != (1, plan):
                raise InvalidRequest(INVALID)
            key = body[_OF_STATEMENT.size :]
            state = PagingState(target, key, remaining, seen)
    except StructError as error:
        raise InvalidRequest(INVALID) from error
    if len(key) > STORE_KEY_BYTES_MAX + 1 or not state.remaining:
        raise InvalidRequest(INVALID)
    return state


def state_after(
    bookmark: Bookmark, ranges: Sequence[KeyRange], *, backward: bool
) -> PagingState:
    """Return where a statement with these key ranges continues after a bookmark.

    As in Cassandra, a statement on one partition uses only the bookmark's clustering key. A
    statement on several has no rows left if the bookmark's partition is not among them.

    Raises:
        InvalidRequest: The bookmark belongs to another table.
    """
    last, remaining, seen = bookmark
    prefix = prefix_of_key(last)
    first = ranges[0]
    if len(last) <= len(prefix) or last[:TABLE_SIZE] != first.start[:TABLE_SIZE]:
        raise InvalidRequest(INVALID)
    is_scan = len(first.start) < PREFIX_HEAD_SIZE
    if is_scan and last < first.start:
        return PagingState(0, b"", remaining, 0)
    if not is_scan and ranges[-1].start.startswith(only := prefix_of_key(first.start)):
        prefix, last = only, only + last[len(prefix) :]
    target = len(ranges)
    for index, (start, end) in enumerate(ranges):
        if not (is_scan or start.startswith(prefix)):
            continue
        target = index + 1
        if not end and start == prefix + STATIC:
            continue  # The static row is always read again.
        if backward and start < last and (end or start != last):
            return PagingState(index, min(end, last) or start, remaining, seen)
        if not backward and (last + b"\0" < end if end else last < start):
            return PagingState(index, max(start, last + b"\0"), remaining, seen)
    return PagingState(target, b"", remaining, 0)
