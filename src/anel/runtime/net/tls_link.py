"""TLS on an accepted connection, beside plain clients on the same port.

TLS begins with byte 0x16, which no request of CQL, Redis, HTTP or between nodes does. So the first
byte decides: a plain connection goes on without anything in between.

    socket -> Entrance -> TlsLink -> Connection or Accepted
                     `-------------> the same, plain

The loop's own TLS cannot be begun with bytes that were read already. This one has the same flow
control as the socket below: one call with all that was read, one write for each write.
"""

import asyncio
import ssl
from contextlib import suppress
from typing import Any, Protocol, cast

TLS_FIRST_BYTE = 0x16  # A record of the handshake: RFC 8446, section 5.1.
HANDSHAKE_S_MAX = 10.0  # Two round trips; slower is a stranger who holds the connection.
_RECORD_BYTES_MAX = 16 * 1024  # RFC 8446, section 5.1.


class Guarded(Protocol):
    """A connection whose port takes TLS; it is an `asyncio.Protocol` too."""

    def use(self, transport: asyncio.Transport) -> None:
        """Write to this transport from now on."""

    def refuse_plain(self) -> None:
        """Close, since the port takes TLS only, and say so."""


class Guard(Protocol):
    """What a port asks of those who connect.

    Attributes:
        context: The node's certificate, and whose it trusts.
        takes_plain: Connections without TLS are let in, too.
    """

    @property
    def context(self) -> ssl.SSLContext: ...

    @property
    def takes_plain(self) -> bool: ...

    def refusal_of(self, certificate: dict[str, Any] | None) -> str:
        """Say why somebody with this (valid) certificate may not enter; empty: it may."""

    def complain(self, address: str, reason: str) -> None:
        """Log why a connection was refused."""


class Entrance(asyncio.Protocol):
    """Waits for the first byte of a connection, then steps aside."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, guard: Guard, inner: asyncio.Protocol
    ) -> None:
        self._loop = loop
        self._guard = guard
        self.inner = inner
        self._transport: asyncio.Transport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Let the connection be counted."""
        self._transport = cast("asyncio.Transport", transport)
        self.inner.connection_made(transport)

    def data_received(self, data: bytes) -> None:
        """Decide whether this is TLS."""
        transport, inner = self._transport, self.inner
        assert transport is not None
        if data[0] == TLS_FIRST_BYTE:
            link = TlsLink(self._loop, self._guard, inner, transport)
            transport.set_protocol(link)
            link.data_received(data)
            return
        transport.set_protocol(inner)
        if self._guard.takes_plain:
            inner.data_received(data)
        else:
            cast("Guarded", inner).refuse_plain()

    def eof_received(self) -> bool | None:
        """The client left before it said a word."""
        return self.inner.eof_received()

    def connection_lost(self, exc: Exception | None) -> None:
        """The same."""
        self.inner.connection_lost(exc)


class TlsLink(asyncio.Transport, asyncio.Protocol):
    """The server's side of a TLS connection: a transport to `inner`, a protocol to `below`."""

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
        self._has_ended = False  # This side has said all: what still comes is dropped.
        self._deadline = loop.call_later(HANDSHAKE_S_MAX, below.abort)
        cast("Guarded", inner).use(self)

    # For the loop.

    def data_received(self, data: bytes) -> None:
        """Open what came, and hand it on in one piece."""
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
        except ssl.SSLWantReadError:  # The rest of a record is to come.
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
        """The client's side is closed."""
        return self.inner.eof_received()

    def pause_writing(self) -> None:
        """The client does not read."""
        self.inner.pause_writing()

    def resume_writing(self) -> None:
        """The client reads again."""
        self.inner.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        """The connection is gone."""
        self._deadline.cancel()
        self.inner.connection_lost(exc)

    # For the connection.

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Seal and send; before the handshake is done there is nobody to tell anything."""
        if not self._is_open or self._has_ended:
            return
        try:
            sent = self._tls.write(data)
            if sent < len(data):
                rest = memoryview(data)
                while sent < len(data):
                    sent += self._tls.write(rest[sent:])
        except ssl.SSLError as error:  # Of this connection: the caller serves others, too.
            self._refuse(reason_of(error))
            return
        self._send()

    def write_eof(self) -> None:
        """Say that nothing follows."""
        self._end()
        self._below.write_eof()

    def close(self) -> None:
        """Close once everything written has left."""
        self._end()
        self._below.close()

    def abort(self) -> None:
        """Drop the connection at once."""
        self._below.abort()

    def is_closing(self) -> bool:
        """Return whether the connection is closing or closed."""
        return self._below.is_closing()

    def pause_reading(self) -> None:
        """Take nothing from the client until `resume_reading`."""
        self._below.pause_reading()

    def resume_reading(self) -> None:
        """Go on after `pause_reading`."""
        self._below.resume_reading()

    def get_write_buffer_size(self) -> int:
        """Return how many bytes wait for the client to take them."""
        return self._below.get_write_buffer_size()

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return facts of the connection; `ssl_object` is its TLS."""
        return self._tls if name == "ssl_object" else self._below.get_extra_info(name, default)

    # Within.

    def _shake_hands(self) -> bool:
        """Go on with the handshake; False while the client has to answer."""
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
        """Send TLS's own alert, if there is one, and close."""
        name = self._below.get_extra_info("peername")
        self._guard.complain(name[0] if name else "?", reason)
        self._has_ended = True
        self._send()
        self._below.close()

    def _end(self) -> None:
        if self._is_open and not self._has_ended:
            with suppress(ssl.SSLError):  # That the client has not ended its side is no error.
                self._tls.unwrap()
            self._send()
        self._has_ended = True

    def _send(self) -> None:
        if self._outgoing.pending:
            self._below.write(self._outgoing.read())


def beneath_tls(protocol: object) -> object:
    """Return the connection that a protocol of the loop serves."""
    return protocol.inner if isinstance(protocol, Entrance | TlsLink) else protocol


def reason_of(error: Exception) -> str:
    """Say in a few words what went wrong with TLS."""
    told = getattr(error, "verify_message", None) or getattr(error, "reason", None)
    return str(told).lower().replace("_", " ") if told else str(error) or type(error).__name__
