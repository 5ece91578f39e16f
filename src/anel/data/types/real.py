"""The CQL types float, double and decimal.

float and double are IEEE 754 in 4 and 8 bytes. A decimal is a scale of 4 bytes and a varint:
unscaled * 10 ** -scale. Sort keys begin with a byte that is 0 for the empty value alone.

Source: native protocol v5, section 6; Cassandra's `FloatType`, `DoubleType` and `DecimalType`
for order and messages.
"""

import math
from decimal import Decimal
from struct import Struct

from anel.data.clustering import flip, invert
from anel.data.types.cql_type import Json
from anel.data.types.number import (
    EXACT,
    MARSHAL,
    NUMBER_BYTES_MAX,
    Number,
    NumericType,
    is_real_text,
    java_real,
    java_text,
    shortened,
    wrong_json,
)
from anel.data.types.whole import varint_bytes
from anel.errors import InvalidRequest
from anel.limits import CQL_NUMBER_DIGITS_MAX

_PRESENT = b"\x01"
_PLACE_BIAS = 1 << 39  # A scale has 32 bits, and the digits some more.
_PLAIN_EXPONENT_MAX = 40  # A whole decimal with fewer zeros at its end is written out.
_EXPONENT_MAX = 1 << 31  # The scale is its negative, in 32 bits.
_I32 = Struct(">i")


class RealType(NumericType):
    """The CQL types float and double.

    Args:
        layout: How its bytes are packed.
        java_name: The name of Cassandra's class.
    """

    constants: tuple[str, ...] = ("integer", "float")

    def __init__(self, name: str, layout: Struct, java_name: str) -> None:
        self.name = name
        self.fixed_size = layout.size
        self.java_class = MARSHAL + java_name
        self._layout = layout
        self._nan = layout.pack(math.nan)

    def check(self, value: bytes) -> None:
        """Accept the exact size, and the empty value."""
        if value and len(value) != self.fixed_size:
            raise InvalidRequest(
                f"Expected {self.fixed_size} or 0 byte value for a {self.name} ({len(value)})"
            )

    def sort_key(self, value: bytes) -> bytes:
        """Return a key that orders -Infinity, ..., -0.0, 0.0, ..., Infinity, NaN.

        All NaNs are equal.
        """
        if not value:
            return b"\0"
        if math.isnan(self._layout.unpack(value)[0]):
            value = self._nan
        return _PRESENT + (invert(value) if value[0] & 0x80 else flip(value))

    def from_sort_key(self, data: bytes, at: int) -> tuple[bytes, int]:
        if not data[at]:
            return b"", at + 1
        end = at + 1 + self.fixed_size
        key = data[at + 1 : end]
        return (flip(key) if key[0] & 0x80 else invert(key)), end

    def to_number(self, value: bytes) -> float:
        return float(self._layout.unpack(value)[0])

    def from_number(self, number: Number) -> bytes:
        """Encode the nearest value; an overflow gives infinity."""
        try:
            return self._layout.pack(float(number))
        except OverflowError:
            return self._layout.pack(math.inf if number > 0 else -math.inf)

    def literal(self, value: bytes) -> str:
        """Write the shortest text that round-trips, in Java's format: 1.0, 1.5E10."""
        return java_real(self._shortest(self.to_number(value))) if value else ""

    def to_json(self, value: bytes) -> str:
        """Write the number; JSON has no NaN and no infinity, so they are null."""
        if not value:
            return '""'
        return self.literal(value) if math.isfinite(self.to_number(value)) else "null"

    def from_text(self, text: str) -> bytes:
        """Read a number, NaN, Infinity or -Infinity."""
        if not text:
            return b""
        bare = text.lstrip("+-")
        if not (is_real_text(text) or bare in {"NaN", "Infinity"}):
            raise InvalidRequest(f"Unable to make {self.name} from '{shortened(text)}'")
        return self.from_number(float(text))

    def from_json(self, value: Json) -> bytes:
        """Accept a number, or a string that contains one."""
        if isinstance(value, str):
            return self.from_text(value)
        if isinstance(value, bool) or not isinstance(value, int | float | Decimal):
            raise wrong_json(value, f"a {self.name} value")
        return self.from_number(value)

    def _shortest(self, number: float) -> str:
        if self.fixed_size == 8:
            return repr(number)
        packed = self._layout.pack(number)
        for digits in range(1, 9):
            text = f"{number:.{digits}g}"
            if self.from_number(float(text)) == packed:
                return text
        return f"{number:.9g}"


