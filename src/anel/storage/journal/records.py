"""The journal's records, and which of them a database lacks.

::

    record = number(8) crc32(4) name_size(2) value_size(4) name value

The checksum covers all other fields, so a new number in front of a stale record makes no record.

Each record sets one state, and the numbers are consecutive. The database holds its *position*: the
number of the last record that it has, written in the same batch as that record's state. So exactly
the records that follow the position without a gap are replayed, and all others are stale or torn.

Each start of a node skips a random amount of numbers. A user's value, which stays in the file as
stale bytes, therefore cannot pass for a record.
"""

from struct import Struct
from typing import NamedTuple
from zlib import crc32

POSITION_STATE = b"j"  # Absent unless the journal is in use. On disk since format 6.
NUMBER = Struct(">Q")
_HEAD = Struct(">QI")
_SIZES = Struct(">HI")


class Replay(NamedTuple):
    """The states that a database lacks, in their order, and the number of the last one."""

    states: list[tuple[bytes, bytes]]
    number: int


def pack_record(number: int, name: bytes, value: bytes) -> bytes:
    body = _SIZES.pack(len(name), len(value)) + name + value
    return _HEAD.pack(number, crc32(body, crc32(NUMBER.pack(number)))) + body


def replay(data: bytes, position: bytes) -> Replay:
    """Find the records of a journal that follow a database's position.

    They are searched for by their numbers, so damage in stale records hides none of them.
    """
    (number,) = NUMBER.unpack(position)
    states, at = [], 0
    while found := _find(data, number + 1, at) or _find(data, number + 1, 0):
        name, value, at = found
        states.append((name, value))
        number += 1
    return Replay(states, number)


def _find(data: bytes, number: int, start: int) -> tuple[bytes, bytes, int] | None:
    """Return the name, the value and the end of an intact record from `start` on."""
    wanted, last = NUMBER.pack(number), len(data) - _HEAD.size - _SIZES.size
    while 0 <= (at := data.find(wanted, start)) <= last:
        body_at = at + _HEAD.size
        name_size, value_size = _SIZES.unpack_from(data, body_at)
        name_at = body_at + _SIZES.size
        value_at = name_at + name_size
        end = value_at + value_size
        if crc32(data[body_at:end], crc32(wanted)) == _HEAD.unpack_from(data, at)[1]:
            return data[name_at:value_at], data[value_at:end], end
        start = at + 1
    return None
