"""What imagined clients say and hear, without I/O: RESP, and CQL's native protocol v4.

A speech numbers its questions; `receive` gives an answer for each, in whatever order they come.

    RESP   SET key value, GET key                                     answers in order
    CQL    INSERT and SELECT at QUORUM, by text and prepared in turn  answers by stream id
"""

from collections import deque
from collections.abc import Iterator
from enum import Enum, auto
from typing import NamedTuple, Protocol

from anel.data.consistency import ConsistencyLevel
from anel.doors.cql.protocol import wire
from anel.doors.cql.protocol.wire import HEADER, HEADER_SIZE, I32, U16, Reader

CREATE = (
    """CREATE KEYSPACE streams WITH replication =
       {'class': 'SimpleStrategy', 'replication_factor': 3}""",
    "CREATE TABLE streams.kv (k text PRIMARY KEY, v text)",
)
_INSERT = "INSERT INTO streams.kv (k, v) VALUES (?, ?)"
_SELECT = "SELECT v FROM streams.kv WHERE k = ?"
_VERSION = 4
_STREAMS = 30_000  # From here on stream ids are for greetings.
_TEXT = 0x0D
_NOTHING_DONE = (0x1000, 0x1001, 0x1002)  # Unavailable, overloaded, bootstrapping.
_MAY_BE_DONE = (0x1100, 0x1200, 0x1300, 0x1500)


class Heard(Enum):
    """How a question was answered."""

    DONE = auto()
    VALUE = auto()
    REFUSED = auto()  # Nothing was done.
    UNKNOWN = auto()  # It failed, and may have been done.
    NONSENSE = auto()  # No server should say this.


class ClientReply(NamedTuple):
    """The answer to one question."""

    question: int
    heard: Heard
    value: bytes | None = None


class Speech(Protocol):
    """One connection's conversation.

    Attributes:
        is_ready: Questions may be asked.
    """

    is_ready: bool

    def greet(self) -> bytes:
        """Say what comes first."""

    def write(self, question: int, key: bytes, value: bytes) -> bytes:
        """Ask that a value be written."""

    def read(self, question: int, key: bytes) -> bytes:
        """Ask for a value."""

    def receive(self, data: bytes) -> tuple[list[ClientReply], bytes]:
        """Hear bytes; give the answers in them, and what to say now."""


class RespSpeech:
    """Redis's protocol."""

    def __init__(self) -> None:
        self.is_ready = True
        self._asked: deque[int] = deque()
        self._heard = bytearray()

    def greet(self) -> bytes:
        """Say nothing: a Redis server waits for commands."""
        return b""

    def write(self, question: int, key: bytes, value: bytes) -> bytes:
        """SET."""
        return self._ask(question, b"SET", key, value)

    def read(self, question: int, key: bytes) -> bytes:
        """GET."""
        return self._ask(question, b"GET", key)

    def receive(self, data: bytes) -> tuple[list[ClientReply], bytes]:
        """Read whole replies off the front."""
        self._heard += data
        return list(self._replies()), b""

    def _ask(self, question: int, *words: bytes) -> bytes:
        self._asked.append(question)
        return b"*%d\r\n" % len(words) + b"".join(
            b"$%d\r\n%b\r\n" % (len(word), word) for word in words
        )

    def _replies(self) -> Iterator[ClientReply]:
        heard = self._heard
        while (end := heard.find(b"\r\n")) >= 0:
            line = bytes(heard[:end])
            size = int(line[1:]) if line[:1] == b"$" else -1
            whole = end + 2 + (size + 2 if size >= 0 else 0)
            if len(heard) < whole:
                return
            value = bytes(heard[end + 2 : end + 2 + size]) if size >= 0 else None
            del heard[:whole]
            question = self._asked.popleft() if self._asked else -1
            heard_as = _heard_in(line)
            yield ClientReply(question, heard_as, value if heard_as is Heard.VALUE else line)


def _heard_in(line: bytes) -> Heard:
    if line == b"+OK":
        return Heard.DONE
    if line.startswith(b"$"):
        return Heard.VALUE
    if line.startswith((b"-NOREPLICAS", b"-LOADING")):
        return Heard.REFUSED
    return Heard.UNKNOWN if line.startswith((b"-ERR X", b"-UNKNOWN X12")) else Heard.NONSENSE


