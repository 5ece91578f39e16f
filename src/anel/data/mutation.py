r"""One change to one partition, as bytes that travel unchanged from coordinator to disk.

::

    mutation = issued(8) prefix count(2) record*
    prefix   = table(16) token(8) key_size(2) partition_key     where the partition lives
    record   = suffix_size(2) suffix value_size(4) value        sizes: `anel.data.sized`
    suffix   = kind(1) rest                                     what inside the partition

A record's key in the store is `prefix + suffix`, so bytes order as (table, token, partition
key, kind, clustering): a partition's tombstones come before its static row and its rows. The
token is stored plus 2**63. A record of kind STATIC or ROW holds a row (`anel.data.row`), the
others a deletion::

    deletion = format(1) timestamp(8) issued(8)                 both plus 2**63

    PARTITION_DELETION   suffix = kind                          covers the whole partition
    RANGE_DELETION       suffix = kind start_size(2) start end  covers clustering [start, end)
    STATIC, ROW          suffix = kind clustering

Source: CORRECTNESS 1 and 3.
"""

import struct
from collections.abc import Iterable, Sequence
from struct import Struct
from typing import NamedTuple

from anel.data import row
from anel.data.sized import read_sized, sized
from anel.data.token import KEY_TOKEN as KEY_TOKEN
from anel.data.token import TOKEN_BIAS as TOKEN_BIAS
from anel.data.token import prefix_of as prefix_of
from anel.data.token import token_of_key as token_of_key
from anel.errors import CorruptData
from anel.limits import MUTATION_RECORDS_MAX

PARTITION_DELETION = b"\x01"  # On disk since format 1: never renumber.
RANGE_DELETION = b"\x02"
STATIC = b"\x03"
ROW = b"\x04"
FIRST_ROW_KIND = 3
# How the key of a timer ends: a row that is only there to become due. On disk since format 8.
TIMER_END = b"\xffdue\0\0"

KEY_TABLE = slice(0, 16)  # Within a store key or prefix.
KEY_SIZE = slice(24, 26)  # The size of its partition key.
MUTATION_TABLE = slice(8, 24)
MUTATION_TOKEN = slice(24, 32)
TABLE_SIZE = 16
PREFIX_HEAD_SIZE = 26  # Table, token and the partition key's size.
DELETION_FORMAT = 1

_ISSUED = Struct(">Q")
_HEAD = Struct(">Q16sQH")
_U16 = Struct(">H")
_U32 = Struct(">I")
_TOKEN = Struct(">Q")
_DELETION = Struct(">BQQ")
DELETION_SIZE = _DELETION.size

# Packs a mutation's head: issued (biased), table, token (biased) and the key's size.
pack_head = _HEAD.pack

# The fields that the store's fast path reads, each at an offset that the previous ones give.
# The table, the top of the token and the partition key's size:
read_prefix = Struct(">16sH6xH").unpack_from
# The number of records, and the first record's suffix size and kind:
read_record = Struct(">HHB").unpack_from
# That record's value size, and its row's format, flags and shape size:
read_value = Struct(">IBB8xI").unpack_from


class Deletion(NamedTuple):
    """A partition or range tombstone; the greater tuple wins."""

    timestamp: int
    issued: int


def is_prefix(data: bytes) -> bool:
    """Return whether bytes are exactly one partition's prefix."""
    return len(data) == PREFIX_HEAD_SIZE + int.from_bytes(data[24:26], "big")


def prefix_of_key(key: bytes) -> bytes:
    """Return the partition prefix of a store key, or all of a key that is shorter."""
    return key[: PREFIX_HEAD_SIZE + int.from_bytes(key[KEY_SIZE], "big")]


def encode(issued: int, prefix: bytes, records: Sequence[tuple[bytes, bytes]]) -> bytes:
    """Build a mutation from (suffix, value) records of one partition."""
    assert 0 < len(records) <= MUTATION_RECORDS_MAX
    parts = [_ISSUED.pack(issued + row.BIAS), prefix, _U16.pack(len(records))]
    for suffix, value in records:
        parts += (sized(suffix), _U32.pack(len(value)), value)
    return b"".join(parts)


def one_row(issued: int, prefix: bytes, suffix: bytes, value: bytes) -> bytes:
    """Build a mutation that holds a single row, the most common case."""
    return b"".join(
        (
            _ISSUED.pack(issued + row.BIAS),
            prefix,
            b"\x00\x01",
            sized(suffix),
            _U32.pack(len(value)),
            value,
        )
    )


def one_value(
    issued: int,
    prefix: bytes,
    suffix: bytes,
    hollow_row: bytes,
    pieces: Sequence[bytes | memoryview],
) -> bytes:
    """Build a mutation of a row whose last value, empty in `hollow_row`, consists of `pieces`.

    The pieces are copied once, where `one_row` and the row's encoder would copy them twice.
    """
    size = sum(map(len, pieces))
    head = _ISSUED.pack(issued + row.BIAS), prefix, b"\x00\x01", sized(suffix)
    value = _U32.pack(len(hollow_row) + size), hollow_row[: -_U32.size], _U32.pack(size)
    return b"".join((*head, *value, *pieces))


class Mutation(NamedTuple):
    """A decoded mutation.

    Attributes:
        issued: The coordinator's hybrid logical clock when it was made, in microseconds.
        prefix: The partition's store prefix.
        records: (suffix, value) pairs.
    """

    issued: int
    prefix: bytes
    records: list[tuple[bytes, bytes]]


