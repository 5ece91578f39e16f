"""Length-prefixed bytes. The size takes 2 bytes, or FFFF and 4 more for large values.

In the old form, FFFF also stands before exactly 65,535 bytes. The next byte tells the
two apart: in the old form it is a record's kind, which is never 0, and in the long form it is
the top byte of a size below 16 MiB, which is always 0.
"""

from struct import Struct

_SHORT = Struct(">H")
_LONG = Struct(">HI")
_IS_LONG = 0xFFFF


def sized(data: bytes) -> bytes:
    """Return bytes prefixed with their size."""
    size = len(data)
    return (_SHORT.pack(size) if size < _IS_LONG else _LONG.pack(_IS_LONG, size)) + data


def read_sized(data: bytes, at: int) -> tuple[bytes, int]:
    """Read bytes at an offset; return them and the offset after them.

    Raises:
        struct.error: The size itself is truncated.
    """
    size: int = _SHORT.unpack_from(data, at)[0]
    at += 2
    if size == _IS_LONG and data[at : at + 1] == b"\0":
        size = _LONG.unpack_from(data, at - 2)[1]
        at += 4
    return data[at : at + size], at + size
