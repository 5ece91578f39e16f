"""One HTTP connection without its socket: bytes in, responses out, in order of requests.

httptools (llhttp) parses requests according to the standard, and this module enforces the size
limits. A request that violates a limit or the protocol gets an error response, and its connection
is closed. Under load, a request waits for its door's admission, if the door has one, and
is dropped if its client leaves meanwhile.
"""

from collections import deque
from collections.abc import Callable, Mapping
from email.utils import formatdate
from functools import lru_cache, partial

import httptools

from anel.coordinator.fault import log
from anel.doors.kit.admission import (
    ABANDONED,
    NO_PERMIT,
    Admission,
    AdmissionDecision,
    AdmissionPermit,
)
from anel.doors.kit.body import Incoming, Source
from anel.doors.kit.door import Connection
from anel.doors.kit.http import Request, Respond, Response, encode, query_of, split_target
from anel.doors.kit.session import PacedSession
from anel.env import Callback
from anel.errors import AnelError
from anel.limits import HTTP_BODY_BYTES_MAX, HTTP_HEAD_BYTES_MAX, HTTP_PIPELINE_MAX
from anel.security.roles import Anyone, Principal

_VERSIONS = ("1.0", "1.1")
_GO_ON = b"HTTP/1.1 100 Continue\r\n\r\n"  # RFC 9110, section 10.1.1.
_PIECE_BYTES = 8 * 1024  # Fed to the parser at a time, so the head's size is checked often.


class HttpRefusal(Exception):  # noqa: N818 - It is an answer.
    """Rejects a request that violates a limit or the protocol, and closes its connection."""

    def __init__(self, status: int, reason: str) -> None:
        super().__init__(reason)
        self.status = status
        self.reason = reason


