"""A raw CQL connection of version 4 that keeps many requests in flight; nothing is retried."""

import socket
import struct
from collections.abc import Sequence
from typing import NamedTuple, Self

from tests.process.kit.wire import TIMEOUT_SECONDS

STARTUP, QUERY, RESULT, PREPARE, EXECUTE, BATCH = 0x01, 0x07, 0x08, 0x09, 0x0A, 0x0D
ONE, QUORUM, ALL = 1, 4, 5
ANSWERED = 0x84
_ROWS = 2
_ONE_TABLE, _NO_METADATA = 1, 4
_HEADER = struct.Struct(">BBhBi")

type Request = tuple[int, bytes]
"""Opcode and body."""

# What Anel's own codes are called over CQL, for judges that know the former.
CODES = {0x1000: "X2", 0x1001: "X3", 0x1002: "X4", 0x1100: "X6", 0x1200: "X7", 0x1500: "X8"}


class Answer(NamedTuple):
    """What a request was answered."""

    opcode: int
    body: bytes

    @property
    def is_error(self) -> bool:
        """Tell whether it was refused, or failed."""
        return self.opcode != RESULT

    @property
    def code(self) -> str:
        """Anel's own code of an error, else the protocol's in hexadecimal."""
        code = int.from_bytes(self.body[:4], "big")
        return CODES.get(code, f"0x{code:04x}")

    @property
    def text(self) -> str:
        """The words of an error."""
        return self.body[6 : 6 + int.from_bytes(self.body[4:6], "big")].decode()

    def rows(self) -> list[list[bytes | None]]:
        """Read the rows of a result, whose columns must have plain types."""
        body = self.body
        kind, flags, columns, count = struct.unpack_from(">iiii", body)
        assert kind == _ROWS, body
        assert flags in (_ONE_TABLE, _NO_METADATA), flags
        at = 16
        if flags == _ONE_TABLE:  # After a change of the schema, metadata is sent unasked.
            at = 12
            for type_size in (0, 0, *[2] * columns):  # The keyspace, the table, the columns.
                at += 2 + int.from_bytes(body[at : at + 2], "big") + type_size
            count, at = int.from_bytes(body[at : at + 4], "big"), at + 4
        rows: list[list[bytes | None]] = []
        for _ in range(count):
            row: list[bytes | None] = []
            for _ in range(columns):
                size = int.from_bytes(body[at : at + 4], "big", signed=True)
                at += 4
                row.append(None if size < 0 else body[at : at + size])
                at += max(size, 0)
            rows.append(row)
        return rows


class CqlPipe:
    """One connection."""

    def __init__(self, address: tuple[str, int]) -> None:
        self._socket = socket.create_connection(address, timeout=TIMEOUT_SECONDS)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._data = b""
        pair = _string("CQL_VERSION") + _string("3.0.0")
        try:
            self.ask((STARTUP, struct.pack(">H", 1) + pair))
        except BaseException:
            self._socket.close()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.close()

    def ask(self, request: Request) -> Answer:
        """Send one request and wait for its answer."""
        return self.ask_all([request])[0]

    def ask_all(self, requests: Sequence[Request]) -> list[Answer]:
        """Send requests at once; give their answers in the same order.

        Raises:
            OSError: The connection ended, or an answer took too long.
        """
        answers: list[Answer | None] = [None] * len(requests)
        self.send(requests)
        for _ in requests:
            stream, answer = self.next()
            answers[stream] = answer
        return [answer for answer in answers if answer is not None]

    def send(self, requests: Sequence[Request]) -> None:
        """Send requests; the first one's stream is 0."""
        self._socket.sendall(
            b"".join(
                _HEADER.pack(4, 0, stream, opcode, len(body)) + body
                for stream, (opcode, body) in enumerate(requests)
            )
        )

    def next(self) -> tuple[int, Answer]:
        """Wait for the next answer; give its stream too."""
        self._fill(_HEADER.size)
        version, _, stream, opcode, size = _HEADER.unpack_from(self._data)
        assert version == ANSWERED, version
        end = _HEADER.size + size
        self._fill(end)
        answer = Answer(opcode, self._data[_HEADER.size : end])
        self._data = self._data[end:]
        return stream, answer

    def _fill(self, size: int) -> None:
        while len(self._data) < size:
            received = self._socket.recv(1 << 18)
            if not received:
                raise ConnectionResetError("the connection ended")
            self._data += received

    def prepare(self, text: str) -> bytes:
        """Prepare a text; give its id."""
        raw = text.encode()
        answer = self.ask((PREPARE, struct.pack(">i", len(raw)) + raw))
        assert not answer.is_error, answer.text
        return answer.body[6 : 6 + int.from_bytes(answer.body[4:6], "big")]

    def run(self, text: str, level: int = QUORUM) -> Answer:
        """Run a text that must not fail."""
        answer = self.ask(query(text, level))
        assert not answer.is_error, f"{text}: {answer.text}"
        return answer


def query(text: str, level: int = QUORUM) -> Request:
    """Make the request that runs a text; its rows come without metadata."""
    raw = text.encode()
    return QUERY, struct.pack(">i", len(raw)) + raw + struct.pack(">HB", level, 0x02)


def execute(
    id_: bytes, values: Sequence[bytes], level: int = QUORUM, timestamp: int | None = None
) -> Request:
    """Make the request that runs a prepared statement; its rows come without metadata."""
    flags = 0x03 if timestamp is None else 0x23
    tail = b"" if timestamp is None else struct.pack(">q", timestamp)
    return EXECUTE, _short(id_) + struct.pack(">HB", level, flags) + _values(values) + tail


def batch(id_: bytes, rows: Sequence[Sequence[bytes]], level: int = QUORUM) -> Request:
    """Make a logged batch of one prepared statement with many rows' values."""
    parts = b"".join(b"\1" + _short(id_) + _values(values) for values in rows)
    return BATCH, b"\0" + struct.pack(">H", len(rows)) + parts + struct.pack(">HB", level, 0)


def int4(number: int) -> bytes:
    """Write an int."""
    return number.to_bytes(4, "big", signed=True)


def int8(number: int) -> bytes:
    """Write a bigint."""
    return number.to_bytes(8, "big", signed=True)


def _values(values: Sequence[bytes]) -> bytes:
    parts = b"".join(struct.pack(">i", len(value)) + value for value in values)
    return struct.pack(">H", len(values)) + parts


def _short(data: bytes) -> bytes:
    return struct.pack(">H", len(data)) + data


def _string(text: str) -> bytes:
    return _short(text.encode())
