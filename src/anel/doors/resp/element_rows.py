r"""The storage format of lists, hashes, sets, sorted sets and streams: one row per element.

Code that runs at the leader uses this module.

They follow the key's head row (`layout`) in the same partition::

    head      element = empty        type, value = life(8) first(8) length(8) rest
    element   element = life(8) kind(1) name                       value

    list          p position          an element
    set           m member            empty, and \0place: its place
                  p place             the member there
    hash          the same            value of `m`: the field's value; but see `anel.data.packed_hashes`
    sorted set    the same            value of `m`: the score, as text
                  s score member      the score again, in order
                  r number            a node of the index of ranks (`programs.types.rank_index`)
    stream        see `programs.streams.stream`

A *life* is the timestamp at which a key was created. Deleting or overwriting a key writes only
its head: elements whose life differs from the head's are ignored, and the purge removes them.

A list's positions are consecutive from `first` on, so an index is found without counting. A set's
members have places from 0 to `length` - 1, and the last member moves into the place of one that
is removed. So neither a pop nor a scan meets tombstones, and a random member takes one read.
Positions and places are written as 8 bytes offset by `MIDDLE`, because zero bytes would be
escaped.

Source: CORRECTNESS 1, 8 and 19.
"""

from struct import Struct

import msgspec

from anel.data import row
from anel.data.clustering import encode_bytes
from anel.data.mutation import ROW
from anel.data.redis_rows import PLACE, VALUE
from anel.errors import CorruptData

MEMBER, POSITION, RANK, SCORE = b"m", b"p", b"r", b"s"  # On disk: never change one.
MIDDLE = 0x8080808080808080

_STATE = Struct(">QQQ")
_U64 = Struct(">Q")
_DOUBLE = Struct(">d")
_INVERTED = bytes(range(255, -1, -1))
_VALUE_SLOT, _PLACE_SLOT = (VALUE, b""), (PLACE, b"")
_SHAPES = {
    1: row.shape_of(row.encode([row.cell(VALUE, b"", 1)])),
    2: row.shape_of(row.encode([row.cell(PLACE, b"", 1), row.cell(VALUE, b"", 1)])),
}
_ONE_HEAD = row.simple_row(_SHAPES[1], 0, (b"",))[10:-4]
_ONE_AT = 10 + len(_ONE_HEAD) + 4
ROW_BYTES_MIN = _ONE_AT  # The row size of an element with an empty value.
_TWO_HEAD = row.simple_row(_SHAPES[2], 0, (bytes(8), b""))[10:-12]
_PLACE_AT = 10 + len(_TWO_HEAD)
_TWO_AT = _PLACE_AT + 12
PLACE_BYTES = _TWO_AT - _ONE_AT  # What a place adds to a row.
# The bytes of `row.simple_row` up to the value, packed at once.
_ONE_ROW = Struct(f">BBQ{len(_ONE_HEAD)}sI")
_TWO_ROW = Struct(f">BBQ{len(_TWO_HEAD)}s8sI")


class State(msgspec.Struct, frozen=True, gc=False):
    """A collection's metadata, which is stored as the value of its head row.

    Attributes:
        life: When the key was created, in microseconds.
        first: The position of a list's first element.
        rest: Further metadata, whose format depends on the key's type.
    """

    life: int
    length: int = 0
    first: int = 0
    rest: bytes = b""

    def pack(self) -> bytes:
        """Encode the state as the value of a head row."""
        return _STATE.pack(self.life, self.first + MIDDLE, self.length) + self.rest

    @classmethod
    def unpack(cls, value: bytes) -> "State":
        """Decode the value of a head row.

        Raises:
            CorruptData: The value was overwritten through CQL.
        """
        if len(value) < _STATE.size:
            raise CorruptData("a key's row was overwritten through CQL: delete the key")
        life, first, length = _STATE.unpack_from(value)
        return cls(life, length, first - MIDDLE, value[_STATE.size :])


class Element(msgspec.Struct, frozen=True, gc=False):
    """The content of an element's row.

    `place` is the member's index in its set, hash or sorted set. Other rows have no place.
    """

    value: bytes
    place: bytes | None = None


def life_start(key: bytes, life: int) -> bytes:
    """Return the common prefix of the element suffixes of one life of a key."""
    return ROW + encode_bytes(key) + escaped(_U64.pack(life + row.BIAS))


def escaped(part: bytes) -> bytes:
    """Escape the zero bytes in a part of an element's suffix."""
    return part.replace(b"\0", b"\0\xff") if 0 in part else part


def unescaped(part: bytes) -> bytes:
    return part.replace(b"\0\xff", b"\0")


def position(number: int) -> bytes:
    """Encode a position or place so that byte order matches numeric order."""
    return _U64.pack(number + MIDDLE)


def ordered(score: float) -> bytes:
    """Encode a score so that byte order matches numeric order; -0 becomes 0."""
    if score < 0:
        return _DOUBLE.pack(score).translate(_INVERTED)
    return _DOUBLE.pack(-(score + 0.0))  # Its bits, with the sign set.


def element_row(element: Element, timestamp: int) -> bytes:
    value, place, stamp = element.value, element.place, timestamp + row.BIAS
    if place is None:
        return _ONE_ROW.pack(row.FORMAT, row.SIMPLE, stamp, _ONE_HEAD, len(value)) + value
    return _TWO_ROW.pack(row.FORMAT, row.SIMPLE, stamp, _TWO_HEAD, place, len(value)) + value


def element_of(raw: bytes) -> Element | None:
    """Decode an element's row; return None if it is absent or deleted.

    Raises:
        CorruptData: The bytes are not a row.
    """
    if not raw:
        return None
    if raw[1] == row.SIMPLE or (raw := row.over_deletion(raw))[1] == row.SIMPLE:
        if raw.startswith(_ONE_HEAD, 10):
            return Element(raw[_ONE_AT:])
        if raw.startswith(_TWO_HEAD, 10):
            return Element(raw[_TWO_AT:], raw[_PLACE_AT : _PLACE_AT + 8])
    if row.is_deleted(raw):
        return None
    cells = row.live(row.decode(raw), 0).cells
    value, place = cells.get(_VALUE_SLOT), cells.get(_PLACE_SLOT)
    if value is None:
        return None
    return Element(value.value, None if place is None else place.value)
