"""One CQL connection without its socket: bytes in, answers out, each as soon as it is known.

    OPTIONS, STARTUP    plain envelopes, of any version that Anel speaks
    AUTH_RESPONSE       first, where clients have to log in
    from then on        v3, v4: envelopes, LZ4 by envelope where agreed
                        v5: envelopes in segments with checksums, LZ4 by segment where agreed

Requests of one connection run side by side and are answered in any order, told apart by their
stream. Everything is bounded: requests under way, their bytes and those of the answers that
they are expected to have, bytes of one message, answers and time before other connections get
their turn. What cannot be started yet is not read from the client; one that asked to be refused
instead (THROW_ON_OVERLOAD) is refused where requests are too many, not where they are large.

Source: native protocol v3, v4 and v5.
"""

from collections.abc import Callable

from anel.coordinator.fault import fault
from anel.doors.cql.call import ColumnSpec, Outcome, Rows, SchemaChange, SetKeyspace, Void
from anel.doors.cql.door import CqlDoor
from anel.doors.cql.failure import failure
from anel.doors.cql.login import AUTHENTICATOR
from anel.doors.cql.messages import AT_FIRST, ONCE_ENTERED, TO_LOG_IN, Answerer, unexpected
from anel.doors.cql.prepared import Described
from anel.doors.cql.protocol import responses, wire
from anel.doors.cql.protocol.envelope import (
    TOO_LARGE,
    Envelope,
    EnvelopeDecoder,
    UnsupportedVersion,
    compressed_envelope,
    plain_body,
)
from anel.doors.cql.protocol.metadata import Metadata
from anel.doors.cql.protocol.segment import SegmentDecoder, segments
from anel.doors.cql.protocol.wire import EVENT, RESULT, VERSION_MAX, VERSION_MIN
from anel.doors.cql.request import Request
from anel.doors.cql.scans import Scans
from anel.doors.kit.session import PacedSession
from anel.errors import AnelError, Overloaded, RemoteProtocolError
from anel.limits import (
    CQL_BYTES_UNDER_WAY_MAX,
    CQL_EVENT_BYTES_HELD_MAX,
    CQL_FRAME_BYTES_MAX,
    CQL_IN_FLIGHT_MAX,
    CQL_OUTPUT_BYTES_PER_SLICE,
    CQL_REQUESTS_PER_SLICE,
    CQL_REQUESTS_PER_SLICE_MIN,
    CQL_STARTUP_BYTES_MAX,
    SLICE_NS_MAX,
)
from anel.security.roles import ANYONE, Principal

_EVENT_STREAM = -1
_STATEMENTS = (wire.QUERY, wire.EXECUTE, wire.BATCH)
_DECODED_AT_ONCE = 16  # Requests; what a slice leaves over of them is decoded again.


