"""Bitmap commands on strings: SETBIT, GETBIT, BITCOUNT, BITPOS and BITOP.

Bit 0 is the highest of the first byte. Beyond a string's end all bits are 0.

Source: redis-server 7.0.15's answers.
"""

from collections.abc import Callable
from functools import reduce
from operator import and_, or_, xor

from anel.doors.resp.programs.key_view import KeyView, RefusalError
from anel.doors.resp.programs.types.string_parts import String, open_string
from anel.doors.resp.protocol.failure import NOT_AN_INTEGER, SYNTAX
from anel.doors.resp.protocol.numbers import integer_of
from anel.doors.resp.protocol.reply import ONE, ZERO, error

_OFFSET = error("ERR bit offset is not an integer or out of range")
_BIT = error("ERR bit is not an integer or out of range")
_WRONG_BIT = error("ERR The bit argument must be 1 or 0.")
_NOT_TAKES_ONE = error("ERR BITOP NOT must be called with a single source key.")
_NOT_FOUND = b":-1\r\n"
_REDIS_BYTES_MAX = 512 << 20  # Redis's string size limit; larger offsets are invalid.

_COMBINE: dict[bytes, Callable[[int, int], int]] = {b"AND": and_, b"OR": or_, b"XOR": xor}


def offset_of(word: bytes) -> int:
    """Parse a bit offset.

    Raises:
        RefusalError: It is not an integer, or is out of range.
    """
    offset = integer_of(word)
    if offset is None or not 0 <= offset >> 3 < _REDIS_BYTES_MAX:
        raise RefusalError(_OFFSET)
    return offset


def _bytes_of(view: KeyView, key: bytes) -> bytes:
    """Return a key's string, or empty bytes if the key does not exist."""
    head = view.string(key)
    return b"" if head is None else head.value


def setbit(view: KeyView, words: list[bytes]) -> bytes:
    """SETBIT key offset value; replies with the previous bit."""
    offset = offset_of(words[2])
    if words[3] not in (b"0", b"1"):
        return _BIT
    at, mask = offset >> 3, 0x80 >> (offset & 7)
    string = open_string(view, words[1])
    present = string.read(at, at + 1)
    byte = present[0] if present else 0
    wanted = bytes((byte | mask if words[3] == b"1" else byte & ~mask,))
    if wanted != present:  # Skip the write: bitmaps of users often set the same bits again.
        string.write(at, wanted)
        string.save()
    return ONE if byte & mask else ZERO


def getbit(view: KeyView, words: list[bytes]) -> bytes:
    """GETBIT key offset."""
    offset = offset_of(words[2])
    at = offset >> 3
    value = open_string(view, words[1]).read(at, at + 1)
    return ONE if value and value[0] & (0x80 >> (offset & 7)) else ZERO


def bitcount(view: KeyView, words: list[bytes]) -> bytes:
    """BITCOUNT key [start end [BYTE | BIT]]."""
    if len(words) == 3:
        return SYNTAX
    start, end, width = _range(words[2:])
    if len(words) == 2:
        value = _bytes_of(view, words[1])
    else:
        string = open_string(view, words[1])
        if end < start < 0:  # As in Redis, even if clamping would leave one bit.
            return ZERO
        value = _cut(string, *_bits(start, end, width, string.size), fill=0)
    return b":%d\r\n" % int.from_bytes(value, "big").bit_count()


def bitpos(view: KeyView, words: list[bytes]) -> bytes:
    """BITPOS key bit [start [end [BYTE | BIT]]]; replies with the first matching position."""
    bit = integer_of(words[2])
    if bit is None:
        return NOT_AN_INTEGER
    if bit not in (0, 1):
        return _WRONG_BIT
    wanted = _range(words[3:])
    if view.find(words[1]) is None:
        return _NOT_FOUND if bit else ZERO
    string = open_string(view, words[1])
    first, stop = _bits(*wanted, string.size)
    if first >= stop:
        return _NOT_FOUND
    other = 0 if bit else 0xFF
    found = _cut(string, first, stop, fill=other)
    rest = found.lstrip(bytes((other,)))
    if rest:
        at = 8 * (first // 8 + len(found) - len(rest)) + 8 - (rest[0] ^ other).bit_length()
        return b":%d\r\n" % at
    # Zeros follow the string's end, unless the end of the search was given.
    return _NOT_FOUND if bit or len(words) > 4 else b":%d\r\n" % (8 * string.size)


def _range(words: list[bytes]) -> tuple[int, int, int]:
    """Read [start [end [BYTE | BIT]]]; return both ends, and the bits in their unit."""
    if len(words) > 3:
        raise RefusalError(SYNTAX)
    start, end, unit = words + [b"0", b"-1", b"BYTE"][len(words) :]
    first, last = integer_of(start), integer_of(end)
    if first is None or last is None:
        raise RefusalError(NOT_AN_INTEGER)
    if unit.upper() not in (b"BIT", b"BYTE"):
        raise RefusalError(SYNTAX)
    return first, last, 1 if unit.upper() == b"BIT" else 8


def _bits(first: int, last: int, width: int, size_bytes: int) -> tuple[int, int]:
    """Return the first bit of a range, and the one after its last."""
    size = 8 * size_bytes // width
    first = max(first + size, 0) if first < 0 else first
    last = min(max(last + size, 0) if last < 0 else last, size - 1)
    return first * width, (last + 1) * width


def _cut(string: String, first: int, stop: int, *, fill: int) -> bytes:
    """Return the bytes that hold a bit range, with the bits outside it taken from `fill`."""
    if first >= stop:
        return b""
    found = bytearray(string.read(first // 8, -(-stop // 8)))
    before, after = 0xFF >> (first & 7), 0xFF << (-stop & 7) & 0xFF
    found[0] = found[0] & before | fill & ~before & 0xFF
    found[-1] = found[-1] & after | fill & ~after & 0xFF
    return bytes(found)


def bitop(view: KeyView, words: list[bytes]) -> bytes:
    """BITOP AND | OR | XOR | NOT destkey key [key ...]; replies with the result's length."""
    name = words[1].upper()
    if name not in _COMBINE and name != b"NOT":
        return SYNTAX
    if name == b"NOT" and len(words) != 4:
        return _NOT_TAKES_ONE
    # Shortest first and little-endian, so that each step's cost follows its own string's
    # length.
    values = sorted((_bytes_of(view, key) for key in words[3:]), key=len)
    size = len(values[-1])
    if not size:
        view.delete(words[2])
        return ZERO
    numbers = (int.from_bytes(value, "little") for value in values)
    if name == b"NOT":
        result = next(numbers) ^ ((1 << 8 * size) - 1)
    else:
        result = reduce(_COMBINE[name], numbers)
    view.put(words[2], result.to_bytes(size, "little"))
    return b":%d\r\n" % size
