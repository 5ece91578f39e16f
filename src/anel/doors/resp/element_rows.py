r"""The storage format of lists, hashes, sets, sorted sets and streams: one row per element.

Code that runs at the leader uses this module.

They follow the key's head row (`layout`) in the same partition::

    head      element = empty        type, value = key_version(8) first(8) length(8) rest
    element   element = key_version(8) kind(1) name                       value

    list          p position          an element
    set           m member            empty, and \0place: its place
                  p place             the member there
    hash          the same            value of `m`: the field's value; but see `anel.data.packed_hashes`
      with expiries                   `m` also has \0until, and `rest` is a `FieldExpiries`
                  s deadline field    empty
                  r number            a node of the index of their ranks
                  t                   the timer: \0due, at or before the first deadline
    sorted set    the same            value of `m`: the score, as text
                  s score member      the score again, in order
                  r number            a node of the index of ranks (`programs.types.rank_index`)
    stream        see `programs.streams.stream`
    large string  see `anel.doors.kit.pieced_strings`

A *key version* is the timestamp at which a key was created. Deleting or overwriting a key writes only
its head: elements whose key version differs from the head's are ignored, and the purge removes them.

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
from anel.data.clustering import decode_bytes, encode_bytes
from anel.data.mutation import ROW, TIMER_END
from anel.data.redis_rows import PLACE, UNTIL, VALUE
from anel.doors.resp.layout import Head, KeyType, lasting_head_of
from anel.errors import CorruptData

MEMBER, POSITION, RANK, SCORE = b"m", b"p", b"r", b"s"  # On disk: never change one.
TIMER = b"t"  # It sorts last, so a restore in several parts writes it together with the head.
EXPIRING = b"\xc1"  # How a `FieldExpiries` begins. No MessagePack does, and so no packed hash.
MIDDLE = 0x8080808080808080

_STATE = Struct(">QQQ")
_EXPIRIES = Struct(">cQQQQ")
_U64 = Struct(">Q")
_DOUBLE = Struct(">d")
_INVERTED = bytes(range(255, -1, -1))
_SLOTS = (VALUE, b""), (PLACE, b""), (UNTIL, b"")
_SHAPES = {
    1: row.shape_of(row.encode([row.cell(VALUE, b"", 1)])),
    2: row.shape_of(row.encode([row.cell(PLACE, b"", 1), row.cell(VALUE, b"", 1)])),
    3: row.shape_of(row.encode([row.cell(name, b"", 1) for name in (PLACE, UNTIL, VALUE)])),
}
_ONE_HEAD = row.simple_row(_SHAPES[1], 0, (b"",))[10:-4]
_ONE_AT = 10 + len(_ONE_HEAD) + 4
ROW_BYTES_MIN = _ONE_AT  # The row size of an element with an empty value.
_TWO_HEAD = row.simple_row(_SHAPES[2], 0, (bytes(8), b""))[10:-12]
_PLACE_AT = 10 + len(_TWO_HEAD)
_TWO_AT = _PLACE_AT + 12
_THREE_HEAD = row.simple_row(_SHAPES[3], 0, ())[10:]
PLACE_BYTES = _TWO_AT - _ONE_AT  # What a place adds to a row.
# The bytes of `row.simple_row` up to the value, packed at once.
_ONE_ROW = Struct(f">BBQ{len(_ONE_HEAD)}sI")
_TWO_ROW = Struct(f">BBQ{len(_TWO_HEAD)}s8sI")


class State(msgspec.Struct, frozen=True, gc=False):
    """A collection's metadata, which is stored as the value of its head row.

    Attributes:
        key_version: When the key was created, in microseconds.
        first: The position of a list's first element.
        rest: Further metadata, whose format depends on the key's type.
    """

    key_version: int
    length: int = 0
    first: int = 0
    rest: bytes = b""

    def pack(self) -> bytes:
        """Encode the state as the value of a head row."""
        return _STATE.pack(self.key_version, self.first + MIDDLE, self.length) + self.rest

    @classmethod
    def unpack(cls, value: bytes) -> State:
        """Decode the value of a head row.

        Raises:
            CorruptData: The value was overwritten through CQL.
        """
        if len(value) < _STATE.size:
            raise CorruptData("a key's row was overwritten through CQL: delete the key")
        key_version, first, length = _STATE.unpack_from(value)
        return cls(key_version, length, first - MIDDLE, value[_STATE.size :])


class FieldExpiries(msgspec.Struct, frozen=True, gc=False):
    """What the head of a hash says about its fields' deadlines. On disk since format 8.

    The head's own expiry is `end_of_key`, so that whatever lists, counts or purges keys need not
    know about fields.

    Attributes:
        key_expiry_ms: The expiry that EXPIRE has given to the key, or 0.
        count: How many stored fields have a deadline, which may have passed.
        first_ms, last_ms: The least and the greatest of those deadlines, or 0.
    """

    key_expiry_ms: int = 0
    count: int = 0
    first_ms: int = 0
    last_ms: int = 0

    def pack(self) -> bytes:
        return _EXPIRIES.pack(EXPIRING, *msgspec.structs.astuple(self))

    @classmethod
    def unpack(cls, rest: bytes) -> FieldExpiries:
        if len(rest) != _EXPIRIES.size:
            raise CorruptData("a key's row was overwritten through CQL: delete the key")
        return cls(*_EXPIRIES.unpack(rest)[1:])

    def end_of_key(self, length: int) -> int | None:
        """Return when a hash of so many stored fields ends, by its expiry or with its last field."""
        ends = self.key_expiry_ms, self.last_ms if self.count == length else 0
        return min(filter(None, ends), default=None)


def field_expiries_of(head: Head) -> FieldExpiries | None:
    """Return a key's `FieldExpiries`, or None if it is not a hash that has had an expiring field."""
    if head.type != KeyType.HASH or len(head.value) != _STATE.size + _EXPIRIES.size:
        return None
    rest = head.value[_STATE.size :]
    return FieldExpiries.unpack(rest) if rest.startswith(EXPIRING) else None


