"""Parses and formats numbers as Redis does.

Code that runs at the leader uses this module.

Integers are signed 64-bit, with exactly one valid spelling each. A double may have any form
that C's `strtod` accepts.
"""

import math
import re

INTEGER_MAX = (1 << 63) - 1
INTEGER_MIN = -(1 << 63)
UNSIGNED_MAX = (1 << 64) - 1
_DIGITS_MAX = 20  # A sign and the 19 digits of 2**63.
_CURSOR_DIGITS_MAX = 20  # Of 2**64 - 1.
_DECIMAL = re.compile(rb"[+-]?(\d++\.?\d*+|\.\d++)([eE][+-]?\d++)?")
_HEXADECIMAL = re.compile(
    rb"[+-]?0[xX]([\da-fA-F]++\.?[\da-fA-F]*+|\.[\da-fA-F]++)([pP][+-]?\d++)?"
)
_INFINITE = re.compile(rb"[+-]?inf(inity)?", re.IGNORECASE)
_WHOLE_MAX = 1 << 62  # Up to here a whole double is written as an integer, with every digit.


def integer_of(word: bytes) -> int | None:
    """Read a signed 64-bit integer; None for anything else, "+1" and "01" included."""
    digits = word[1:] if word[:1] == b"-" else word
    if not digits.isdigit() or len(word) > _DIGITS_MAX or (digits[:1] == b"0" and word != b"0"):
        return None
    number = int(word)
    return number if INTEGER_MIN <= number <= INTEGER_MAX else None


def cursor_of(word: bytes) -> int | None:
    """Read a SCAN cursor: an unsigned 64-bit integer, spelled as C's `strtoul` takes it."""
    digits = word[1:] if word[:1] in (b"-", b"+") else word
    if not word:
        return 0
    significant = digits.lstrip(b"0")
    if not digits.isdigit() or len(significant) > _CURSOR_DIGITS_MAX:
        return None
    number = int(significant or b"0")
    if number > UNSIGNED_MAX:
        return None
    return -number & UNSIGNED_MAX if word[:1] == b"-" else number


def unsigned_of(word: bytes) -> int | None:
    """Parse an unsigned 64-bit integer, allowing leading blanks and a plus; else None."""
    digits = word.lstrip().removeprefix(b"+")
    return cursor_of(digits) if digits.isdigit() else None


def double_of(word: bytes, *, clips: bool = False) -> float | None:
    """Parse a double; return None for anything else, including NaN.

    Args:
        clips: Whether to accept overflow as infinity and underflow as 0.
    """
    if word.isdigit() or _DECIMAL.fullmatch(word):
        number = float(word)
        is_zero_in_text = not number and not word.lower().partition(b"e")[0].strip(b"+-.0")
    elif _HEXADECIMAL.fullmatch(word):
        try:
            number = float.fromhex(word.decode())
        except OverflowError:
            number = math.inf
        is_zero_in_text = True
    elif _INFINITE.fullmatch(word):
        return float(word)
    else:
        return None
    if not clips and (math.isinf(number) or (number == 0 and not is_zero_in_text)):
        return None
    return number


def double_text(number: float) -> bytes:
    """Write a double with the fewest digits that identify it, in the notation of Redis 7.2."""
    if not math.isfinite(number):
        return repr(number).encode()
    if number.is_integer() and abs(number) <= _WHOLE_MAX:
        return b"%.0f" % number
    mantissa, _, scale = repr(abs(number)).partition("e")
    whole, _, fraction = mantissa.partition(".")
    digits = (whole + fraction).lstrip("0")
    last = int(scale or 0) - len(fraction)  # The powers of ten of the last and the first digit.
    first = last + len(digits) - 1
    if 0 <= last < 8:
        text = digits + "0" * last
    elif last < 0 and (last > -7 or abs(first) < 4):
        padded = digits.zfill(1 - last)
        text = f"{padded[:last]}.{padded[last:]}"
    else:
        text = f"{digits[0]}.{digits[1:]}".rstrip(".") + f"e{first:+}"
    return b"-" * (number < 0) + text.encode()
