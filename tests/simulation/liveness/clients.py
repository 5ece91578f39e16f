"""Clients of the wire protocols. They never retry, and report each request to the ledger."""

import asyncio
import json
import re
import shlex
from io import BytesIO

from anel.simulation.workloads.kafka_wire import error_in
from tests.kit.kafka import request_frame
from tests.simulation.pairs.scenes import cql
from tests.simulation.pairs.scenes.kafka import _APIS

_TIMEOUT_MS = 6_000


class RequestError(Exception):
    pass


class Link(asyncio.Protocol):
    """A connection to a random node, which is opened again when it is next used.

    A subclass has a `door`, and a `parse` that takes one reply from a stream.
    """

    def __init__(self, run):
        self.run, self.transport = run, None
        self.node = run.random.choice(run.stage.lasting_nodes())

    def connection_made(self, transport):
        self.transport, self._data, self._replies = transport, b"", asyncio.Queue()

    def connection_lost(self, _):
        self.transport = None
        self._replies.put_nowait(RequestError("connection lost"))

    def data_received(self, data):
        self._data += data
        while self._data:
            try:
                reply = self.parse(source := BytesIO(self._data))
            except EOFError:
                return
            self._data = source.read()
            self.take(reply)

    def take(self, reply):
        self._replies.put_nowait(reply)

    async def greet(self):
        pass

    async def open(self):
        if self.transport is None:
            address = self.run.stage.address(self.node, self.door)
            try:
                await self.run.stage.network.connect("client", address, lambda: self)
            except OSError as error:
                raise RequestError(repr(error)) from error
            await self.greet()

    async def exchange(self, kind, data, wait=0, count=1, refusal=None):
        """Send a request, and return the last of its replies.

        Args:
            wait: How much longer than others it may take.
            refusal: Words of the one error that it may get without a complaint.
        """
        began, error = self.run.now(), None
        try:
            async with asyncio.timeout((wait + _TIMEOUT_MS) / 1_000):
                await self.open()
                self.transport.write(data)
                for _ in range(count):
                    if isinstance(reply := await self._replies.get(), RequestError):
                        raise reply
        except (RequestError, TimeoutError) as raised:
            error = str(raised) or "no answer"
        is_allowed = error and refusal and refusal in error
        fault = None if is_allowed else error
        self.run.ledger.answered(f"request {kind}", began, self.run.now(), fault, wait)
        if error:
            if self.transport:
                self.transport.abort()
            raise RequestError(error)
        return reply


def _read(source, size):
    if len(data := source.read(size)) < size:
        raise EOFError
    return data


class Redis(Link):
    door = "resp"

    def __init__(self, run, database=0, greeting="PING", on_push=None):
        super().__init__(run)
        self._greeting, self._on_push = f"HELLO 3; SELECT {database}; {greeting}", on_push

    async def greet(self):
        await self(self._greeting)

    def parse(self, source):
        if not (line := source.readline().decode()).endswith("\r\n"):
            raise EOFError
        kind, text = line[0], line[1:-2]
        if kind in "*>%~":
            items = [self.parse(source) for _ in range(int(text) * (1 + (kind == "%")))]
            errors = (each for each in items if isinstance(each, RequestError))
            return tuple(items) if kind == ">" else next(errors, items)
        if kind in "$=":
            return _read(source, int(text) + 2)[:-2].decode()
        if kind == "-":
            return RequestError(text)
        return None if kind == "_" else text

    def take(self, reply):
        is_push = isinstance(reply, tuple) and "subscribe" not in reply[0]
        if is_push:
            self._on_push(*reply[1:])
        else:
            super().take(reply)

    async def __call__(self, text, wait=0, refusal=None):
        """Send a pipeline, whose commands semicolons separate; return the last reply."""
        commands, data = text.split(";"), ""
        for command in commands:
            words = shlex.split(command) if '"' in command else command.split()
            data += f"*{len(words)}\r\n" + "".join(
                f"${len(word)}\r\n{word}\r\n" for word in words
            )
        kind = commands[0].split()[0] + (" pipeline" if len(commands) > 1 else "")
        return await self.exchange(kind, data.encode(), wait, len(commands), refusal)


class Cql(Link):
    door = "cql"

    async def greet(self):
        await self.exchange("CQL STARTUP", cql.DOOR.greeting[0].data)

    def parse(self, source):
        head = _read(source, 9)
        reply = cql._parse(head + _read(source, int.from_bytes(head[5:])))
        return RequestError(reply) if reply.startswith("error") else reply

    async def __call__(self, text, wait=0):
        kind = f"CQL {text.split()[0]}" + " IF" * (" IF " in text)
        return await self.exchange(kind, cql.query(text).data, wait)


class Aws(Link):
    door = "aws"

    def parse(self, source):
        head = source.getvalue().partition(b"\r\n\r\n")[0]
        _read(source, len(head) + 4)
        length = re.search(rb"content-length: (\d+)", head.lower())
        body = _read(source, int(length[1]) if length else 0).decode()
        if head[9:12] >= b"300":
            return RequestError(body)
        return json.loads(body) if body.startswith("{") else body


class Kafka(Link):
    door = "kafka"

    def parse(self, source):
        api, version = self._asked
        data = _read(source, int.from_bytes(_read(source, 4)))
        reply = api.response.decode(version, data, 4 + (version >= api.flexible))
        return RequestError(f"code {code}") if (code := error_in(reply)) else reply

    async def __call__(self, name, version=None, wait=0, **request):
        api = _APIS[name]
        self._asked = api, version or api.usual_version
        return await self.exchange(name, request_frame(api, self._asked[1], request), wait)
