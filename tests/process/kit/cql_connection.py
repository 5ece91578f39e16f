"""A raw connection to a CQL door over a socket, to see answers and events as they come."""

import socket
from collections import deque
from typing import NamedTuple, Self

from anel.doors.cql.protocol import wire
from anel.doors.cql.protocol.segment import SegmentDecoder, segments
from anel.doors.cql.protocol.wire import Reader
from anel.env import Address
from tests.process.kit.cql_frames import startup

SECONDS_MAX = 60.0  # Far above what is needed: machines that test are slow and shared.


class Answer(NamedTuple):
    """One envelope from the node."""

    flags: int
    stream: int
    opcode: int
    body: bytes

    @property
    def error(self) -> tuple[int, str]:
        """Code and text of an ERROR."""
        reader = Reader(self.body)
        return reader.int(), reader.string()


class CqlConnection:
    """One connection of version 5, started."""

    def __init__(self, address: Address) -> None:
        self.link = socket.create_connection(address, SECONDS_MAX)
        self.link.settimeout(SECONDS_MAX)
        self.events: deque[bytes] = deque()
        self._answers: deque[Answer] = deque()
        self._data = b""
        self._decoder: SegmentDecoder | None = None
        self.link.sendall(startup(5))
        assert self.answer().opcode == wire.READY
        self._decoder = SegmentDecoder(compressed=False)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.link.close()

    def send(self, opcode: int, body: bytes, stream: int = 1, flags: int = 0) -> None:
        """Send a request."""
        envelope = wire.HEADER.pack(5, flags, stream, opcode, len(body)) + body
        self.link.sendall(segments([envelope], compressed=False))

    def ask(self, opcode: int, body: bytes, flags: int = 0) -> Answer:
        """Send a request and wait for its answer."""
        self.send(opcode, body, flags=flags)
        return self.answer()

    def query(self, text: str, *, flags: int = 0, level: int = 1) -> Answer:
        """Run a text."""
        raw = text.encode()
        body = wire.U32.pack(len(raw)) + raw + wire.U16.pack(level) + bytes(4)
        return self.ask(wire.QUERY, body, flags)

    def run(self, text: str, *values: bytes) -> Answer:
        """Run a text with raw values, at QUORUM."""
        sized = [wire.U32.pack(len(each)) + each for each in (text.encode(), *values)]
        parameters = wire.U16.pack(4) + wire.U32.pack(1) + wire.U16.pack(len(values))
        return self.ask(wire.QUERY, b"".join([sized[0], parameters, *sized[1:]]))

    def prepare(self, text: str) -> bytes:
        """Prepare a text; give its id."""
        raw = text.encode()
        answer = self.ask(wire.PREPARE, wire.U32.pack(len(raw)) + raw + bytes(4))
        reader = Reader(answer.body)
        assert reader.int() == wire.KIND_PREPARED, answer
        return reader.take(reader.short())

    def answer(self) -> Answer:
        """Take the next answer; events that come before it are kept."""
        while not self._answers:
            self._receive()
        return self._answers.popleft()

    def event(self) -> bytes:
        """Take the next event's body."""
        while not self.events:
            self._receive()
        return self.events.popleft()

    def _receive(self) -> None:
        received = self.link.recv(1 << 16)
        if not received:
            raise ConnectionError("the node closed the connection")
        if self._decoder is None:
            self._data += received
        else:
            self._decoder.feed(received)
            self._data += b"".join(iter(self._decoder.payload, None))
        while len(self._data) >= wire.HEADER_SIZE:
            _, flags, stream, opcode, size = wire.HEADER.unpack_from(self._data)
            end = wire.HEADER_SIZE + size
            if len(self._data) < end:
                return
            body, self._data = self._data[wire.HEADER_SIZE : end], self._data[end:]
            if opcode == wire.EVENT:
                self.events.append(body)
            else:
                self._answers.append(Answer(flags, stream, opcode, body))
