"""The CRC-64 that ends a DUMP payload: Jones's polynomial, reflected, starting from zero.

A CRC is the remainder of the message, read as a polynomial over GF(2). Here the whole message is
one integer, and each step halves it: `high * x^k + low` has the same remainder as
`high * (x^k mod P) + low`. That takes a few dozen operations on integers for each halving,
where a table takes several for each byte.

A long message is first divided block by block, so that its integers stay small and the work can
pause. For a power of two `n`, `P(x^n)` is `P^n`, so dividing by it keeps the remainder, and treats
whole blocks of `n` bits as the usual division treats bits.
"""

from collections import deque
from collections.abc import Callable, Iterable
from functools import cache

_WIDTH = 64
_POLYNOMIAL = 1 << _WIDTH | 0xAD93D23594C935A9
_REVERSED = bytes(int(f"{byte:08b}"[::-1], 2) for byte in range(256))
_BLOCK_BYTES = 4_096  # A power of two, of which `_WIDTH` fit into a processor's cache.
_BYTES_PER_STEP = 256  # Checksumming so many takes about as long as handling one element.
_TAPS = tuple(_WIDTH - 1 - each for each in range(_WIDTH) if _POLYNOMIAL >> each & 1)


def crc64(data: bytes, step: Callable[[int], None] = lambda _: None) -> bytes:
    """Return the checksum as a payload stores it; `step` counts the work, as `Rows.step` does."""
    if len(data) > 2 * _WIDTH * _BLOCK_BYTES:
        blocks = _divided(data, step)
        message = int.from_bytes(b"".join(each.to_bytes(_BLOCK_BYTES) for each in blocks))
    else:
        step(len(data) // _BYTES_PER_STEP)
        message = int.from_bytes(data.translate(_REVERSED))
    return _remainder(message << _WIDTH).to_bytes(8).translate(_REVERSED)


def _divided(data: bytes, step: Callable[[int], None]) -> Iterable[int]:
    """Return the blocks of a short message with the same remainder, the highest first."""
    blocks = deque([0] * _WIDTH)
    for end in range(len(data) % _BLOCK_BYTES, len(data) + 1, _BLOCK_BYTES):
        step(_BLOCK_BYTES // _BYTES_PER_STEP)
        block = data[max(end - _BLOCK_BYTES, 0) : end]
        blocks.append(int.from_bytes(block.translate(_REVERSED)))
        if highest := blocks.popleft():
            for tap in _TAPS:
                blocks[tap] ^= highest
    return blocks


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
