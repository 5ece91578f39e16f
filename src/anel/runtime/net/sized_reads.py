"""Reads no more from a socket than its session wants, so that the rest waits in the kernel.

    socket -> SizedReads -> Connection, or the layers of TLS before it

For a plain `asyncio.Protocol`, the event loop reads up to 256 KiB before it asks anybody.
"""

import asyncio
from collections.abc import Callable


class SizedReads(asyncio.BufferedProtocol):
    """Passes a socket's events on to another protocol.

    Args:
        buffer: Takes each read, and may be shared with other connections.
        wanted_bytes: Returns the size of the next read, at least 1.
    """

    __slots__ = ("_buffer", "_inner", "_wanted_bytes")

    def __init__(
        self, inner: asyncio.Protocol, buffer: memoryview, wanted_bytes: Callable[[], int]
    ) -> None:
        self._inner = inner
        self._buffer = buffer
        self._wanted_bytes = wanted_bytes

    def set_protocol(self, inner: asyncio.Protocol) -> None:
        """Pass further events to another protocol."""
        self._inner = inner

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._inner.connection_made(transport)

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._buffer[: self._wanted_bytes()]

    def buffer_updated(self, nbytes: int) -> None:
        self._inner.data_received(bytes(self._buffer[:nbytes]))

    def eof_received(self) -> bool | None:
        return self._inner.eof_received()

    def pause_writing(self) -> None:
        self._inner.pause_writing()

    def resume_writing(self) -> None:
        self._inner.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        self._inner.connection_lost(exc)
