"""The CRC-64 that ends a DUMP payload: Jones's polynomial, reflected, starting from zero.

A CRC is the remainder of the message, read as a polynomial over GF(2). Here the whole message is
one integer, and each step halves it: `high * x^k + low` has the same remainder as
`high * (x^k mod P) + low`. That takes a few dozen operations on integers for each halving,
where a table takes several for each byte.
"""

from functools import cache

_WIDTH = 64
_POLYNOMIAL = 1 << _WIDTH | 0xAD93D23594C935A9
_REVERSED = bytes(int(f"{byte:08b}"[::-1], 2) for byte in range(256))


def crc64(data: bytes) -> bytes:
    """Return the checksum as a payload stores it."""
    message = int.from_bytes(data.translate(_REVERSED), "big") << _WIDTH
    return _remainder(message).to_bytes(8, "big").translate(_REVERSED)


def _remainder(message: int) -> int:
    while (size := message.bit_length()) > 2 * _WIDTH:
        half = 1 << (size - 1).bit_length() - 1
        high = message >> half
        message ^= high << half
        for exponent in _terms(half):
            message ^= high << exponent
    while (size := message.bit_length()) > _WIDTH:
        message ^= _POLYNOMIAL << size - _WIDTH - 1
    return message


@cache
def _terms(power: int) -> tuple[int, ...]:
    """Return the exponents of the terms of `x^power mod P`, for a power of two."""
    if power < _WIDTH:
        return (power,)
    # Squaring over GF(2) doubles every exponent.
    square = _remainder(sum(1 << 2 * exponent for exponent in _terms(power // 2)))
    return tuple(exponent for exponent in range(_WIDTH) if square >> exponent & 1)
