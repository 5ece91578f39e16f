"""The BATCH message: several query strings or prepared statements, each with its values.

    kind 1 | n 2 | n times: 0, [long string] or 1, [short bytes]; values | parameters

The message is decoded and its statements are looked up in slices, so that a batch of thousands
does not block the event loop. The batch then runs as a whole.

Source: native protocol v5, section 4.1.7.
"""

import struct
from collections.abc import Callable, Generator, Iterator, Sequence
from typing import Final, NamedTuple

from anel.coordinator.fault import guarded
from anel.doors.cql.call import Plan, Value
from anel.doors.cql.grammar.lexer import words_of
from anel.doors.cql.prepared import Statement, check_count, spend_values
from anel.doors.cql.protocol.parameters import TOO_SHORT, level_of, read_values
from anel.doors.cql.protocol.wire import U16, U32
from anel.doors.cql.request import Request
from anel.doors.cql.statements.modify.batch import Kind, execute_batch
from anel.errors import InvalidRequest, InvalidStatement, RemoteProtocolError
from anel.limits import (
    CQL_BATCH_PARTS_PER_SLICE,
    CQL_BATCH_PARTS_PER_TEXT,
    CQL_BATCH_VALUES_MAX,
    CQL_BATCH_WORDS_MAX,
    CQL_BATCHED_WRITE_BYTES,
    CQL_ELEMENTS_MAX,
    CQL_WORDS_PER_SLICE,
    KIB,
)
from anel.security.roles import ANYONE

_KINDS: Final[tuple[Kind, ...]] = ("LOGGED", "UNLOGGED", "COUNTER")
_SERIAL, _TIMESTAMP, _NAMES, _KEYSPACE, _NOW = 0x10, 0x20, 0x40, 0x80, 0x100


class _Source(NamedTuple):
    """One statement as it was sent: its text, or the id of a prepared one."""

    is_prepared: bool
    source: bytes
    values: Sequence[Value]


class BatchMessage:
    """A BATCH message that is being processed.

    Args:
        request: Receives the batch's parameters and its outcome.
        when_read: Called once the message has been decoded without error.
    """

    __slots__ = (
        "_body",
        "_door",
        "_parts",
        "_request",
        "_sources",
        "_steps",
        "_texts",
        "_when_read",
        "_words",
    )

    def __init__(self, request: Request, body: bytes, when_read: Callable[[], None]) -> None:
        self._request = request
        self._door = request.session.door
        self._body = body
        self._when_read = when_read
        self._sources: list[_Source] = []
        self._parts: list[tuple[Plan, Sequence[Value]]] = []
        request.batch = self._parts
        self._texts: dict[bytes, Statement] = {}
        self._words = 0  # The total in `_texts`.
        self._steps = self._run()

    def run(self) -> None:
        """Process one slice and schedule the next; the last slice executes the batch.

        Raises:
            RemoteProtocolError: The body is malformed.
            RequestRefused: A statement is invalid or not prepared.
        """
        for _ in self._steps:
            go_on = guarded(self._go_on, self._request.done)
            self._door.backend.post(self._request.in_trace(go_on))
            return

    def _go_on(self) -> None:
        if self._request.session.is_over:
            self._steps = iter(())  # Break the reference cycle.
            return
        self.run()

    def _run(self) -> Iterator[None]:
        """Decode, plan and execute the batch, yielding wherever a slice may end."""
        body = self._body
        try:
            kind = _KINDS[body[0]]
            at = yield from self._read_sources()
            _read_parameters(self._request, body, at)
        except (struct.error, IndexError) as error:
            raise RemoteProtocolError(TOO_SHORT) from error
        self._request.expect(len(self._sources) * CQL_BATCHED_WRITE_BYTES)
        self._when_read()
        yield from self._look_up()
        execute_batch(kind, self._parts, self._request, self._door)

    def _read_sources(self) -> Generator[None, None, int]:
        body, sources = self._body, self._sources
        count = U16.unpack_from(body, 1)[0]
        at, values_read, values_in_slice = 3, 0, 0
        while len(sources) < count:
            is_prepared = body[at] != 0
            if is_prepared:
                begin = at + 3
                end = begin + U16.unpack_from(body, at + 1)[0]
            else:
                begin = at + 5
                end = begin + U32.unpack_from(body, at + 1)[0]
            values, at = read_values(
                body, end + 2, U16.unpack_from(body, end)[0], self._request.version
            )
            sources.append(_Source(is_prepared, body[begin:end], values))
            values_read += len(values)
            values_in_slice += len(values)
            if values_read > CQL_BATCH_VALUES_MAX:
                raise InvalidRequest(
                    f"the batch has more than {CQL_BATCH_VALUES_MAX} values: send several instead"
                )
            if (
                not len(sources) % CQL_BATCH_PARTS_PER_SLICE
                or values_in_slice > CQL_WORDS_PER_SLICE
            ):
                values_in_slice = 0
                yield
        return at

    def _look_up(self) -> Iterator[None]:
        left = CQL_BATCH_PARTS_PER_SLICE
        elements_left = CQL_ELEMENTS_MAX
        for one in self._sources:
            if left <= 0:
                yield
                left = CQL_BATCH_PARTS_PER_SLICE
            # A query string costs one more unit for each kilobyte.
            left -= (
                1
                if one.is_prepared
                else CQL_BATCH_PARTS_PER_TEXT * (1 + len(one.source) // KIB)
            )
            statement = self._statement(one)
            if self._request.principal is not ANYONE:
                self._request.allow(statement)
            check_count(statement, len(one.values))
            elements_left = spend_values(elements_left, statement, one.values)
            self._parts.append((statement.plan, one.values))

    def _statement(self, one: _Source) -> Statement:
        if one.is_prepared:
            return self._request.prepared(one.source)
        statement = self._texts.get(one.source)
        if statement is None:
            self._words += len(words_of(one.source.decode(errors="replace")))
            if self._words > CQL_BATCH_WORDS_MAX:
                raise InvalidStatement(
                    f"the batch has more than {CQL_BATCH_WORDS_MAX} words: send several instead"
                )
            statement = self._door.statement(one.source, self._request.keyspace)
            self._texts[one.source] = statement
        return statement


def _read_parameters(request: Request, body: bytes, at: int) -> None:
    number = U16.unpack_from(body, at)[0]
    at += 2
    if request.version >= 5:
        flags = U32.unpack_from(body, at)[0]
        at += 4
    else:
        flags = body[at] & (_SERIAL | _TIMESTAMP | _NAMES)
        at += 1
    if flags & _NAMES:
        raise RemoteProtocolError("values with names are not supported in a batch")
    request.consistency = level_of(number)
    request.values = ()
    request.names = request.paging_state = request.serial_consistency = None
    request.timestamp = request.now_s = None
    request.skip_metadata = False
    request.page_size = 0
    at = request.read_tail(body, at, flags & (_SERIAL | _TIMESTAMP | _KEYSPACE | _NOW))
    if at > len(body):
        raise RemoteProtocolError(TOO_SHORT)
