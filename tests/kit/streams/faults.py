"""What can go wrong with byte streams, and how it is drawn.

Each connection's fate is drawn from hash(seed, source, destination, number of the connection on
that link), and each of its chunks' from that and the chunk's number: so taking one connection
or one chunk out of a run does not shift the fates of all others.
"""

from dataclasses import dataclass
from struct import Struct
from typing import NamedTuple

import mmh3

_NUMBERS = Struct(">QQ")
_FOUR = Struct(">IIII")
_ONE = 2.0**32


@dataclass(frozen=True, slots=True)
class StreamWeather:
    """How connections behave just now. Chances are out of 1.

    Attributes:
        delay_us_min: The quickest way from one end to the other.
        delay_us_max: The slowest, when nothing is lost.
        split: The chance that a chunk ends at any byte, and the rest goes as others.
        late: The chance that a chunk was lost and sent again; all behind it waits.
        late_ms_max: How long that takes at most.
        reset: The chance, per chunk, that the connection breaks there.
        refuse: The chance that a machine refuses to connect.
        lost: The chance that the first packet of a connection is lost; it comes a second later.
        window_bytes: What may be under way, or unread at the other end, before senders wait.
    """

    delay_us_min: int = 100
    delay_us_max: int = 400
    split: float = 0.0
    late: float = 0.0
    late_ms_max: int = 200
    reset: float = 0.0
    refuse: float = 0.0
    lost: float = 0.0
    window_bytes: int = 64 * 1024


NO_STREAM_FAULTS = StreamWeather()


class ChunkFate(NamedTuple):
    """Four draws of one chunk, each from 0 up to 1: what they mean is `Endpoint`'s."""

    delay: float
    end: float
    late: float
    reset: float


class Fates:
    """The fates of one direction of one connection.

    Args:
        seed: The run's.
        source: Who sends.
        destination: Who is sent to.
        number: Which connection on that link this is.
    """

    def __init__(self, seed: int, source: str, destination: str, number: int) -> None:
        self.number = number
        link = f"{source}>{destination}".encode()
        self._seed = seed & 0xFFFFFFFF
        self._own = mmh3.hash64(link, self._seed, signed=False)[0]
        self._next = number << 32

    def next(self) -> ChunkFate:
        """Draw the next chunk's."""
        self._next += 1
        key = _NUMBERS.pack(self._own, self._next)
        one, two, three, four = _FOUR.unpack(mmh3.hash_bytes(key, self._seed))
        return ChunkFate(one / _ONE, two / _ONE, three / _ONE, four / _ONE)