def decode(data: bytes) -> Mutation:
    """Decode a mutation.

    Raises:
        CorruptData: The bytes are not a mutation.
    """
    try:
        issued, _, _, key_size = _HEAD.unpack_from(data)
        at = 8 + PREFIX_HEAD_SIZE + key_size
        prefix = data[8:at]
        count = _U16.unpack_from(data, at)[0]
        at += 2
        records = []
        for _ in range(count):
            suffix, at = read_sized(data, at)
            value_size = _U32.unpack_from(data, at)[0]
            records.append((suffix, data[at + 4 : at + 4 + value_size]))
            at += 4 + value_size
    except struct.error as error:
        raise CorruptData("truncated mutation") from error
    if at != len(data) or not records:
        raise CorruptData("malformed mutation: wrong length, or no records")
    return Mutation(issued - row.BIAS, prefix, records)


def table_of(data: bytes) -> bytes:
    """Return the table id of a mutation."""
    return data[MUTATION_TABLE]


def token_of(data: bytes) -> int:
    """Return the token of a mutation, signed."""
    return int(_TOKEN.unpack_from(data, 24)[0]) - TOKEN_BIAS


def issued_of(data: bytes) -> int:
    """Return the hybrid logical clock's time at which a mutation was issued."""
    return int(_ISSUED.unpack_from(data)[0]) - row.BIAS


def _with_empty_values(raw: bytes) -> bytes:
    shape_end = row.HEADER_SIZE + len(row.shape_of(raw))
    return raw[:shape_end] + b"".join(bytes(4) for _ in row.plain_values(raw))


def without_values(data: bytes) -> bytes:
    """Return a mutation whose cells are empty. Whatever hides the original also hides it."""
    issued, prefix, records = decode(data)
    emptied = [
        (suffix, _with_empty_values(value) if suffix[0] >= FIRST_ROW_KIND else value)
        for suffix, value in records
    ]
    return encode(issued, prefix, emptied)


def restamp(data: bytes, timestamp: int, issued: int) -> bytes:
    """Move a mutation with server-assigned timestamps to a later timestamp.

    Args:
        timestamp: Its new greatest timestamp. This is above the data that hid it, and so may be
            ahead of every clock.
        issued: The coordinator's current time. Truncations and purges compare with this time,
            not with the timestamp.
    """
    mutation = decode(data)
    records = [
        (suffix, restamp_record(suffix, value, timestamp, issued))
        for suffix, value in mutation.records
    ]
    return encode(issued, mutation.prefix, records)


def restamp_record(suffix: bytes, value: bytes, timestamp: int, issued: int) -> bytes:
    """Shift a record's timestamps so that the greatest becomes `timestamp`."""
    if suffix[0] >= FIRST_ROW_KIND:
        return row.restamp(value, timestamp, issued)
    return encode_deletion(Deletion(timestamp, issued))


def encode_deletion(deletion: Deletion) -> bytes:
    """Write a partition or range tombstone's value."""
    return _DELETION.pack(
        DELETION_FORMAT, deletion.timestamp + row.BIAS, deletion.issued + row.BIAS
    )


def decode_deletion(value: bytes) -> Deletion:
    """Read a partition or range tombstone's value.

    Raises:
        CorruptData: The bytes are not a deletion of a known format.
    """
    try:
        form, timestamp, issued = _DELETION.unpack(value)
    except struct.error as error:
        raise CorruptData("invalid deletion: wrong size") from error
    if form != DELETION_FORMAT:
        raise CorruptData(f"deletion format {form} is unknown")
    return Deletion(timestamp - row.BIAS, issued - row.BIAS)


def merge_record(suffix: bytes, old: bytes, new: bytes) -> bytes:
    """Reconcile two values of one record: commutative, associative, idempotent."""
    if suffix[0] >= FIRST_ROW_KIND:
        return row.merge(old, new)
    if not old or not new:
        return old or new
    return max(old, new)  # Format, timestamp and issued order as bytes.


def stamp_of_record(suffix: bytes, value: bytes) -> int:
    """Return the greatest timestamp in a record."""
    if suffix[0] >= FIRST_ROW_KIND:
        return row.stamp_of(value)
    return decode_deletion(value).timestamp


def suffix_in(key: bytes) -> bytes:
    """Return the part of a store key after its partition prefix."""
    return key[PREFIX_HEAD_SIZE + int.from_bytes(key[KEY_SIZE], "big") :]


def range_deletion_suffix(start: bytes, end: bytes) -> bytes:
    """Return the suffix of a range tombstone over clustering bytes [start, end).

    An empty `end` means to the partition's last row.
    """
    return RANGE_DELETION + sized(start) + end


def range_of_deletion(suffix: bytes) -> tuple[bytes, bytes]:
    """Return the clustering bytes [start, end) that a range tombstone covers."""
    start, at = read_sized(suffix, 1)
    return start, suffix[at:]


def covered_to(suffix: bytes, tombstones: Iterable[tuple[bytes, bytes]]) -> int | None:
    """Return the greatest timestamp among the tombstones that cover a row, or None.

    Args:
        suffix: The suffix of a row or a static row.
        tombstones: The partition's tombstone records, (suffix, value).
    """
    greatest = None
    for tombstone, value in tombstones:
        if tombstone[:1] == RANGE_DELETION:
            start, end = range_of_deletion(tombstone)
            clustering = suffix[1:]
            if suffix[:1] != ROW or clustering < start or (end and clustering >= end):
                continue
        timestamp = decode_deletion(value).timestamp
        greatest = timestamp if greatest is None else max(greatest, timestamp)
    return greatest
