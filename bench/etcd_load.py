"""The load generator's etcd: Put and linearizable Range as gRPC calls on plain HTTP/2.

Each connection has one call in flight. Headers enter the server's dynamic table with the first
call and are named by index from then on, as a gRPC library would send them.

Source: RFC 9113 (frames), RFC 7541 (header fields), and etcd's rpc.proto (field numbers).
"""

import random
from collections.abc import Iterator

from bench.load import RECEIVE_BYTES, Connection, Generator, Workload

_DATA, _HEADERS, _SETTINGS, _PING, _WINDOW_UPDATE = 0, 1, 4, 6, 8
_END_STREAM = _ACK = 1
_END_HEADERS = 4
_FRAME_HEAD_BYTES = 9
_POST_HTTP = b"\x83\x86"  # Two entries of the static table.


def _frame(kind: int, flags: int, stream: int, body: bytes = b"") -> bytes:
    return b"%b%c%c%b%b" % (len(body).to_bytes(3), kind, flags, stream.to_bytes(4), body)


def _field(number: int, value: bytes) -> bytes:
    """Encode a protobuf field of fewer than 128 bytes."""
    assert len(value) < 128
    return b"%c%c%b" % (number << 3 | 2, len(value), value)


class EtcdGenerator(Generator):
    """One run of a workload against etcd."""

    def __init__(self, workload: Workload) -> None:
        super().__init__(workload)
        method = b"Range" if workload.operation == "GET" else b"Put"
        headers = {
            b":path": b"/etcdserverpb.KV/" + method,
            b":authority": b"etcd",
            b"content-type": b"application/grpc",
            b"te": b"trailers",
        }
        self._first_headers = _POST_HTTP + b"".join(
            b"\x40%c%b%c%b" % (len(name), name, len(value), value)
            for name, value in headers.items()
        )
        self._headers = _POST_HTTP + bytes(0x80 | 61 + n for n in range(len(headers), 0, -1))
        self._streams = dict.fromkeys(self.connections, -1)
        self._bodies = dict.fromkeys(self.connections, b"")
        window = _frame(_WINDOW_UPDATE, 0, 0, (1 << 30).to_bytes(4))
        for connection in self.connections:
            preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + _frame(_SETTINGS, 0, 0)
            connection.socket.sendall(preface + window)

    def talk(self) -> tuple[Iterator[bytes], bytes]:
        """Return the request messages, and what a good response contains."""
        work = self.workload
        draw = random.Random(work.seed).randrange
        keys = (
            range(work.keys) if work.operation == "FILL" else iter(lambda: draw(work.keys), -1)
        )
        is_read = work.operation == "GET"
        value = b"" if is_read else _field(2, work.value)
        return (_field(1, b"key:%010d" % key) + value for key in keys), work.value * is_read

    def send(self, connection: Connection) -> bool:
        message = next(self.commands, None)
        if message is None:
            return False
        stream = self._streams[connection] = self._streams[connection] + 2
        headers = self._first_headers if stream == 1 else self._headers
        data = b"\0%b%b" % (len(message).to_bytes(4), message)
        return self.send_batch(
            connection,
            [
                _frame(_HEADERS, _END_HEADERS, stream, headers)
                + _frame(_DATA, _END_STREAM, stream, data)
            ],
        )

    def take(self, connection: Connection) -> bool:
        received = connection.socket.recv(RECEIVE_BYTES)
        if not received:
            raise ConnectionError("the server closed a connection under load")
        received, has_ended = connection.received + received, False
        while len(received) >= (end := _FRAME_HEAD_BYTES + int.from_bytes(received[:3])):
            kind, flags, body = received[3], received[4], received[_FRAME_HEAD_BYTES:end]
            received = received[end:]
            if kind == _DATA:
                self._bodies[connection] += body
            elif kind == _HEADERS:
                has_ended = bool(flags & _END_STREAM)
            elif kind in (_SETTINGS, _PING) and not flags & _ACK:
                connection.socket.sendall(_frame(kind, _ACK, 0, body * (kind == _PING)))
        connection.received = received
        if has_ended:
            response, self._bodies[connection] = self._bodies[connection], b""
            if not response or self.reply not in response:  # A failed call has no message.
                self.errors += 1
                self.first_error = self.first_error or repr(response[:200])
            self.answered(connection)
        return has_ended
