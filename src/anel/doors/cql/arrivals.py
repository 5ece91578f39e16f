"""Remembers when the input that a connection has not yet started arrived."""

from collections import deque
from dataclasses import dataclass

_CHUNKS_MAX = 64  # Further input is dated like the last chunk, and so seems to be older.


@dataclass(slots=True)
class _Chunk:
    arrived_ns: int
    size_bytes: int


class Arrivals:
    """The times of arrival of a connection's buffered input, which leaves in the order it came.

    Attributes:
        oldest_ns: When the first buffered byte arrived; None if there is none.
    """

    __slots__ = ("_chunks", "oldest_ns")

    def __init__(self) -> None:
        self._chunks: deque[_Chunk] = deque()
        self.oldest_ns: int | None = None

    def change(self, growth_bytes: int, now_ns: int) -> None:
        """Note that the buffer has grown, or that it has shrunk if `growth_bytes` is negative."""
        chunks = self._chunks
        if growth_bytes < 0:
            self._remove(-growth_bytes)
        elif len(chunks) < _CHUNKS_MAX:
            chunks.append(_Chunk(now_ns, growth_bytes))
        else:
            chunks[-1].size_bytes += growth_bytes
        self.oldest_ns = chunks[0].arrived_ns if chunks else None

    def _remove(self, size_bytes: int) -> None:
        chunks = self._chunks
        while chunks and chunks[0].size_bytes <= size_bytes:
            size_bytes -= chunks.popleft().size_bytes
        if chunks:
            chunks[0].size_bytes -= size_bytes