class HttpDoor:
    """The base class of doors that speak HTTP; all connections of a door share one.

    Args:
        wall_us: Returns the wall clock, in microseconds since the Unix epoch.
    """

    def __init__(self, wall_us: Callable[[], int]) -> None:
        self._wall_us = wall_us

    def answer(self, request: Request, respond: Respond) -> None:
        """Answer one request, now or later; the connection's next one waits for it."""
        raise NotImplementedError

    def refusal(self, status: int, reason: str) -> Response:
        """Return the error response, in the door's format, to send before closing a connection."""
        raise NotImplementedError

    def refusal_of(
        self, path: str, headers: Mapping[str, str], status: int, reason: str
    ) -> Response:
        """Do as `refusal`, for a door whose format depends on the request, as far as it was read."""
        return self.refusal(status, reason)

    def begin_body(self, path: str) -> int:
        """Admit a request's body and return its size limit; `end_body` is called later.

        Raises:
            HttpRefusal: The door cannot accept this body now.
        """
        return HTTP_BODY_BYTES_MAX

    def end_body(self, path: str) -> None:
        """Called once the body has arrived, or its connection has closed."""

    def streams(self, method: str, path: str, headers: Mapping[str, str]) -> bool:
        """Return whether a request is handled while its body arrives, without a size limit."""
        return False

    def admission_of(self, request: Request) -> tuple[Admission, int] | None:
        """Return what admits a request, and the request's cost; None lets it start at once."""
        return None

    def overloaded(self, request: Request) -> Response:
        """Return the response to a request that admission refuses; clients must retry it."""
        raise NotImplementedError

    def encode(self, response: Response, *, keep_alive: bool, with_body: bool) -> bytes:
        """Encode a response, with the Date header that RFC 9110, section 6.6.1 requires."""
        date = _http_date(self._wall_us() // 1_000_000)
        dated = response._replace(headers=(("Date", date), *response.headers))
        return encode(dated, keep_alive=keep_alive, with_body=with_body)


@lru_cache(maxsize=1)  # Formatting would take 4 % of the CPU of DynamoDB's GetItem.
def _http_date(seconds: int) -> str:
    return formatdate(seconds, usegmt=True)


class HttpSession(PacedSession):
    """One connection of a door that speaks HTTP."""

    def __init__(self, door: HttpDoor, connection: Connection) -> None:
        super().__init__(
            connection.write,
            connection.close,
            client=connection.client,
            has_client_left=connection.has_client_left,
        )
        self.connection = connection
        self._door = door
        self._parser = httptools.HttpRequestParser(self)
        self._waiting: deque[Request] = deque()
        self._is_answering = False
        self._principal: Principal | None = None
        self._admission: Admission | None = None  # Of the running request, while it is load.
        self._permit: AdmissionPermit = NO_PERMIT
        self._body_path: str | None = None  # The path of the request whose body is arriving.
        self._incoming: Incoming | None = None  # The arriving body, if it is streamed.
        self._source: Source | None = None  # The rest of the response body that is being sent.
        self._is_fetching = False  # The next piece of `_source` is being read.
        self._keeps_alive = True  # Whether to keep the connection after that response.
        # Called if the client leaves before the response.
        self._on_gone: Callback | None = None
        self._is_gone = False
        self._last = b""  # The final error response, sent after all earlier responses.
        self._begin()

    # Called by the listener.

    @property
    def paused(self) -> bool:
        """Whether to stop reading, because a request is running or the client is not reading."""
        # Only by reading does the listener learn that the client of a long poll has left.
        is_watching = self._on_gone is not None and not self._waiting and not self._last
        is_blocked = (
            self._is_held or self._is_posted or (self._is_answering and not is_watching)
        )
        return is_blocked and not self.is_receiving

    @property
    def is_idle(self) -> bool:
        """Whether no request is running or queued."""
        return not self._is_answering and not self._waiting

    @property
    def logged_in_as(self) -> Principal | None:
        """The sender of the running request. A proxy may send another role's request next."""
        return self._principal

    @property
    def is_receiving(self) -> bool:
        """Whether a handler is waiting for more of a streamed request body."""
        return self._incoming is not None and self._incoming.is_wanted

    @property
    def unfinished_bytes(self) -> int:
        """The bytes buffered for an incomplete body."""
        return len(self._body) if self._incoming is None else self._incoming.kept_bytes

    def give_up(self, reason: AnelError) -> None:
        """Answer an incomplete request with 503, and close."""
        self._body.clear()
        self._refuse(503, str(reason))

    def receive(self, data: bytes) -> None:
        if self._takes_no_more():
            return
        try:
            at = 0
            while at < len(data) and not self._takes_no_more():
                incoming = self._incoming
                rest = 0 if incoming is None or incoming.size is None else incoming.rest_bytes
                end = at + max(rest, _PIECE_BYTES)
                self._feed(data[at:end])
                at = end
        except httptools.HttpParserError as error:
            refusal = error.__context__
            if isinstance(refusal, HttpRefusal):  # Raised by one of the parser's callbacks.
                self._refuse(refusal.status, refusal.reason)
            else:
                self._refuse(400, f"invalid HTTP request: {error}")
        if (
            self._admission is not None
            and self._incoming is not None
            and self._incoming.is_full
        ):
            # An upload stays load for as long as its client is faster than the ring.
            self._admission.leave(self._permit, self.sender)
            self._permit = self._admission.enter(self._permit[1])

    def input_ended(self) -> None:
        """End a long poll, since a half-closed connection looks the same as a closed one."""
        self._is_gone = True
        on_gone, self._on_gone = self._on_gone, None
        if on_gone is not None:
            on_gone()

    def closed(self) -> None:
        """Release all state after the connection has closed."""
        super().closed()
        self.input_ended()
        self._waiting.clear()
        if self._source is not None:
            self._source.close()
        self._source = None
        self._end_body()
        if self._incoming is not None:
            self._incoming.cut()

    # Called by the parser.

    def on_message_begin(self) -> None:
        self._begin()

    def on_url(self, url: bytes) -> None:
        self._url += url

    def on_header(self, name: bytes, value: bytes) -> None:
        """Store a header; trailers after a chunked body are ignored."""
        if self._has_head:
            return
        key = name.decode("latin-1").lower()
        text = value.decode("latin-1")
        known = self._headers.get(key)
        if key == "host" and known is not None:
            raise HttpRefusal(400, "more than one Host header")
        separator = "; " if key == "cookie" else ","  # RFC 9113, section 8.2.3.
        self._headers[key] = text if known is None else known + separator + text

    def on_headers_complete(self) -> None:
        """Validate the request's head before its body arrives."""
        parser, headers = self._parser, self._headers
        if parser.get_method() == b"CONNECT":
            raise HttpRefusal(501, "proxy requests are not supported")
        if parser.should_upgrade():
            return  # `_feed` parses this head again, without the upgrade.
        self._has_head = True
        self._head_bytes = 0
        version = parser.get_http_version()
        if version not in _VERSIONS:
            raise HttpRefusal(505, f"HTTP/{version} is not supported; use HTTP/1.1")
        if version == "1.1" and "host" not in headers:
            raise HttpRefusal(400, "no Host header")
        host, self._path, self._query = split_target(self._url.decode("latin-1"))
        if host:
            headers["host"] = host
        waits = version == "1.1" and headers.get("expect", "").lower() == "100-continue"
        if self._door.streams(parser.get_method().decode("latin-1"), self._path, headers):
            self._check_coding(version)
            length = headers.get("content-length")
            invite = partial(self._write, _GO_ON if waits else b"")
            look = partial(self._write, b"")  # Makes the listener check `paused` again.
            self._incoming = Incoming(None if length is None else int(length), invite, look)
            self._enqueue()
            return
        self._check_body(version)
        if waits and self.is_idle:
            # Behind another request, the client sends after its own timeout.
            self._write(_GO_ON)

    def _check_coding(self, version: str) -> None:
        coding = self._headers.get("transfer-encoding", "chunked")
        if coding.lower() != "chunked":
            raise HttpRefusal(
                501, f"unsupported Transfer-Encoding {coding[:40]!r}; use chunked"
            )
        if version == "1.0" and "transfer-encoding" in self._headers:
            raise HttpRefusal(400, "Transfer-Encoding is not allowed in HTTP/1.0")

    def _check_body(self, version: str) -> None:
        self._check_coding(version)
        self._body_bytes_max = self._door.begin_body(self._path)
        self._body_path = self._path
        length = self._headers.get("content-length", "0")
        if length.isdecimal() and int(length) > self._body_bytes_max:
            raise HttpRefusal(
                413, f"the body has {length} bytes; at most {self._body_bytes_max} are allowed"
            )

    def on_body(self, body: bytes) -> None:
        """Buffer or stream a piece of the body; only a chunked body can exceed the limit here."""
        self._head_bytes = 0
        if self._incoming is not None:
            self._incoming.take(body)
            return
        self._body += body
        if len(self._body) > self._body_bytes_max:
            raise HttpRefusal(413, f"the body exceeds {self._body_bytes_max} bytes")

    def on_message_complete(self) -> None:
        if not self._has_head:
            return
        if self._incoming is None:
            self._end_body()
            self._enqueue()
        elif not self._drop_if_abandoned(self._admission):
            # Only now can a close show that waited behind the body.
            incoming, self._incoming = self._incoming, None
            incoming.end()
        self._begin()
        self._advance()

    # Internals.

    def _enqueue(self) -> None:
        """Queue a request behind those before it."""
        try:
            fields = query_of(self._query)
        except ValueError:
            raise HttpRefusal(400, "more than 32 fields in the query") from None
        if len(self._waiting) >= HTTP_PIPELINE_MAX:
            raise HttpRefusal(
                429, f"more than {HTTP_PIPELINE_MAX} requests wait on this connection"
            )
        method = self._parser.get_method().decode("latin-1")
        keep_alive = self._parser.should_keep_alive()
        request = Request(
            method, self._path, fields, self._headers, bytes(self._body), keep_alive
        )
        self._waiting.append(
            request._replace(
                incoming=self._incoming,
                raw_query=self._query,
                connection=self.connection,
                when_gone=self._when_gone,
                on_login=self._on_login,
            )
        )
        self._advance()

    def _on_login(self, principal: Principal) -> None:
        self._principal = principal

    def _when_gone(self, callback: Callback) -> None:
        self._leave()  # Only a long poll asks, and that is no load.
        if self._is_gone:
            callback()
        else:
            self._on_gone = callback
            self._write(b"")  # The listener resumes reading only after a write.

    def _leave(self) -> None:
        if self._admission is not None:
            self._admission.leave(self._permit, self.sender)
            self._admission = None

    def _takes_no_more(self) -> bool:
        return self.is_over or bool(self._last)

    def _end_body(self) -> None:
        if self._body_path is not None:
            self._door.end_body(self._body_path)
            self._body_path = None

    def _begin(self) -> None:
        self._url = b""
        self._path = self._query = ""
        self._headers: dict[str, str] = {}
        self._body = bytearray()
        self._body_bytes_max = 0
        self._has_head = False
        self._head_bytes = 0  # Also counts chunk framing since the last byte of the body.

    def _feed(self, piece: bytes) -> None:
        is_body = self._incoming is not None and self._incoming.size is not None
        while piece:
            try:
                self._parser.feed_data(piece)
                break
            except httptools.HttpParserUpgrade as offer:
                # If the server ignores an upgrade, the client continues in HTTP/1.1 (RFC 9110,
                # 7.8). The parser has skipped the body, though, so feed it the head again
                # without the Upgrade header.
                piece = piece[offer.args[0] :]
                self._parser.feed_data(self._head_without_upgrade())
        if not is_body:
            self._head_bytes += len(piece)
        if self._head_bytes > HTTP_HEAD_BYTES_MAX:
            self._refuse(
                431, f"the request line and headers exceed {HTTP_HEAD_BYTES_MAX} bytes"
            )

    def _head_without_upgrade(self) -> bytes:
        method = self._parser.get_method().decode("latin-1")
        url = self._url.decode("latin-1")
        lines = [f"{method} {url} HTTP/{self._parser.get_http_version()}"]
        lines += [
            f"{name}: {text}" for name, text in self._headers.items() if name != "upgrade"
        ]
        return "\r\n".join(lines).encode("latin-1") + b"\r\n\r\n"

    def _refuse(self, status: int, reason: str) -> None:
        """Send an error response after those to earlier requests, and close the connection."""
        if self.is_over:
            return
        path = self._path or self._url.decode("latin-1").partition("?")[0] or "/"
        reason += "; the connection is closed"
        response = self._door.refusal_of(path, self._headers, status, reason)
        self._last = self._door.encode(response, keep_alive=False, with_body=True)
        if self._incoming is not None and (self._is_answering or self._is_posted):
            self._end(self._last)  # The request that runs or waits will never get its body.
        else:
            self._advance()

    def _next_slice(self) -> None:
        self.connection.pause_if_away()
        super()._next_slice()

    def _advance(self) -> None:
        if self._is_running:
            return
        self._send_on()
        self._is_running = True
        while self._waiting and not (
            self._is_answering or self._is_held or self._is_posted or self.is_over
        ):
            self._admit(self._waiting[0])
        self._is_running = False
        if self._last and self.is_idle and not self.is_over:
            self._end(self._last)

    def _admit(self, request: Request) -> None:
        """Start the next request, refuse it, or leave it to wait for its turn."""
        admission, cost = self._door.admission_of(request) or (None, 0)
        verdict, self.sender.is_overdue = AdmissionDecision.START, False
        if admission is not None and admission.is_tight:
            verdict = self._ask(admission, cost)
        if verdict is AdmissionDecision.WAIT or self._drop_if_abandoned(admission):
            return
        self._waiting.popleft()
        self._is_answering, self.sender.since_ns = True, 0
        if admission is not None:
            if verdict is AdmissionDecision.REFUSE:
                admission.refused += 1
                self._respond(request, self._door.overloaded(request))
                return
            self._admission, self._permit = admission, admission.enter(cost)
        respond = partial(self._respond, request)
        self._door.answer(request, respond)

    def _drop_if_abandoned(self, admission: Admission | None) -> bool:
        """End the connection if its next request is abandoned; return whether so."""
        if not self._is_abandoned():
            return False
        if admission is not None:
            admission.dropped += 1
        self._waiting.clear()
        self._refuse(503, str(ABANDONED))
        return True

    def _respond(self, request: Request, response: Response) -> None:
        self._leave()
        with_body = request.method != "HEAD"
        if response.source is not None and (self.is_over or not with_body):
            response.source.close()
        if self.is_over:
            return
        # If the body was not read to its end, the next request cannot be found, so close.
        keep = request.keep_alive and (request.incoming is None or request.incoming.is_whole)
        self._write(self._door.encode(response, keep_alive=keep, with_body=with_body))
        if response.source is not None and with_body:
            self._source = response.source
            self._keeps_alive = keep
            self._send_on()
        else:
            self._answered(keep)

    def _answered(self, keep_alive: bool) -> None:
        if self._principal is not None and not isinstance(self._principal, Anyone):
            self.connection.before_logout()
        self._is_answering, self._on_gone, self._principal = False, None, None
        if not keep_alive:
            self._end()
        else:
            self._advance()

    def _send_on(self) -> None:
        """Send the next piece of a streamed response, unless the client is not reading."""
        if self._source is not None and not (self._is_held or self._is_fetching):
            self._is_fetching = True
            self._source.read(self._take_piece)

    def _take_piece(self, piece: bytes | AnelError | None) -> None:
        self._is_fetching = False
        if self.is_over:
            return
        if piece is None:
            self._source = None
            self._write(b"")  # The listener resumes reading only after a write.
            self._answered(self._keeps_alive)
        elif isinstance(piece, AnelError):
            log.warning("an answer was cut short: %s", piece)
            self.connection.abort()  # The client must not mistake it for a complete response.
        else:
            self._write(piece)
            self.connection.flush()  # If the client is not reading, no further piece is read.
            self._send_on()
