r"""Emulates the x86 `long double` arithmetic of INCRBYFLOAT.

::

    "10.50" + "0.1"   ->   "10.6"        each rounded to 64 binary digits, then the sum
    written            17 digits after the point, without zeros at the end, never an exponent

All arithmetic uses exact fractions, so that every machine gets the same bytes.

Source: `strtold`, `%.17Lf` and redis-server 7.0.15's answers.
"""

import re
from decimal import Decimal
from fractions import Fraction
from functools import lru_cache

DIGITS_AFTER_POINT = 17
_MANTISSA_BITS = 64
_EXPONENT_MAX = 16_384  # The first power of two that is infinite.
_EXPONENT_MIN = -16_445  # The last bit of the smallest number.
_WORD_BYTES_MAX = 5 * 1024  # Redis's buffer.
_DECIMAL = re.compile(rb"([+-]?)(?:(\d++)\.?(\d*+)|\.(\d++))(?:[eE]([+-]?\d++))?")
_HEXADECIMAL = re.compile(
    rb"([+-]?)0[xX](?:([\da-fA-F]++)\.?([\da-fA-F]*+)|\.([\da-fA-F]++))(?:[pP]([+-]?\d++))?"
)
_INFINITE = re.compile(rb"[+-]?inf(inity)?", re.IGNORECASE)


def read(word: bytes) -> Fraction | None:
    """Parse a number; return None if it is invalid, overflows, or underflows to 0.

    Raises:
        OverflowError: The text spells infinity.
    """
    if not word or len(word) >= _WORD_BYTES_MAX:
        return None
    if _INFINITE.fullmatch(word):
        raise OverflowError
    found = _DECIMAL.fullmatch(word)
    exact = None if found is None else _scaled(found, 10, 10, 1)
    if found is None:
        found = _HEXADECIMAL.fullmatch(word)
        exact = None if found is None else _scaled(found, 16, 2, 4)
    if exact is None:
        return None
    try:
        number = rounded(exact)
    except OverflowError:
        return None
    return None if exact and not number else number


def _scaled(found: re.Match[bytes], base: int, scale: int, per_digit: int) -> Fraction | None:
    sign, whole, after, bare, exponent = found.groups(b"")
    after = after or bare
    word = (whole + after) or b"0"
    digits = _integer(word) if base == 10 else int(word, base)
    if not digits:
        return Fraction(0)
    shift = _integer(exponent or b"0") - per_digit * len(after)
    if abs(shift) > _WORD_BYTES_MAX * 4 + _EXPONENT_MAX:
        return None
    number = Fraction(digits * scale ** max(shift, 0), scale ** max(-shift, 0))
    return -number if sign == b"-" else number


def _integer(word: bytes) -> int:
    # Python's `int` refuses more than 4,300 digits; the greatest number here has 4,933.
    return int(Decimal(word.decode()))


def rounded(exact: Fraction) -> Fraction:
    """Round to the nearest long double, with ties to even.

    Raises:
        OverflowError: The result is infinite.
    """
    if not exact:
        return exact
    # 2**(power - 1) <= |exact| < 2**power, or one more.
    power = exact.numerator.bit_length() - exact.denominator.bit_length() + 1
    if abs(exact) < _power_of_two(power - 1):
        power -= 1
    exponent = max(power - _MANTISSA_BITS, _EXPONENT_MIN)
    mantissa = round(exact / _power_of_two(exponent))
    if mantissa.bit_length() + exponent > _EXPONENT_MAX:
        raise OverflowError
    return mantissa * _power_of_two(exponent)


@lru_cache(maxsize=256)
def _power_of_two(exponent: int) -> Fraction:
    return Fraction(2) ** exponent


def written(number: Fraction) -> bytes:
    """Format a number in Redis's human-readable form."""
    scaled = round(number * 10**DIGITS_AFTER_POINT)
    sign = b"-" if number < 0 else b""
    digits = str(Decimal(abs(scaled))).encode()  # Not `%d`, for the same reason as `_integer`.
    digits = digits.rjust(DIGITS_AFTER_POINT + 1, b"0")
    whole, after = digits[:-DIGITS_AFTER_POINT], digits[-DIGITS_AFTER_POINT:].rstrip(b"0")
    text = whole + (b"." + after if after else b"")
    return b"0" if text == b"0" else sign + text