class CqlSpeech:
    """CQL's native protocol, version 4.

    Attributes:
        is_greeted: Statements may be run; questions only once the table is there.
    """

    def __init__(self) -> None:
        self.is_ready = False
        self.is_greeted = False
        self._heard = bytearray()
        self._prepared: dict[int, bytes] = {}

    def greet(self) -> bytes:
        """STARTUP."""
        options = U16.pack(1) + wire.string("CQL_VERSION") + wire.string("3.0.0")
        return _request(_STREAMS, wire.STARTUP, options)

    def statement(self, question: int, text: str) -> bytes:
        """Ask that a statement be run."""
        return _request(question, wire.QUERY, _long_string(text) + _parameters())

    def write(self, question: int, key: bytes, value: bytes) -> bytes:
        """INSERT."""
        if question % 2:
            return self._execute(question, _STREAMS + 1, key, value)
        text = _INSERT.replace("?", "'%s'") % (key.decode(), value.decode())
        return self.statement(question, text)

    def read(self, question: int, key: bytes) -> bytes:
        """SELECT."""
        if question % 2:
            return self._execute(question, _STREAMS + 2, key)
        return self.statement(question, _SELECT.replace("?", f"'{key.decode()}'"))

    def receive(self, data: bytes) -> tuple[list[ClientReply], bytes]:
        """Read whole frames off the front."""
        heard, answers, said = self._heard, [], b""
        heard += data
        while len(heard) >= HEADER_SIZE:
            version, _, stream, opcode, size = HEADER.unpack_from(heard)
            if len(heard) < HEADER_SIZE + size:
                break
            body = bytes(heard[HEADER_SIZE : HEADER_SIZE + size])
            del heard[: HEADER_SIZE + size]
            if version != wire.RESPONSE | _VERSION:
                answers.append(ClientReply(-1, Heard.NONSENSE, b"version %d" % version))
            elif stream >= _STREAMS:
                said += self._greeted(stream, opcode, body)
            else:
                answers.append(_answer(stream, opcode, body))
        return answers, said

    def _execute(self, question: int, statement: int, *values: bytes) -> bytes:
        body = wire.short_bytes(self._prepared[statement]) + _parameters(*values)
        return _request(question, wire.EXECUTE, body)

    def _greeted(self, stream: int, opcode: int, body: bytes) -> bytes:
        """Take one step of the greeting; a refused one leaves the connection unready."""
        if opcode == wire.READY:
            self.is_greeted = True
            return _request(_STREAMS + 1, wire.PREPARE, _long_string(_INSERT)) + _request(
                _STREAMS + 2, wire.PREPARE, _long_string(_SELECT)
            )
        if opcode == wire.RESULT and body[:4] == I32.pack(wire.KIND_PREPARED):
            source = Reader(body)
            source.int()
            self._prepared[stream] = source.take(source.short())
            self.is_ready = len(self._prepared) == 2
        return b""


def _answer(stream: int, opcode: int, body: bytes) -> ClientReply:
    if opcode == wire.ERROR:
        code = I32.unpack_from(body)[0]
        if code in _NOTHING_DONE:
            return ClientReply(stream, Heard.REFUSED, body)
        return ClientReply(
            stream, Heard.UNKNOWN if code in _MAY_BE_DONE else Heard.NONSENSE, body
        )
    if opcode != wire.RESULT:
        return ClientReply(stream, Heard.NONSENSE, body)
    source = Reader(body)
    if source.int() != wire.KIND_ROWS:
        return ClientReply(stream, Heard.DONE)
    return _value(stream, source)


def _value(stream: int, source: Reader) -> ClientReply:
    flags, columns = source.int(), source.int()
    table = (source.string(), source.string()) if flags & 1 else ("", "")
    column = (source.string(), source.short())
    if (flags, columns, table, column) != (1, 1, ("streams", "kv"), ("v", _TEXT)):
        return ClientReply(
            stream, Heard.NONSENSE, repr((flags, columns, table, column)).encode()
        )
    rows = source.int()
    if rows == 0:
        return ClientReply(stream, Heard.VALUE)
    size = source.int()
    value = None if size < 0 else source.take(size)
    return ClientReply(stream, Heard.VALUE if rows == 1 else Heard.NONSENSE, value)


def _request(stream: int, opcode: int, body: bytes) -> bytes:
    return HEADER.pack(_VERSION, 0, stream, opcode, len(body)) + body


def _long_string(text: str) -> bytes:
    data = text.encode()
    return I32.pack(len(data)) + data


def _parameters(*values: bytes) -> bytes:
    level = U16.pack(ConsistencyLevel.QUORUM)
    if not values:
        return level + b"\0"
    return level + b"\1" + U16.pack(len(values)) + b"".join(map(wire.long_bytes, values))