def field_expiries_in(raw: bytes) -> FieldExpiries | None:
    """Return `field_expiries_of` any row. The value is its last cell, so few need decoding."""
    head = lasting_head_of(raw) if raw.startswith(EXPIRING, -_EXPIRIES.size) else None
    return None if head is None else field_expiries_of(head)


def own_expiry_of(head: Head) -> int | None:
    """Return the expiry that TTL reports for a key, in which its fields' have no part."""
    if head.type != KeyType.HASH or (summary := field_expiries_of(head)) is None:
        return head.expire_at_ms
    return summary.key_expiry_ms or None


class Element(msgspec.Struct, frozen=True, gc=False):
    """The content of an element's row.

    `place` is the member's index in its set, hash or sorted set. Other rows have no place.
    Once a hash has had an expiring field, every write of a field gives `expire_at_ms`, which is 0 for
    none. Otherwise the row would keep its earlier cell.
    """

    value: bytes
    place: bytes | None = None
    expire_at_ms: int | None = None


def elements_start(key: bytes, key_version: int) -> bytes:
    """Return the common prefix of the element suffixes of one version of a key."""
    return ROW + encode_bytes(key) + escaped(_U64.pack(key_version + row.BIAS))


def timer_suffix(key: bytes, key_version: int) -> bytes:
    """Return the suffix of the row that is due when a hash has expired fields to remove."""
    return elements_start(key, key_version) + TIMER + TIMER_END


def key_and_version(suffix: bytes) -> tuple[bytes, int]:
    """Return the stored key and the key version that an element's row belongs to."""
    key, end = decode_bytes(suffix, 1)
    return key, _U64.unpack_from(decode_bytes(suffix, end)[0])[0] - row.BIAS


def escaped(part: bytes) -> bytes:
    """Escape the zero bytes in a part of an element's suffix."""
    return part.replace(b"\0", b"\0\xff") if 0 in part else part


def unescaped(part: bytes) -> bytes:
    return part.replace(b"\0\xff", b"\0")


def position(number: int) -> bytes:
    """Encode a position or place so that byte order matches numeric order."""
    return _U64.pack(number + MIDDLE)


def number_of_position(encoded: bytes) -> int:
    return int.from_bytes(encoded) - MIDDLE


def ordered(score: float) -> bytes:
    """Encode a score so that byte order matches numeric order; -0 becomes 0."""
    if score < 0:
        return _DOUBLE.pack(score).translate(_INVERTED)
    return _DOUBLE.pack(-(score + 0.0))  # Its bits, with the sign set.


def element_row(element: Element, timestamp: int) -> bytes:
    value, place, stamp = element.value, element.place, timestamp + row.BIAS
    if place is None:
        return _ONE_ROW.pack(row.FORMAT, row.SIMPLE, stamp, _ONE_HEAD, len(value)) + value
    if element.expire_at_ms is not None:
        return row.simple_row(
            _SHAPES[3], timestamp, (place, _U64.pack(element.expire_at_ms), value)
        )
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
        if raw.startswith(_THREE_HEAD, 10):
            at, deadline, content = row.plain_values(raw)
            return Element(content, at, int.from_bytes(deadline))
    if row.is_deleted(raw):
        return None
    cells = row.live(row.decode(raw), 0).cells
    value, place, until = map(cells.get, _SLOTS)
    if value is None:
        return None
    return Element(
        value.value,
        None if place is None else place.value,
        None if until is None else int.from_bytes(until.value),
    )


def value_in(raw: bytes) -> bytes | memoryview | None:
    """Return the value of `element_of`, if possible without copying it."""
    if raw.startswith(_ONE_HEAD, 10) and raw[1] == row.SIMPLE:
        return memoryview(raw)[_ONE_AT:]
    return None if (element := element_of(raw)) is None else element.value
