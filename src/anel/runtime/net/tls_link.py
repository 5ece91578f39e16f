"""Serves TLS and plain connections on the same port.

TLS begins with byte 0x16, unlike any CQL, Redis, HTTP or internode request. So the first byte
decides: a plain connection continues with no layer in between.

    socket -> Entrance -> TlsLink -> Connection or Accepted
                     `-------------> the same, plain

The loop's own TLS cannot start from bytes that were already read. `TlsLink` keeps the flow
control of the socket below it: each read from the socket becomes one call of `data_received`,
and each `write` becomes one write to the socket.
"""

import asyncio
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Protocol, cast

TLS_FIRST_BYTE = 0x16  # A handshake record: RFC 8446, section 5.1.
HANDSHAKE_S_MAX = 10.0  # Ample for two round trips; stops clients from holding connections.
_RECORD_BYTES_MAX = 16 * 1024  # RFC 8446, section 5.1.


class Guarded(Protocol):
    """An `asyncio.Protocol` on a port that accepts TLS."""

    def use(self, transport: asyncio.Transport) -> None:
        """Replace the socket's transport by the TLS layer above it, for all later writes."""

    def refuse_plain(self) -> None:
        """Close a plain connection with an error that says that TLS is required."""


class Guard(Protocol):
    """The TLS policy of a port.

    Attributes:
        context: The server context, with the node's certificate and the trusted authority.
        takes_plain: Whether connections without TLS are accepted too.
    """

    @property
    def context(self) -> ssl.SSLContext: ...

    @property
    def takes_plain(self) -> bool: ...

    def refusal_of(self, certificate: dict[str, Any] | None) -> str:
        """Return why a valid certificate is refused, or "" if it is accepted."""

    def warn_of_refusal(self, address: str, reason: str) -> None:
        """Log why a connection was refused."""


class Entrance(asyncio.Protocol):
    """Waits for a connection's first byte, then switches to the TLS or the plain protocol.

    Args:
        switch: Does that switch, if a layer stands between the socket and this protocol.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        guard: Guard,
        inner: asyncio.Protocol,
        switch: Callable[[asyncio.Protocol], None] | None = None,
    ) -> None:
        self._switch = switch
        self._loop = loop
        self._guard = guard
        self.inner = inner
        self._transport: asyncio.Transport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Notify the inner protocol now, so that the connection is counted."""
        self._transport = cast("asyncio.Transport", transport)
        self.inner.connection_made(transport)

    def data_received(self, data: bytes) -> None:
        transport, inner = self._transport, self.inner
        assert transport is not None
        switch = self._switch or transport.set_protocol
        if data[0] == TLS_FIRST_BYTE:
            link = TlsLink(self._loop, self._guard, inner, transport)
            switch(link)
            link.data_received(data)
            return
        switch(inner)
        if self._guard.takes_plain:
            inner.data_received(data)
        else:
            cast("Guarded", inner).refuse_plain()

    def eof_received(self) -> bool | None:
        return self.inner.eof_received()

    def connection_lost(self, exc: Exception | None) -> None:
        self.inner.connection_lost(exc)


class TlsLink(asyncio.Transport, asyncio.Protocol):
    """The server's side of a TLS connection.

    It sits between the socket's transport, `below`, and the application's protocol, `inner`. It
    acts as a protocol to the former and as a transport to the latter.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        guard: Guard,
        inner: asyncio.Protocol,
        below: asyncio.Transport,
    ) -> None:
        super().__init__()
        self._guard = guard
        self.inner = inner
        self._below = below
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = guard.context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._is_open = False
        self._has_ended = False  # Whether this side has closed; later input is dropped.
        self._deadline = loop.call_later(HANDSHAKE_S_MAX, below.abort)
        cast("Guarded", inner).use(self)

    # Called by the event loop.

    def data_received(self, data: bytes) -> None:
        """Decrypt the input, and pass it on in one call."""
        if self._has_ended:
            return
        self._incoming.write(data)
        is_last = False
        parts: list[bytes] = []
        try:
            if not (self._is_open or self._shake_hands()):
                return
            tls, incoming = self._tls, self._incoming
            while incoming.pending or tls.pending():
                part = tls.read(_RECORD_BYTES_MAX)
                if not part:
                    is_last = True
                    break
                parts.append(part)
        except ssl.SSLWantReadError:  # The last record is incomplete.
            pass
        except ssl.SSLError as error:
            self._refuse(reason_of(error))
            return
        self._send()
        if parts:
            self.inner.data_received(parts[0] if len(parts) == 1 else b"".join(parts))
        if is_last and not self.inner.eof_received():
            self.close()

    def eof_received(self) -> bool | None:
        return self.inner.eof_received()

    def pause_writing(self) -> None:
        self.inner.pause_writing()

    def resume_writing(self) -> None:
        self.inner.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        self._deadline.cancel()
        self.inner.connection_lost(exc)

    # Called by the inner protocol.

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Encrypt and send. Data written before the handshake is complete is dropped."""
        if not self._is_open or self._has_ended:
            return
        try:
            sent = self._tls.write(data)
            if sent < len(data):
                rest = memoryview(data)
                while sent < len(data):
                    sent += self._tls.write(rest[sent:])
        except ssl.SSLError as error:  # Do not raise: the caller serves other clients too.
            self._refuse(reason_of(error))
            return
        self._send()

    def write_eof(self) -> None:
        self._end()
        self._below.write_eof()

    def close(self) -> None:
        self._end()
        self._below.close()

    def abort(self) -> None:
        self._below.abort()

    def is_closing(self) -> bool:
        return self._below.is_closing()

    def pause_reading(self) -> None:
        self._below.pause_reading()

    def resume_reading(self) -> None:
        self._below.resume_reading()

    def get_write_buffer_size(self) -> int:
        return self._below.get_write_buffer_size()

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self._tls if name == "ssl_object" else self._below.get_extra_info(name, default)

    # Internals.

    def _shake_hands(self) -> bool:
        """Continue the handshake; return whether it has succeeded."""
        try:
            self._tls.do_handshake()
        except ssl.SSLWantReadError:
            self._send()
            return False
        self._deadline.cancel()
        refusal = self._guard.refusal_of(self._tls.getpeercert())
        if refusal:
            self._refuse(refusal)
            return False
        self._is_open = True
        return True

    def _refuse(self, reason: str) -> None:
        """Log why the connection is refused, send any pending TLS alert, and close."""
        name = self._below.get_extra_info("peername")
        self._guard.warn_of_refusal(name[0] if name else "?", reason)
        self._has_ended = True
        self._send()
        self._below.close()

    def _end(self) -> None:
        if self._is_open and not self._has_ended:
            with suppress(ssl.SSLError):  # The client need not have closed its side.
                self._tls.unwrap()
            self._send()
        self._has_ended = True

    def _send(self) -> None:
        if self._outgoing.pending:
            self._below.write(self._outgoing.read())


def beneath_tls(protocol: object) -> object:
    """Return the connection behind a protocol, unwrapping the TLS layer if there is one."""
    return protocol.inner if isinstance(protocol, Entrance | TlsLink) else protocol


def reason_of(error: Exception) -> str:
    """Return a short description of a TLS error."""
    told = getattr(error, "verify_message", None) or getattr(error, "reason", None)
    return str(told).lower().replace("_", " ") if told else str(error) or type(error).__name__
