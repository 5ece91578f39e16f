"""Clients for floods: thousands of connections that write to one port, and count each outcome."""

import asyncio
import json
import random
import socket
import time
from collections import Counter
from dataclasses import dataclass
from typing import Literal

from anel.doors.kafka.apis.produce import PRODUCE
from bench import cql_load, dynamodb_load, kafka_load, sqs_load
from bench.collection_load import command
from bench.s3_load import S3_HEADERS

NAME = "flood"  # Of the table, queue, bucket and topics.
KEYS = 5_000
QUIET_PAUSE_S = 0.2
GIVE_UP_S = 5
BACK_OFF_S = 0.1  # The most that a refused client pauses, like an SDK before its first retry.

Outcome = Literal["acknowledged", "refused", "in doubt", "abandoned"]
Address = tuple[str, int]
_CQL_REFUSALS = (0x1000, 0x1001)  # Unavailable and Overloaded.


@dataclass(frozen=True)
class Talk:
    """Writes of one protocol.

    Attributes:
        addresses: Connections take them in turn.
        depth: The requests that a connection sends before it reads their answers.
    """

    addresses: list[Address]
    value_bytes: int = 100
    depth: int = 1

    async def greet(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> bytes:
        """Prepare a new connection; the result is passed to `request`."""
        return b""

    def request(self, connection: int, stream: int, greeting: bytes) -> bytes:
        raise NotImplementedError

    async def outcome(self, reader: asyncio.StreamReader) -> Outcome:
        raise NotImplementedError


def _key() -> bytes:
    return b"key-%d" % (random.random() * KEYS)


class Redis(Talk):
    def request(self, connection: int, stream: int, greeting: bytes) -> bytes:
        key = _key() if self.value_bytes < 1024 else b"large-%d" % (random.random() * 200)
        return command(b"SET", key, random.randbytes(self.value_bytes))

    async def outcome(self, reader: asyncio.StreamReader) -> Outcome:
        line = await reader.readuntil(b"\r\n")
        if line == b"+OK\r\n":
            return "acknowledged"
        return "refused" if b"nothing was done" in line else "in doubt"


class Cql(Talk):
    async def greet(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> bytes:
        text = cql_load.long_string("INSERT INTO bench.bench (k, v) VALUES (?, ?)")
        writer.write(cql_load.frame(cql_load.STARTUP, cql_load.STARTUP_OPTIONS))
        await self._answer(reader)
        writer.write(cql_load.frame(cql_load.PREPARE, text))
        return cql_load.prepared_id((await self._answer(reader))[1])

    def request(self, connection: int, stream: int, greeting: bytes) -> bytes:
        head = cql_load.options("QUORUM", 2)
        values = [len(each).to_bytes(4) + each for each in (_key(), b"v" * self.value_bytes)]
        body = b"".join((greeting, head, *values, cql_load.timestamp()))
        return cql_load.frame(cql_load.EXECUTE, body, stream)

    async def outcome(self, reader: asyncio.StreamReader) -> Outcome:
        opcode, body = await self._answer(reader)
        if opcode == cql_load.RESULT:
            return "acknowledged"
        return "refused" if int.from_bytes(body[:4]) in _CQL_REFUSALS else "in doubt"

    async def _answer(self, reader: asyncio.StreamReader) -> tuple[int, bytes]:
        *_, opcode, size = cql_load.HEADER.unpack(
            await reader.readexactly(cql_load.HEADER.size)
        )
        return opcode, await reader.readexactly(size)


class _Http(Talk):
    async def outcome(self, reader: asyncio.StreamReader) -> Outcome:
        head = await reader.readuntil(b"\r\n\r\n")
        length = dynamodb_load.LENGTH.search(head)
        body = await reader.readexactly(int(length[1]) if length else 0)
        if head.startswith(b"HTTP/1.1 200"):
            return "in doubt" if b"PutRequest" in body else "acknowledged"
        return "refused" if b"nothing was done" in body else "in doubt"


class DynamoDb(_Http):
    """Writes a batch of items, with `value_bytes` in all."""

    def request(self, connection: int, stream: int, greeting: bytes) -> bytes:
        keys = random.sample(range(KEYS), self.value_bytes // 100)
        items = [{"k": {"S": f"{key}"}, "v": {"S": random.randbytes(50).hex()}} for key in keys]
        puts = {"RequestItems": {NAME: [{"PutRequest": {"Item": item}} for item in items]}}
        return dynamodb_load.request(b"BatchWriteItem", json.dumps(puts).encode())


class Sqs(_Http):
    def request(self, connection: int, stream: int, greeting: bytes) -> bytes:
        message = {"QueueUrl": NAME, "MessageBody": "v" * self.value_bytes}
        return sqs_load.encoded("SendMessage", message)


class S3(_Http):
    _HEAD = "".join(f"{name}: {value}\r\n" for name, value in S3_HEADERS.items()).encode()

    def request(self, connection: int, stream: int, greeting: bytes) -> bytes:
        return b"PUT /%s/%s HTTP/1.1\r\nHost: 127.0.0.1\r\n%sContent-Length: %d\r\n\r\n%s" % (
            NAME.encode(), _key(), self._HEAD, self.value_bytes, random.randbytes(self.value_bytes),
        )  # fmt: skip


class Kafka(Talk):
    """Appends batches; the n-th address leads the topic `flood-n`."""

    async def greet(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> bytes:
        return kafka_load.batch_of(max(self.value_bytes, kafka_load.RECORD_BYTES))

    def request(self, connection: int, stream: int, greeting: bytes) -> bytes:
        return kafka_load.produce_frame(f"{NAME}-{connection % len(self.addresses)}", greeting)

    async def outcome(self, reader: asyncio.StreamReader) -> Outcome:
        size = await reader.readexactly(4)
        response = kafka_load.response(
            PRODUCE, size + await reader.readexactly(int.from_bytes(size))
        )
        return (
            "in doubt"
            if response["topics"][0]["partitions"][0]["error_code"]
            else "acknowledged"
        )


class Client:
    """One connection, which is opened again after it was lost or given up."""

    def __init__(self, talk: Talk, number: int, counts: Counter[Outcome]) -> None:
        self._talk, self._number, self._counts = talk, number, counts
        self._link: tuple[asyncio.StreamReader, asyncio.StreamWriter, bytes] | None = None

    async def write(self, timeout_s: float | None) -> bool:
        """Send one round of requests; return whether all were acknowledged."""
        talk, left, acknowledged = self._talk, self._talk.depth, 0
        try:
            async with asyncio.timeout(timeout_s):
                reader, writer, greeting = self._link or await self._open()
                writer.write(
                    b"".join(talk.request(self._number, n, greeting) for n in range(left))
                )
                while left:
                    outcome = await talk.outcome(reader)
                    self._counts[outcome] += 1
                    acknowledged += outcome == "acknowledged"
                    left -= 1
        except (OSError, asyncio.IncompleteReadError) as error:
            self._counts["abandoned" if isinstance(error, TimeoutError) else "in doubt"] += left
            self.close()
        return acknowledged == talk.depth

    def close(self) -> None:
        if self._link is not None:
            self._link[1].transport.abort()
            self._link = None

    async def _open(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter, bytes]:
        addresses = self._talk.addresses
        reader, writer = await asyncio.open_connection(
            *addresses[self._number % len(addresses)]
        )
        writer.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._link = reader, writer, b""
        self._link = reader, writer, await self._talk.greet(reader, writer)
        return self._link


async def flood(client: Client, timeout_s: float | None) -> None:
    """Write without a pause until cancelled."""
    try:
        while True:
            if not await client.write(timeout_s):
                await asyncio.sleep(random.uniform(0, BACK_OFF_S))
    finally:
        client.close()


async def be_quiet(talk: Talk, seconds: float) -> list[float]:
    """Write five times a second, with retries; return how long each write took."""
    client, took, end = Client(talk, 0, Counter()), [], time.monotonic() + seconds
    while (started := time.monotonic()) < end:
        while not await client.write(GIVE_UP_S) and time.monotonic() < started + GIVE_UP_S:
            await asyncio.sleep(BACK_OFF_S)
        took.append(time.monotonic() - started)
        await asyncio.sleep(QUIET_PAUSE_S)
    client.close()
    return took
