"""Clients that send the bytes of each protocol to a simulated ring, and wait for the reply.

They never retry: an error ends the run.
"""

import json
import re
import struct
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from io import BytesIO
from itertools import count
from typing import Any

from anel.data.consistency import ConsistencyLevel
from anel.doors.cql.protocol import wire
from anel.doors.kafka.codec import Api, Message
from anel.doors.kit.door import OpenDoor
from anel.doors.resp.protocol.reply import bulks
from anel.simulation.ring import SimulatedRing
from anel.simulation.workloads.kafka_wire import error_in
from anel.simulation.workloads.redis_logs import parse
from anel.simulation.world import World

TIMEOUT_MS = 20_000
_CQL_VERSION = 4
_HAS_VALUES = 1
_TARGETS = {"dynamodb": "DynamoDB_20120810", "sqs": "AmazonSQS"}
_CONTENT_LENGTH = re.compile(rb"content-length: (\d+)", re.IGNORECASE)
_END = "end of the pipeline"


class WrongReplyError(Exception):
    """A request has failed, or its reply is not the one that the live data calls for."""


class _Connection:
    """Implements `anel.doors.kit.door.Connection`, and is the client's end of it."""

    client = "127.0.0.1:1"
    own_address = ("127.0.0.1", 2)
    buffer_bytes = 0

    def __init__(self, world: World, door: OpenDoor) -> None:
        self._world = world
        self._received = b""
        self._is_closed = False
        self.session = door.session(self)

    def exchange(self, request: bytes, is_whole: Callable[[bytes], bool]) -> bytes:
        self._received = b""
        self.session.receive(request)
        if not self._world.run(TIMEOUT_MS, lambda: self._is_closed or is_whole(self._received)):
            raise WrongReplyError(f"{request[:200]!r} was not answered")
        if self._is_closed:
            raise WrongReplyError(
                f"the node closed a connection after {self._received[:200]!r}"
            )
        return self._received

    def write(self, data: bytes) -> None:
        self._received += data

    def is_secure(self) -> bool:
        return False

    def flush(self) -> None:
        pass

    def pause_if_away(self) -> None:
        pass

    def before_logout(self) -> None:
        pass

    def has_client_left(self) -> bool:
        return False

    def close(self) -> None:
        self._is_closed = True

    abort = close


class Clients:
    """Sends each request on a new connection.

    Attributes:
        through: The index of the node that takes the requests.
    """

    def __init__(self, ring: SimulatedRing) -> None:
        self._ring = ring
        self._calls = count()
        self.through = 0

    def now_ms(self) -> int:
        return self._ring.now_ms()

    @contextmanager
    def _connect(self, door: str) -> Iterator[_Connection]:
        connection = _Connection(
            self._ring.world, self._ring.machines[self.through].doors[door]
        )
        yield connection
        connection.session.closed()

    def redis(self, *commands: Sequence[object]) -> Any:
        """Send a pipeline, and return its last reply."""
        request = b"".join(
            bulks([str(word).encode() for word in words])
            for words in (*commands, ("ECHO", _END))
        )
        ending = f"{_END}\r\n".encode()
        with self._connect("resp") as connection:
            source = BytesIO(connection.exchange(request, lambda data: data.endswith(ending)))
        replies = [parse(source) for _ in commands]
        for words, reply in zip(commands, replies, strict=True):
            if isinstance(reply, Exception):
                raise WrongReplyError(f"{words[0]} failed: {reply}")
        return replies[-1]

    def cql(self, statement: str, *values: int | bytes) -> bytes:
        """Run a statement with bound values at QUORUM, and return the body of its result."""
        options = b"\0\1" + wire.string("CQL_VERSION") + wire.string("3.0.0")
        bound = (each.to_bytes(4) if isinstance(each, int) else each for each in values)
        flags = struct.pack(">HBH", ConsistencyLevel.QUORUM, _HAS_VALUES, len(values))
        query = b"".join(
            (wire.long_bytes(statement.encode()), flags, *map(wire.long_bytes, bound))
        )
        with self._connect("cql") as connection:
            for opcode, body in ((wire.STARTUP, options), (wire.QUERY, query)):
                head = wire.HEADER.pack(_CQL_VERSION, 0, 0, opcode, len(body))
                reply = connection.exchange(head + body, _is_whole_cql)
        _, _, _, opcode, _ = wire.HEADER.unpack_from(reply)
        if opcode != wire.RESULT:
            raise WrongReplyError(f"{statement[:80]} failed: {reply[wire.HEADER_SIZE :]!r}")
        return reply[wire.HEADER_SIZE :]

    def aws(self, service: str, operation: str, **request: object) -> Any:
        """Call DynamoDB or SQS."""
        headers = {
            "X-Amz-Target": f"{_TARGETS[service]}.{operation}",
            "Content-Type": "application/x-amz-json-1.0",
        }
        return json.loads(self._http(service, "POST /", headers, json.dumps(request).encode()))

    def s3(self, method: str, path: str, body: bytes = b"") -> bytes:
        headers = {"X-Amz-Content-Sha256": "UNSIGNED-PAYLOAD"}
        return self._http("s3", f"{method} {path}", headers, body)

    def _http(self, service: str, line: str, headers: dict[str, str], body: bytes) -> bytes:
        scope = f"ageing/20200101/us-east-1/{service}/aws4_request"
        headers = headers | {
            "Host": "localhost",
            "Authorization": f"AWS4-HMAC-SHA256 Credential={scope}, SignedHeaders=host, Signature=0",
            "Amz-Sdk-Invocation-Id": f"{next(self._calls):036}",
            "Content-Length": str(len(body)),
        }
        fields = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        with self._connect("aws") as connection:
            request = f"{line} HTTP/1.1\r\n{fields}\r\n".encode() + body
            reply = connection.exchange(request, _is_whole_http)
        head, _, content = reply.partition(b"\r\n\r\n")
        if not head.startswith(b"HTTP/1.1 2"):
            raise WrongReplyError(f"{headers.get('X-Amz-Target', line)} failed: {content!r}")
        return content

    def kafka(self, api: Api, version: int | None = None, /, **request: object) -> Message:
        version = api.usual_version if version is None else version
        tags = b"\0" * (version >= api.flexible)
        head = struct.pack(">hhih", api.key, version, 0, 0) + tags
        frame = b"".join((head, *api.request.encode(version, request)))
        with self._connect("kafka") as connection:
            reply = connection.exchange(len(frame).to_bytes(4) + frame, _is_whole_kafka)
        response = api.response.decode(version, reply, 8 + len(tags))
        if code := error_in(response):
            raise WrongReplyError(f"{api.name} failed with the error code {code}")
        return response


def _is_whole_cql(data: bytes) -> bool:
    size = wire.HEADER_SIZE
    return len(data) >= size and len(data) - size >= wire.HEADER.unpack_from(data)[-1]


def _is_whole_http(data: bytes) -> bool:
    end = data.find(b"\r\n\r\n")
    if end < 0:
        return False
    length = _CONTENT_LENGTH.search(data, 0, end)
    return length is None or len(data) - end - 4 >= int(length[1])


def _is_whole_kafka(data: bytes) -> bool:
    return len(data) >= 4 + int.from_bytes(data[:4])