class CqlSession(PacedSession):
    """One connection.

    Args:
        door: What all connections of the node share.
        write: Sends bytes to the client, in order.
        close: Closes the connection once everything written has left.
        drop: Closes it at once.
        address: The client's, as people write it.
        is_secure: Tells whether the client uses TLS.

    Attributes:
        address, is_secure: As given.
        principal: Who the client is.
        is_logging_in: Its password is being looked at.
        version: Of the protocol; 0 before STARTUP.
        keyspace: Of the last USE.
        options: What STARTUP said.
        described: What the client knows of prepared statements.
        requests: How many were read.
        in_flight: How many are under way.
        under_way: What those cost: bytes of requests, and of the answers expected.
        scans: Those of its SELECTs that read more than a partition, or have a large answer.
        is_over: The connection is closed, or about to be.
        paused: Read no more from the client until some of its requests have ended.
        unfinished_bytes: What is kept of requests that have not come whole, or wait to be begun.
    """

    __slots__ = (
        "_answerers",
        "_drop",
        "_events_held",
        "_is_compressed",
        "_is_full",
        "_output_size",
        "_segments",
        "address",
        "decoder",
        "described",
        "door",
        "in_flight",
        "is_logging_in",
        "is_secure",
        "keyspace",
        "options",
        "paused",
        "principal",
        "requests",
        "scans",
        "throws_on_overload",
        "under_way",
        "unfinished_bytes",
        "version",
    )
    paused: bool
    unfinished_bytes: int

    def __init__(
        self,
        door: CqlDoor,
        write: Callable[[bytes], None],
        close: Callable[[], None],
        *,
        drop: Callable[[], None],
        address: str = "?:0",
        is_secure: Callable[[], bool] = bool,
    ) -> None:
        super().__init__(write, close, door.backend.post)
        self.door = door
        self.address = address
        self.is_secure = is_secure
        self.principal: Principal = ANYONE
        self.is_logging_in = False
        self.version = 0
        self.keyspace: str | None = None
        self.options: dict[str, str] = {}
        self.described = Described()
        self.requests = 0
        self.in_flight = 0
        self.under_way = 0
        self.scans = Scans()
        self.throws_on_overload = False
        self._drop = drop
        self.decoder = EnvelopeDecoder()
        self._segments: SegmentDecoder | None = None  # Of v5, from STARTUP on.
        self._is_compressed = False
        self._answerers: dict[int, Answerer] = AT_FIRST
        self._output_size = 0
        self._events_held = 0  # Bytes of events since the client stopped reading.
        self._is_full = False  # Too much is under way to begin more.
        self.paused = False
        self.unfinished_bytes = 0
        door.clients[self] = None

    # ------------------------------------------------------------------ for the shell

    @property
    def is_idle(self) -> bool:
        """Nothing is under way."""
        return not self.in_flight and not self._is_posted

    @property
    def is_stranger(self) -> bool:
        """The client has to log in, or to say STARTUP, and has not."""
        return self._answerers is not ONCE_ENTERED

    def give_up(self, reason: AnelError) -> None:
        """Close; the client is told why if it would not take that for another answer."""
        if not self.in_flight:
            self._end_with(reason, self.version or VERSION_MAX, 0)
        else:
            self._end()

    def receive(self, data: bytes) -> None:
        """Take bytes from the client."""
        if self.is_over:
            return
        if self._segments is None:
            self.decoder.feed(data)
        else:
            self._segments.feed(data)
        self._advance()

    def pause(self) -> None:
        """Hold back: the client does not read what it is sent."""
        super().pause()
        self.paused = self.scans.is_held = True

    def resume(self) -> None:
        """Go on after `pause`."""
        self.scans.is_held = False
        self._events_held = 0
        for go_on in self.scans.ready():
            self.door.backend.post(go_on)
        super().resume()

    def closed(self) -> None:
        """Forget everything: the connection is gone."""
        super().closed()
        self.scans.clear()
        self.door.events.forget(self)
        self.door.clients.pop(self, None)

    # ------------------------------------------------------------------ reading

    def _advance(self) -> None:
        """Start what can be started, then send what is ready."""
        self._is_running = True
        now_ns = self.door.backend.now_ns
        end_ns = now_ns() + SLICE_NS_MAX
        started = 0
        decoder, take = self.decoder, self._take
        is_dry = False
        while not (self._is_held or self.is_over or self._is_posted or self._has_too_much()):
            envelopes = self._decoded(CQL_REQUESTS_PER_SLICE - started)
            if not envelopes and not self._unwrapped():
                break
            is_cut = not envelopes and now_ns() >= end_ns
            for begun, envelope in enumerate(envelopes, 1):
                take(envelope)
                started += 1
                if (
                    self.under_way >= CQL_BYTES_UNDER_WAY_MAX
                    or self._output_size >= CQL_OUTPUT_BYTES_PER_SLICE
                    or (started >= CQL_REQUESTS_PER_SLICE_MIN and now_ns() >= end_ns)
                ):
                    is_cut = True
                    decoder.give_back(envelopes[begun:])
                    break
            is_dry = self._segments is None and decoder.is_dry()
            if is_dry:
                break  # As nearly always: not worth another look.
            if (is_cut or started == CQL_REQUESTS_PER_SLICE) and not self._has_too_much():
                self._post()  # Else an answer will.
        self.requests += started
        self._is_running = False
        self._is_full = self._has_too_much()
        self.paused = self._is_held or self._is_posted or self._is_full
        self.unfinished_bytes = 0 if is_dry else self._unread_bytes()
        if self._output:
            self._flush()

    def _unread_bytes(self) -> int:
        waiting = self.decoder.unread_bytes
        return waiting if self._segments is None else waiting + self._segments.unread_bytes

    def _has_too_much(self) -> bool:
        return self.under_way >= CQL_BYTES_UNDER_WAY_MAX or (
            self.in_flight >= CQL_IN_FLIGHT_MAX and not self.throws_on_overload
        )

    def _decoded(self, count_max: int) -> list[Envelope]:
        """Return the next requests; none when more bytes are needed, or framing is lost."""
        count_max = min(count_max, _DECODED_AT_ONCE)
        if not self.throws_on_overload:
            count_max = min(count_max, CQL_IN_FLIGHT_MAX - self.in_flight)
        try:
            return self.decoder.some(count_max)
        except UnsupportedVersion as error:
            self._refuse(error, error.stream)
        except RemoteProtocolError as error:
            self._refuse(error, 0)
        return []

    def _unwrapped(self) -> bool:
        """Return whether segments had more bytes for the decoder."""
        if self._segments is None or self.is_over:
            return False
        try:
            payload = self._segments.payload()
        except RemoteProtocolError as error:
            self._refuse(error, 0)
            return False
        if payload is None:
            return False
        self.decoder.feed(payload)
        return True

    def _take(self, envelope: Envelope) -> None:
        """Begin one request. What is wrong with it alone is answered; the connection stays."""
        version, flags, stream, opcode, body = envelope
        request = Request(self, version, stream, self.keyspace)
        meter = self.door.meter
        request.started_ns = meter.now_ns()
        request.cost = cost = len(body)
        self.in_flight += 1
        self.under_way += cost
        try:
            if flags and opcode != TOO_LARGE:
                if flags & wire.COMPRESSED and not self._segments:
                    body = self._plain(flags, body)
                    request.expect(len(body))
                if flags & wire.PAYLOAD:
                    body = _without_payload(body)
            if self.in_flight > CQL_IN_FLIGHT_MAX:
                raise Overloaded(
                    f"this connection has {CQL_IN_FLIGHT_MAX} requests under way: "
                    "retry after some are answered, or use more connections"
                )
            answerer = self._answerers.get(opcode)
            if answerer is None:
                raise unexpected(
                    opcode,
                    is_started=self.version > 0,
                    is_entered=self._answerers is ONCE_ENTERED,
                )
            if meter.samples_left and opcode in _STATEMENTS:
                request.sample = meter.sample()
                meter.tracer.run(request.sample, answerer, request, flags, body)
            else:
                answerer(request, flags, body)
        except Exception as error:  # noqa: BLE001 - It fails this request, nothing else.
            request.done(fault(error))

    def _plain(self, flags: int, body: bytes) -> bytes:
        if not self._is_compressed:
            raise RemoteProtocolError("a compressed message came, and none was agreed on")
        return plain_body(flags, body)

    def _lost(self, _: AnelError) -> None:
        """End the connection: a bug met its framing, and nothing says where the next begins."""
        self.is_over = True
        self._drop()

    # ------------------------------------------------------------------ answering

    def answer_found(
        self, request: Request, columns: tuple[ColumnSpec, ...], content: bytes
    ) -> None:
        """Send the row of a read by a whole key: what most of the others end with."""
        statement = request.statement
        if (
            not request.skip_metadata
            or request.trace is not None
            or request.warnings
            or self.is_over
            or request.is_answered
            or (self._is_compressed and self._segments is None)
            or statement is None
            or (known := statement.result) is None
            or known.columns is not columns
            or (request.result_id is not None and request.result_id != known.id)
        ):
            self.answer(request, Rows(columns, 1, content))
            return
        request.is_answered = True
        self.in_flight -= 1
        self.under_way -= request.cost
        statement.answered(len(content))
        request.measure()
        self.send(
            responses.found_envelope(request.version, request.stream, len(columns), content)
        )

    def answer(self, request: Request, outcome: Outcome) -> None:
        """Send the outcome of a request; only its first one, should a bug follow."""
        if self.is_over or request.is_answered:
            return
        try:
            opcode, body = self._answer(request, outcome)
        except Exception as error:  # noqa: BLE001 - As in `_take`.
            opcode, body = wire.ERROR, failure(fault(error), request.version)
        request.measure(outcome if isinstance(outcome, AnelError) else None)
        self.finish(request, opcode, body)
        for go_on in self.scans.ended(request):
            self.door.backend.post(go_on)

    def finish(self, request: Request, opcode: int, body: bytes) -> None:
        """Answer a request that no plan answers."""
        request.is_answered = True
        self.in_flight -= 1
        self.under_way -= request.cost
        version = request.version
        flags = 0
        if request.trace is not None or request.warnings:
            flags, head = _extras(request)
            body = head + body
        if self._is_compressed and self._segments is None:
            data = compressed_envelope(version, request.stream, opcode, body, flags)
        else:
            data = wire.HEADER.pack(
                version | wire.RESPONSE, flags, request.stream, opcode, len(body)
            )
            data += body
        self.send(data)

    def event(self, body: bytes) -> None:
        """Tell the client what it registered for."""
        if self.is_over or not self.version:
            return
        if self._is_held:
            self._events_held += len(body)
            if self._events_held > CQL_EVENT_BYTES_HELD_MAX:
                self.is_over = True
                self._drop()  # It would miss events, and hears nothing: it must begin anew.
                return
        self.send(wire.envelope(self.version, _EVENT_STREAM, EVENT, body))

    def started(self, request: Request, options: dict[str, str]) -> None:
        """STARTUP is accepted: answer, then speak the version's format.

        Where clients have to log in, that comes next.
        """
        self.version = request.version
        self.options = options
        principal = self.door.backend.logins.at_first
        compression = options.get("COMPRESSION", "").lower()
        self.throws_on_overload = options.get("THROW_ON_OVERLOAD", "").lower() in {"1", "true"}
        if principal is None:
            self._answerers = TO_LOG_IN
            self.finish(request, wire.AUTHENTICATE, AUTHENTICATOR)
        else:
            self.finish(request, wire.READY, b"")
        self._flush()
        self._is_compressed = compression == "lz4"
        self.decoder.opened(request.version, CQL_STARTUP_BYTES_MAX)
        if request.version >= 5:
            self._segments = SegmentDecoder(compressed=self._is_compressed)
            self._segments.feed(self.decoder.rest())
        if principal is not None:
            self.entered(principal)

    def entered(self, principal: Principal) -> None:
        """Let the client send statements from now on, as long as they may be."""
        self.principal = principal
        self._answerers = ONCE_ENTERED
        self.decoder.size_max = CQL_FRAME_BYTES_MAX

    def _answer(self, request: Request, outcome: Outcome) -> tuple[int, bytes]:
        """Return the opcode and the body of an outcome."""
        body = responses.VOID_BODY
        match outcome:
            case Rows():
                if request.statement is not None:
                    request.statement.answered(len(outcome.content))
                body = self._rows(request, outcome)
            case AnelError():
                return wire.ERROR, failure(outcome, request.version)
            case SetKeyspace():
                self.keyspace = outcome.keyspace
                body = responses.set_keyspace(outcome)
            case SchemaChange():
                body = responses.schema_change(outcome)
            case Void():
                pass
        return RESULT, body

    def _rows(self, request: Request, result: Rows) -> bytes:
        statement = request.statement
        version = request.version
        if statement is not None and (known := statement.result) is not None:
            metadata = known if known.columns is result.columns else Metadata(result.columns)
        else:
            return responses.rows(
                result,
                Metadata(result.columns).of_rows(
                    version, skip=False, paging_state=result.paging_state
                ),
            )
        if version >= 5:
            changed = request.result_id is not None and request.result_id != metadata.id
        else:  # `Described` knows the client's columns: those of the statement as it began.
            changed = metadata is not known
        skip = request.skip_metadata and not changed
        if skip and result.paging_state is None:
            return responses.rows_skipped(result)
        written = metadata.of_rows(
            version,
            skip=skip,
            paging_state=result.paging_state,
            changed=changed and version >= 5,
        )
        return responses.rows(result, written)

    def send(self, envelope: bytes) -> None:
        """Send one answer, with the others of this tick."""
        if self._is_running:
            self._output.append(envelope)
            self._output_size += len(envelope)
            return
        if self._segments is not None:
            envelope = segments([envelope], compressed=self._is_compressed)
        self._write(envelope)
        if self._is_full and not self._is_posted and not self._has_too_much():
            self._post()  # What waited for room may begin, once an answer has made some.

    def _flush(self) -> None:
        output = self._output
        if self._segments is not None:
            data = segments(output, compressed=self._is_compressed)
        else:
            data = output[0] if len(output) == 1 else b"".join(output)
        output.clear()
        self._output_size = 0
        self._write(data)

    def _refuse(self, error: RemoteProtocolError, stream: int) -> None:
        """Say what is wrong with the framing, and close: nothing after it can be understood."""
        if self.is_over:
            return
        self.door.protocol_errors += 1
        version = self.version or VERSION_MAX
        if isinstance(error, UnsupportedVersion) and not self.version:
            version = min(max(error.version, VERSION_MIN), VERSION_MAX)
        self._end_with(error, version, stream)

    def _end_with(self, error: AnelError, version: int, stream: int) -> None:
        if self.is_over:
            return
        self._output.append(wire.envelope(version, stream, wire.ERROR, failure(error, version)))
        self._flush()
        self._end()


def _extras(request: Request) -> tuple[int, bytes]:
    """Return what comes before an answer's body, and the flags that say so."""
    flags = 0
    head = b""
    if request.trace is not None:
        request.trace.end()
        flags |= wire.TRACING
        head = request.trace.trace.id
    if request.warnings and request.version >= 4:
        flags |= wire.WARNING
        head += wire.string_list(request.warnings)
    return flags, head


def _without_payload(body: bytes) -> bytes:
    reader = wire.Reader(body)
    reader.skip_payload()
    return body[reader.at :]
