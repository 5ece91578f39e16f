"""Modelled clients of the doors that speak HTTP, which answer a connection's requests in order."""

import json
import re
import socket
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import cached_property
from typing import NamedTuple

from tests.clients.dynamodb.kit.wire import HEADERS
from tests.comparison.modelled import TIMEOUT_S, ModelledClient
from tests.comparison.run import Disturbed

# Anel's codes for what the ring failed to do, and AWS's for a node that is overloaded.
_FAILED = re.compile(rb"\bX\d+\b|Throttl|SlowDown")


class Request(NamedTuple):
    method: str
    target: str
    body: bytes
    headers: Mapping[str, str]

    def __repr__(self) -> str:
        own = {name: value for name, value in self.headers.items() if name not in HEADERS}
        return f"{self.method} {self.target} {own} {self.body[:1_000]!r}"

    def encode(self) -> bytes:
        headers = {"Host": "127.0.0.1", **self.headers}
        if "Transfer-Encoding" not in headers:
            headers["Content-Length"] = str(len(self.body))
        lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        return f"{self.method} {self.target} HTTP/1.1\r\n{lines}\r\n".encode() + self.body


class Response(NamedTuple):
    status: int
    headers: dict[str, str]
    body: bytes

    @property
    def document(self):
        """The JSON of a success, or else the code of AWS's error."""
        found = json.loads(self.body)
        return found if self.status == 200 else found["__type"].rpartition("#")[2]


def signed(service: str) -> dict[str, str]:
    """Return the headers of a request to AWS's port, on a ring without passwords."""
    return {name: value.replace("dynamodb", service) for name, value in HEADERS.items()}


def json_request(service: str, target: str, document: object) -> Request:
    headers = {"X-Amz-Target": target, **signed(service)}
    return Request("POST", "/", json.dumps(document).encode(), headers)


class Connection:
    def __init__(self, address: tuple[str, int]) -> None:
        self._socket = socket.create_connection(address, TIMEOUT_S)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._input = self._socket.makefile("rb")

    def close(self) -> None:
        self._input.close()
        self._socket.close()

    def send(self, requests: Sequence[Request]) -> None:
        self._socket.sendall(b"".join(request.encode() for request in requests))

    def receive(self, request: Request) -> Response:
        if not (status_line := self._input.readline()):
            raise Disturbed(f"the node closed the connection before it answered {request!r}")
        lines = (line.decode().partition(":") for line in iter(self._input.readline, b"\r\n"))
        headers = {name.lower(): value.strip() for name, _, value in lines}
        size = 0 if request.method == "HEAD" else int(headers.get("content-length", 0))
        response = Response(int(status_line.split()[1]), headers, self._input.read(size))
        if response.status >= 400 and _FAILED.search(response.body):
            raise Disturbed(f"{request!r} got {response.body!r}")
        if response.status >= 500 and request.method == "HEAD":  # It has no body to say why.
            raise Disturbed(f"{request!r} got {response.status}")
        return response


class HttpClient(ModelledClient):
    port = "aws"

    def connect(self, node: int) -> Connection:
        connection = Connection(self.run.address(self.port, node))
        self.callback(connection.close)
        return connection

    @cached_property
    def _connections(self) -> list[Connection]:
        return [self.connect(node) for node in range(self.run.kind.nodes)]

    @cached_property
    def _sender(self) -> ThreadPoolExecutor:
        """A node stops reading while its answers are not read, so another thread sends."""
        sender = ThreadPoolExecutor(1)
        self.callback(sender.shutdown, wait=False)
        return sender

    def exchange(self, node: int, requests: Sequence[Request]) -> Iterator[Response]:
        connection = self._connections[node]
        sent = self._sender.submit(connection.send, requests)
        yield from map(connection.receive, requests)
        sent.result()
