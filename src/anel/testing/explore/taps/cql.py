"""CQL's faults: unavailable replicas, timeouts, closed connections, short pages and stale reads.

To make a read stale, the write before it is acknowledged at once but held back until the next
statement on its table. If that is a read at ONE, it goes first.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import NamedTuple

from anel.data.consistency import ConsistencyLevel
from anel.doors.cql import request as cql
from anel.doors.cql.call import Outcome, Rows
from anel.doors.cql.door import CqlDoor
from anel.doors.cql.failure import failure
from anel.doors.cql.grammar import syntax
from anel.doors.cql.measuring import BATCH, operation_of
from anel.doors.cql.prepared import Statement
from anel.doors.cql.protocol import wire
from anel.doors.cql.protocol.envelope import Envelope, plain_body
from anel.doors.cql.protocol.parameters import level_of, read_values
from anel.doors.cql.protocol.responses import VOID_BODY
from anel.doors.cql.session import CqlSession
from anel.doors.kit.door import Connection, OpenDoor
from anel.env import Callback
from anel.errors import AnelError, OutcomeUnknown, ReadTimeout, Unavailable, WriteTimeout
from anel.testing.explore.client_hooks import SESSION
from anel.testing.explore.trial import (
    CONNECTION_ERRORS,
    PASS_IT_ON,
    Effect,
    Request,
    Stage,
    Trial,
)

_DATA = (syntax.Select, syntax.Insert, syntax.Update, syntax.Delete)
_ONE = (ConsistencyLevel.ONE, ConsistencyLevel.LOCAL_ONE)
_BATCH_KINDS = ("LOGGED", "UNLOGGED", "COUNTER")  # By their number in a BATCH message.
_HELD_STREAM = -2  # Clients use no negative stream, and events use -1.

_UNKNOWN = (
    "The write may have been applied. Counters and list appends must not be retried, neither by "
    "you nor by the driver's retry policy; write a row with an id of your own instead."
)
_OWN_ROW = (
    "The write may have been applied, and then a retry fails its condition. When a conditional "
    "write is not applied, check whether the row is your own."
)
_RETRY = "Retry it, or pass the error on."
_UNAVAILABLE = Effect("refused", "is refused as Unavailable", _RETRY, ("code=1000",))
_DOWN = Effect(
    "persistent", "is refused as Unavailable on every try", PASS_IT_ON, ("code=1000",)
)
_READ_TIMED_OUT = Effect("dropped", "times out", _RETRY, ("ReadTimeout",))
_TIMEOUTS = ("WriteTimeout", "CasWriteUnknown", "code=1700")
_DROPPED = Effect("dropped", "times out and is not applied", _RETRY, _TIMEOUTS)
_LOST = Effect("lost", "is applied but answered with a timeout", signs=_TIMEOUTS)
_CLOSED = Effect(
    "closed",
    "is applied but its connection closes before the answer",
    signs=(*CONNECTION_ERRORS, "NoHostAvailable"),
)
_SHORT = Effect(
    "short",
    "returns a page of one row",
    "A page may be shorter than its size. Iterate over the result, or go on while it has more pages.",
)
_STALE = Effect(
    "stale",
    "has not reached the replica that the next read at ONE asks",
    "Write and read at QUORUM, so that the read overlaps the write.",
)


class _Asked(NamedTuple):
    """A decoded statement; for a BATCH message, `statements` has its parts."""

    call: cql.Request
    operation: str
    statements: list[Statement]
    content: object
    batch_kind: str = ""

    @property
    def required(self) -> int:
        """How many of three replicas must answer."""
        level = self.call.consistency
        if level in (*_ONE, ConsistencyLevel.ANY):
            return 1
        return 3 if level in (ConsistencyLevel.THREE, ConsistencyLevel.ALL) else 2

    @property
    def tables(self) -> list[syntax.TableName]:
        return [tree.table for tree in self._trees()]

    @property
    def is_conditional(self) -> bool:
        return any(
            getattr(tree, name, False)
            for tree in self._trees()
            for name in ("conditions", "if_exists", "if_not_exists")
        )

    def _trees(self) -> list[syntax.Select | syntax.Insert | syntax.Update | syntax.Delete]:
        trees = [each.tree for each in self.statements]
        parts = (
            each.statements if isinstance(each, syntax.Batch) else (each,) for each in trees
        )
        return [tree for part in parts for tree in part if isinstance(tree, _DATA)]


@dataclass
class _LastWrite:
    """A table's latest write, which a stale read may miss; `apply` runs it if held back."""

    request: Request
    apply: Callable[[Callback], None] | None