class DecimalType(NumericType):
    """The CQL type decimal, which keeps the scale as written; 1.0 and 1.00 compare equal."""

    name = "decimal"
    constants: tuple[str, ...] = ("integer", "float")
    java_class = MARSHAL + "DecimalType"

    def check(self, value: bytes) -> None:
        """Accept the empty value, or a 4-byte scale followed by a varint within the limit."""
        if value and len(value) < 4:
            raise InvalidRequest(f"Expected 0 or at least 4 bytes ({len(value)})")
        if len(value) > NUMBER_BYTES_MAX:
            raise InvalidRequest(f"A decimal of {len(value)} bytes is too long")

    def sort_key(self, value: bytes) -> bytes:
        """Return a key that orders by sign, then by magnitude, then by the digits."""
        if not value:
            return b"\0"
        sign, digits, exponent = self.to_number(value).as_tuple()
        text = "".join(map(str, digits)).rstrip("0")
        assert isinstance(exponent, int)
        if not text:
            return b"\x02"
        place = exponent + len(digits)
        if len(text) % 2:
            text += "0"
        pairs = bytes(int(text[at : at + 2]) + 1 for at in range(0, len(text), 2)) + b"\0"
        key = (place + _PLACE_BIAS).to_bytes(5, "big") + pairs
        return b"\x01" + invert(key) if sign else b"\x03" + key

    def from_sort_key(self, data: bytes, at: int) -> tuple[bytes, int]:
        """Decode a sort key; the key lacks the original scale, so 1.00 comes back as 1."""
        head = data[at]
        if head in {0, 2}:
            return (self.from_number(Decimal(0)) if head else b""), at + 1
        end = data.index(b"\0" if head == 3 else b"\xff", at + 6)
        key = data[at + 1 : end]
        key = key if head == 3 else invert(key)
        place = int.from_bytes(key[:5], "big") - _PLACE_BIAS
        text = "".join(f"{pair - 1:02d}" for pair in key[5:]).rstrip("0")
        exponent = place - len(text)
        is_plain = 0 < exponent <= _PLAIN_EXPONENT_MAX and place <= CQL_NUMBER_DIGITS_MAX
        # A number with an extreme scale needs some of the zeros that its key has dropped.
        zeros = exponent if is_plain else max(exponent - _EXPONENT_MAX, 0)
        unscaled = int(Decimal(text)) * 10**zeros * (1 if head == 3 else -1)
        return _I32.pack(zeros - exponent) + varint_bytes(unscaled), end + 1

    def to_number(self, value: bytes) -> Decimal:
        """Return the decimal, exactly."""
        unscaled = Decimal(int.from_bytes(value[4:], "big", signed=True))
        return unscaled.scaleb(-_I32.unpack_from(value)[0], EXACT)

    def from_number(self, number: Number) -> bytes:
        """Encode a number; a float keeps the digits that Java would print."""
        if not isinstance(number, Decimal):
            is_real = isinstance(number, float)
            number = Decimal(java_real(repr(number)) if is_real else number)
        if not number.is_finite():
            raise InvalidRequest(f"{number} is not a decimal")
        _, _, exponent = number.as_tuple()
        assert isinstance(exponent, int)
        if not -_EXPONENT_MAX < exponent <= _EXPONENT_MAX:
            raise InvalidRequest(f"{shortened(str(number))} is out of a decimal's range")
        unscaled = int(number.scaleb(-exponent, EXACT))
        self.check(value := _I32.pack(-exponent) + varint_bytes(unscaled))
        return value

    def literal(self, value: bytes) -> str:
        """Return the decimal as a literal that keeps its scale, such as 1.00 or 1E+3."""
        return str(self.to_number(value)) if value else ""

    def from_text(self, text: str) -> bytes:
        """Read digits with an optional point and exponent."""
        if not text:
            return b""
        if not is_real_text(text):
            raise InvalidRequest(f"unable to make BigDecimal from '{shortened(text)}'")
        return self.from_number(Decimal(text))

    def from_json(self, value: Json) -> bytes:
        """Accept a number, or a string that contains one."""
        if isinstance(value, bool) or not isinstance(value, int | float | str | Decimal):
            raise InvalidRequest(
                f"Value '{java_text(value)}' is not a valid representation of a decimal value"
            )
        return self.from_text(value) if isinstance(value, str) else self.from_number(value)
