"""The handlers of client messages, one for each opcode.

A handler (`Answerer`) gets the request, the envelope's flags and the body. It either responds
or runs a plan that does; the session turns exceptions into ERROR responses. Handlers are plain
functions that all sessions share, so a closed session is freed without the cycle collector.

Source: native protocol v5, section 4.1.
"""

from collections.abc import Callable, Generator
from functools import partial
from typing import Final

from anel.coordinator.fault import guarded
from anel.doors.cql.batch_message import BatchMessage
from anel.doors.cql.door import decoded
from anel.doors.cql.events import KINDS
from anel.doors.cql.login import auth_response
from anel.doors.cql.long_text import long_statement
from anel.doors.cql.prepared import Statement
from anel.doors.cql.protocol import responses, wire
from anel.doors.cql.protocol.envelope import TOO_LARGE
from anel.doors.cql.protocol.parameters import TOO_SHORT
from anel.doors.cql.protocol.wire import I32, U32, Reader
from anel.doors.cql.request import NOT_READY, Request
from anel.errors import InvalidRequest, NotReady, RemoteProtocolError
from anel.limits import CQL_FRAME_BYTES_MAX, CQL_WORDS_MAX

type Answerer = Callable[[Request, int, bytes], None]

_PREPARE_KEYSPACE: Final = 0x01


def unexpected(opcode: int, *, is_started: bool, is_entered: bool) -> RemoteProtocolError:
    """Return the error for a message that is unknown or not allowed in this state."""
    name = wire.OPCODE_NAMES.get(opcode)
    if name is None:
        return RemoteProtocolError(f"Unknown opcode {opcode}")
    if not is_started:
        return RemoteProtocolError(f"Unexpected message {name}, expecting STARTUP or OPTIONS")
    if not is_entered:
        return RemoteProtocolError(f"Unexpected message {name}, expecting AUTH_RESPONSE")
    if opcode == wire.STARTUP:
        return RemoteProtocolError(
            "Unexpected message STARTUP, the connection is already initialized"
        )
    if opcode == wire.AUTH_RESPONSE:
        return RemoteProtocolError(
            "Unexpected message AUTH_RESPONSE: this node asked for no password"
        )
    return RemoteProtocolError(f"Unexpected message {name}: only a server sends it")


# The connection.


def options(request: Request, flags: int, body: bytes) -> None:
    """OPTIONS: list the supported options. Drivers also send it as a heartbeat."""
    request.session.finish(request, wire.SUPPORTED, responses.supported())


def startup(request: Request, flags: int, body: bytes) -> None:
    """STARTUP: choose the compression, and fix the protocol version to this message's."""
    chosen = Reader(body).string_map()
    version = chosen.get("CQL_VERSION")
    if version is None:
        raise RemoteProtocolError("Missing value CQL_VERSION in STARTUP message")
    major = version.partition(".")[0]
    if not major.isdecimal() or int(major) < 3:  # Like Cassandra; Rust's driver says 4.0.0.
        raise RemoteProtocolError(f"CQL version {version} is not supported; use 3.4.7")
    compression = chosen.get("COMPRESSION", "").lower()
    if compression and compression not in responses.COMPRESSIONS:
        raise RemoteProtocolError(f"Unknown compression algorithm: {compression}")
    request.session.started(request, chosen)


def register(request: Request, flags: int, body: bytes) -> None:
    """REGISTER: subscribe to events."""
    session = request.session
    kinds = Reader(body).string_list()
    for kind in kinds:
        if kind not in KINDS:
            raise RemoteProtocolError(f"Invalid value '{kind}' for Type")
    for kind in kinds:
        session.door.events.register(session, kind)
    request.session.finish(request, wire.READY, b"")


def too_large(request: Request, flags: int, body: bytes) -> None:
    """Refuse a message longer than CQL_FRAME_BYTES_MAX; the decoder skipped its body."""
    raise InvalidRequest(
        f"Request is too big: length {U32.unpack(body)[0]} exceeds maximum allowed length "
        f"{CQL_FRAME_BYTES_MAX}."
    )


# Statements.


def query(request: Request, flags: int, body: bytes) -> None:
    """QUERY: parse, plan and run a statement."""
    door = request.session.door
    if not door.backend.ready:
        raise NotReady(NOT_READY)
    text, at = _long_string(body)
    request.read(body, at, request.version)
    if flags & wire.TRACING:
        request.begin_trace("QUERY", "Execute CQL3 query", text.decode(errors="replace"))
    if len(text) < CQL_WORDS_MAX:  # Then it also has fewer words than the limit.
        request.run(door.statement(text, request.keyspace))
        return
    _run_once_made(request, long_statement(decoded(text), door, request.keyspace))


def _run_once_made(request: Request, steps: Generator[None, None, Statement]) -> None:
    """Advance `steps` by one slice per turn of the loop, then run the resulting statement."""
    try:
        next(steps)
    except StopIteration as made:
        request.run(made.value)
        return
    if not request.is_abandoned:
        go_on = guarded(partial(_run_once_made, request, steps), request.done)
        request.session.door.backend.post(request.in_trace(go_on))


def prepare(request: Request, flags: int, body: bytes) -> None:
    """PREPARE: plan a statement and cache it for EXECUTE."""
    door = request.session.door
    if not door.backend.ready:
        raise NotReady(NOT_READY)
    reader = Reader(body)
    text = reader.long_string()
    if request.version >= 5 and U32.unpack(reader.take(4))[0] & _PREPARE_KEYSPACE:
        request.keyspace = reader.string()
    if flags & wire.TRACING:
        request.begin_trace("PREPARE", "Preparing CQL3 query", text)
    statement = door.prepare(text, request.keyspace)
    request.session.described.put(statement)
    answer = responses.prepared(
        request.version,
        statement.id,
        statement.markers,
        statement.plan.partition_key_markers,
        statement.result,
    )
    request.session.finish(request, wire.RESULT, answer)


def batch(request: Request, flags: int, body: bytes) -> None:
    """BATCH: run several statements, prepared or not, as one."""
    if not request.session.door.backend.ready:
        raise NotReady(NOT_READY)

    def is_read() -> None:
        if flags & wire.TRACING:
            request.begin_trace("BATCH", "Execute batch of CQL3 queries", "")
        request.session.door.statements_run += 1

    BatchMessage(request, body, is_read).run()


def _long_string(body: bytes) -> tuple[bytes, int]:
    if len(body) < 4:
        raise RemoteProtocolError(TOO_SHORT)
    end = 4 + I32.unpack_from(body)[0]
    if not 4 <= end <= len(body):
        raise RemoteProtocolError(TOO_SHORT)
    return body[4:end], end


AT_FIRST: Final[dict[int, Answerer]] = {wire.OPTIONS: options, wire.STARTUP: startup}
TO_LOG_IN: Final[dict[int, Answerer]] = {wire.AUTH_RESPONSE: auth_response}
ONCE_ENTERED: Final[dict[int, Answerer]] = {
    wire.OPTIONS: options,
    wire.REGISTER: register,
    wire.QUERY: query,
    wire.PREPARE: prepare,
    wire.EXECUTE: Request.execute,
    wire.BATCH: batch,
    TOO_LARGE: too_large,
}