def _last_writes() -> dict[str, _LastWrite]:
    return {}


def tap(stage: Stage, opened: OpenDoor) -> OpenDoor:
    assert isinstance(opened.shared, CqlDoor)
    return replace(opened, session=partial(_TappedSession, stage, opened.shared))


class _TappedSession(CqlSession):
    def __init__(self, stage: Stage, door: CqlDoor, connection: Connection) -> None:
        super().__init__(
            door,
            connection.write,
            connection.close,
            drop=connection.abort,
            address=connection.client,
            is_secure=connection.is_secure,
        )
        self._stage = stage
        self._reads: dict[int, Request] = {}  # By stream: those that could have a short page.
        self._diverted: dict[int, Callable[[bytes], None]] = {}  # Takes a stream's response.

    def send(self, envelope: bytes) -> None:
        stream = wire.HEADER.unpack_from(envelope)[2]
        self._reads.pop(stream, None)
        self._diverted.pop(stream, super().send)(envelope)

    def answer(self, request: cql.Request, outcome: Outcome) -> None:
        if (
            request.stream in self._reads
            and isinstance(outcome, Rows)
            and outcome.rows_count > 1
        ):
            self._reads[request.stream].allow(_SHORT)
        super().answer(request, outcome)

    def _take(self, envelope: Envelope) -> None:
        trial, asked = self._stage.trial, None
        with suppress(AnelError, IndexError):  # The door will tell the client what is wrong.
            asked = self._decode(envelope) if trial and not self.is_unauthenticated else None
        if trial is None or asked is None or not asked.tables:
            super()._take(envelope)
            return
        table = asked.tables[0]
        if (table.keyspace or asked.statements[0].keyspace or "").startswith("system"):
            super()._take(envelope)
            return
        origin = trial.origins.get((SESSION, asked.operation)) or trial.origins.get(SESSION)
        request = trial.note(asked.operation, table.name, origin, asked.content)
        serve = self._read if asked.operation == "SELECT" else self._write_rows
        start = partial(serve, trial, request, asked, envelope)

        last_writes = trial.state(_last_writes)
        earlier = [
            last_writes.pop(each.name) for each in asked.tables if each.name in last_writes
        ]
        is_weak = asked.operation == "SELECT" and asked.call.consistency in _ONE
        if earlier and is_weak and not request.is_from_test:
            earlier[0].request.allow(_STALE)
            request.missed = next((each.request for each in earlier if each.apply), None)
        apply = next((each.apply for each in earlier if each.apply), None)
        if apply is None:
            start()
        elif is_weak:
            self._diverted[envelope[2]] = lambda response: apply(partial(self.send, response))
            super()._take(envelope)
        else:
            apply(start)

    def _read(self, trial: Trial, request: Request, asked: _Asked, envelope: Envelope) -> None:
        call = asked.call
        effect = request.meets(_UNAVAILABLE, _DOWN, _READ_TIMED_OUT)
        if effect is not None:
            error = ReadTimeout if effect is _READ_TIMED_OUT else Unavailable
            self._fail(call, error(call.consistency, asked.required, asked.required - 1))
        elif call.page_size and request.is_planned(_SHORT) and request.meets(_SHORT):
            call.page_size, call.cost = 1, 0
            self.in_flight += 1
            try:
                call.run(asked.statements[0])
            except AnelError as error:
                call.done(error)
        else:
            if call.page_size:
                self._reads[call.stream] = request
            super()._take(envelope)

    def _write_rows(
        self, trial: Trial, request: Request, asked: _Asked, envelope: Envelope
    ) -> None:
        call = asked.call
        request.is_write, request.is_plain_write = True, not asked.is_conditional
        advice = _OWN_ROW if asked.is_conditional else _UNKNOWN
        lost, closed = (each._replace(advice=advice) for each in (_LOST, _CLOSED))
        effect = request.meets(_UNAVAILABLE, _DOWN, _DROPPED, lost, closed)
        if effect in (_UNAVAILABLE, _DOWN):
            self._fail(call, Unavailable(call.consistency, asked.required, asked.required - 1))
            return
        if effect is _DROPPED:
            self._fail(call, self._timeout(asked, is_applied=False))
            return
        if effect is lost:
            timeout = self._timeout(asked, is_applied=True)
            self._diverted[call.stream] = lambda _: self._fail(call, timeout)
        elif effect is closed:
            self._diverted[call.stream] = lambda _: self._drop()
        elif not (
            asked.is_conditional
            or asked.operation == BATCH
            or call.consistency is ConsistencyLevel.ALL
        ):
            is_held = request.is_planned(_STALE) and request.meets(_STALE)
            apply = partial(self._apply, envelope) if is_held else None
            trial.state(_last_writes)[asked.tables[0].name] = _LastWrite(request, apply)
            if is_held:
                self.send(wire.envelope(call.version, call.stream, wire.RESULT, VOID_BODY))
                return
        super()._take(envelope)

    def _apply(self, envelope: Envelope, then: Callback) -> None:
        """Run a write that has been acknowledged already."""
        version, flags, _, opcode, body = envelope
        self._diverted[_HELD_STREAM] = lambda _: then()
        super()._take((version, flags, _HELD_STREAM, opcode, body))

    def _fail(self, call: cql.Request, error: AnelError) -> None:
        body = failure(error, call.version)
        self.send(wire.envelope(call.version, call.stream, wire.ERROR, body))

    def _timeout(self, asked: _Asked, *, is_applied: bool) -> WriteTimeout:
        """Return the timeout with the write type and the counts by which retry policies decide.

        The type BATCH, or a replica that has acknowledged, promises that the write will appear.
        """
        if asked.is_conditional:
            return OutcomeUnknown(ConsistencyLevel.SERIAL, 2, 1)
        name = asked.tables[0]
        table = self.door.backend.table(
            name.keyspace or asked.statements[0].keyspace or "", name.name
        )
        write_type = "UNLOGGED_BATCH" if asked.batch_kind else "SIMPLE"
        if asked.batch_kind == "LOGGED":
            write_type = "BATCH" if is_applied else "BATCH_LOG"
        if table is not None and table.is_counter:
            write_type = "COUNTER"
        received = asked.required - 1 if is_applied else 0
        return WriteTimeout(
            asked.call.consistency, asked.required, received, write_type=write_type
        )

    def _decode(self, envelope: Envelope) -> _Asked | None:
        version, flags, stream, opcode, body = envelope
        if opcode not in (wire.QUERY, wire.EXECUTE, wire.BATCH):
            return None
        call = cql.Request(self, version, stream, self.keyspace)
        reader = wire.Reader(body if version >= 5 else plain_body(flags, body))
        if flags & wire.PAYLOAD:
            reader.skip_payload()
        if opcode == wire.BATCH:
            return self._decode_batch(call, reader)
        if opcode == wire.EXECUTE:
            statement = call.prepared(call.read_execute(reader.body[reader.at :], version))
            call.keyspace = statement.keyspace
        else:
            text = reader.long_string()
            call.read(reader.body, reader.at, version)
            statement = self.door.statement(text.encode(), call.keyspace)
        kind = statement.tree.kind if isinstance(statement.tree, syntax.Batch) else ""
        content = (statement.text, call.values)
        return _Asked(call, operation_of(statement), [statement], content, kind)

    def _decode_batch(self, call: cql.Request, reader: wire.Reader) -> _Asked:
        statements, values = [], []
        kind = _BATCH_KINDS[reader.take(1)[0]]
        for _ in range(_short(reader)):
            if reader.take(1)[0]:
                statements.append(call.prepared(reader.take(_short(reader))))
            else:
                statements.append(
                    self.door.statement(reader.long_string().encode(), call.keyspace)
                )
            count = _short(reader)
            some, reader.at = read_values(reader.body, reader.at, count, call.version)
            values += some
        call.consistency = level_of(_short(reader))
        return _Asked(
            call, BATCH, statements, ([each.text for each in statements], values), kind
        )


def _short(reader: wire.Reader) -> int:
    return int.from_bytes(reader.take(2), "big")
