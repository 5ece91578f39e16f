"""The load generator's Kafka: prepared frames, since a client costs more CPU than the server.

An operation is one batch of about `Workload.value_bytes`. SET and FILL append one in each request,
and GET fetches a MiB of them at a time from the first `Workload.keys`.
"""

import itertools
import random
import time
from collections import deque
from collections.abc import Iterator
from functools import cache

from anel.doors.kafka.apis.fetch import FETCH
from anel.doors.kafka.apis.produce import PRODUCE
from anel.doors.kafka.codec import Api, Message
from anel.doors.kafka.logs import batches, records
from anel.limits import MIB
from bench.load import Connection, Generator, Workload

RECORD_BYTES = 200
_HEADER_BYTES = 9  # Of a response in a flexible version, with its size.


def frame(api: Api, request: Message) -> bytes:
    """Write a request in its usual version, which is flexible."""
    version = api.usual_version
    header = b"%b%b\0\0\0\1\0\5bench\0" % (api.key.to_bytes(2), version.to_bytes(2))
    body = b"".join((header, *api.request.encode(version, request)))
    return len(body).to_bytes(4) + body


def response(api: Api, received: bytes) -> Message:
    return api.response.decode(api.usual_version, received, _HEADER_BYTES)


@cache
def batch_of(size_bytes: int) -> bytes:
    """Return an uncompressed batch of random records; one record if it has 200 bytes."""
    chance, count = random.Random(7), size_bytes // RECORD_BYTES
    now_ms = time.time_ns() // 1_000_000  # Kafka soon deletes records with old timestamps.
    value_bytes = (size_bytes - batches.HEADER_SIZE) // count - 10
    some = [
        records.Record(n, now_ms, None, chance.randbytes(value_bytes)) for n in range(count)
    ]
    return records.pack(batches.Header(last_offset_delta=count - 1), some)


def produce_frame(topic: str, batch: bytes) -> bytes:
    topics = [{"name": topic, "partitions": [{"records": batch}]}]
    return frame(PRODUCE, {"acks": -1, "timeout_ms": 30_000, "topics": topics})


def fetch_frames(workload: Workload, offsets: deque[int]) -> Iterator[bytes]:
    """Yield a fetch for each offset, which the caller adds before it takes the frame."""
    while True:
        partition = {"fetch_offset": offsets.popleft(), "max_bytes": MIB}
        topics = [{"name": workload.table, "partitions": [partition]}]
        yield frame(
            FETCH, {"max_wait_ms": 500, "min_bytes": 1, "max_bytes": MIB, "topics": topics}
        )


class KafkaGenerator(Generator):
    """Counts a response as right if its partition has no error and, for a fetch, some batches."""

    def talk(self) -> tuple[Iterator[bytes], bytes]:
        workload = self.workload
        batch = batch_of(workload.value_bytes)
        if workload.operation == "GET":
            # Consumers begin far apart, and each goes on where its last response has ended.
            self._each_batch = workload.value_bytes // RECORD_BYTES
            apart = workload.keys // workload.connections * self._each_batch
            self._offsets = deque(number * apart for number in range(workload.connections))
            return fetch_frames(workload, self._offsets), batch
        frames = itertools.repeat(produce_frame(workload.table, batch))
        return itertools.islice(
            frames, workload.keys if workload.operation == "FILL" else None
        ), batch

    def take(self, connection: Connection) -> bool:
        received = connection.socket.recv(2 * MIB)
        if not received:
            raise ConnectionError("the server closed a connection under load")
        received = connection.received = connection.received + received
        if len(received) < 4 + int.from_bytes(received[:4]):
            return False
        api = FETCH if self.workload.operation == "GET" else PRODUCE
        partition = response(api, received)["topics"][0]["partitions"][0]
        if api is FETCH:
            connection.wanted = len(partition["records"]) // len(self.reply)
            number = int.from_bytes(partition["records"][:8]) // self._each_batch
            following = (number + connection.wanted) % self.workload.keys
            self._offsets.append(following * self._each_batch)
        if partition["error_code"] or not connection.wanted:
            self.errors += 1
            self.first_error = self.first_error or repr(partition)[:200]
        connection.received = b""
        self.answered(connection)
        return True
