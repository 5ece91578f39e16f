"""DynamoDB's numbers: decimals of up to 38 significant digits, between 1E-130 and 1E+126.

Code that runs at the leader uses this module.

A number is kept as its canonical text, without an exponent or needless zeros, so two numbers are
equal exactly when their texts are.
"""

import re
from decimal import MAX_EMAX, MIN_EMIN, Context, Decimal, InvalidOperation

from anel.doors.aws.errors import ValidationError, shown

_DIGITS_MAX = 38
_EXPONENT_MIN, _EXPONENT_MAX = -130, 125
_ROUNDED = Context(prec=_DIGITS_MAX, Emin=MIN_EMIN, Emax=MAX_EMAX)
_EXACT = Context(prec=_EXPONENT_MAX - _EXPONENT_MIN + 2 * _DIGITS_MAX)  # Fits every sum.
_CANONICAL_INTEGER = re.compile(r"0|-?[1-9][0-9]{0,37}")
_NUMBER = re.compile(r"[+-]?([0-9]++\.?[0-9]*+|\.[0-9]++)([eE][+-]?[0-9]++)?")


def canonical(text: str) -> str:
    """Return the canonical text of a number that a client sent.

    Raises:
        ValidationError: It is not a number, or DynamoDB cannot store it.
    """
    if _CANONICAL_INTEGER.fullmatch(text):
        return text
    if not _NUMBER.fullmatch(text):
        raise _not_a_number(text)
    try:
        return _text_of(Decimal(text))
    except InvalidOperation:  # The exponent has more digits than any decimal's.
        raise _not_a_number(text) from None


def add(left: str, right: str) -> str:
    """Add exactly; a sum that cannot be stored is refused, never rounded."""
    return _text_of(_EXACT.add(Decimal(left), Decimal(right)))


def subtract(left: str, right: str) -> str:
    return _text_of(_EXACT.subtract(Decimal(left), Decimal(right)))


def size_of(text: str) -> int:
    """Return a number's size: a byte for each base-100 digit, the exponent and a minus sign."""
    if text == "0":
        return 1
    whole, _, fraction = text.removeprefix("-").partition(".")
    digits = whole + fraction
    highest = len(digits.lstrip("0")) - len(fraction) - 1  # Powers of ten.
    lowest = len(whole) - len(digits.rstrip("0"))
    return highest // 2 - lowest // 2 + 2 + text.startswith("-")


def _text_of(number: Decimal) -> str:
    if not number:
        return "0"
    if number.adjusted() > _EXPONENT_MAX:
        raise ValidationError(
            "Number overflow. Attempting to store a number with magnitude larger than "
            "supported range"
        )
    if number.adjusted() < _EXPONENT_MIN:
        raise ValidationError(
            "Number underflow. Attempting to store a number with magnitude smaller than "
            "supported range"
        )
    shortest = number.normalize(_ROUNDED)
    if shortest != number:
        raise ValidationError("Attempting to store more than 38 significant digits in a Number")
    return format(shortest, "f")


def _not_a_number(text: str) -> ValidationError:
    detail = f": {shown(text)}" if text else ""
    return ValidationError(f"The parameter cannot be converted to a numeric value{detail}")
