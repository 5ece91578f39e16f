"""Appends records to a partition in their order, and leaves no hole after an error."""

from collections.abc import Iterable
from typing import Any

from confluent_kafka import KafkaError, KafkaException, Producer

from anel.cli.copy.endpoint import REPLY_TIMEOUT_S
from anel.cli.copy.kafka_server import POLL_S, Record, Server, refusal

RECORD_BYTES_MAX = 64 << 20  # Far above what brokers are usually set to accept.
_WRITER = {
    "enable.idempotence": True,
    "enable.gapless.guarantee": True,  # No batch is sent after one that has failed.
    "compression.type": "lz4",  # Some records fit a broker's limit only compressed.
    "batch.size": 256 << 10,
    "linger.ms": 20,
    "message.max.bytes": RECORD_BYTES_MAX,
    "queue.buffering.max.kbytes": RECORD_BYTES_MAX >> 10,
    "queue.buffering.max.messages": 10_000,  # Enough to keep five batches in flight.
    "message.timeout.ms": 1000 * REPLY_TIMEOUT_S,
    "delivery.report.only.error": True,
}


class Writer:
    def __init__(self, server: Server) -> None:
        self._server = server
        self._producer: Any = None
        self._errors: list[KafkaError] = []

    def append(self, topic: str, partition: int, records: Iterable[Record]) -> int:
        """Return the number of records, once all are stored. An error leaves only a prefix."""
        if self._producer is None:
            errors = self._errors = []
            callback = {"on_delivery": lambda error, _: errors.append(error)}
            self._producer = Producer(self._server.options | _WRITER | callback)
        count = 0
        try:
            # Without this the library would look for a new topic's leaders only after seconds.
            self._producer.list_topics(topic, REPLY_TIMEOUT_S)
            for _, (key, value, headers, timestamp) in records:
                self._produce(
                    topic, value, key, partition, timestamp=timestamp, headers=headers
                )
                count += 1
                # A broker takes any sequence number from a producer that it does not know yet.
                # If it refused the first batch, it would still store the second.
                if count == 1:
                    self._flush()
            self._flush()
        except KafkaException as failure:
            error = self._errors[0] if self._errors else failure.args[0]
            self._producer.purge(blocking=False)
            self._producer = None  # It accepts nothing after a fatal error.
            if error.code() in (KafkaError._MSG_TIMED_OUT, KafkaError._TRANSPORT):
                raise self._server.silence(error.str()) from failure
            raise refusal(f"partition {partition} is incomplete: {error.str()}") from failure
        return count

    def _produce(self, *words: Any, **options: Any) -> None:
        while True:  # Each queued record is stored or fails within `message.timeout.ms`.
            try:
                self._producer.produce(*words, **options)
                return
            except BufferError:
                self._producer.poll(POLL_S)
                self._check()

    def _flush(self) -> None:
        # Without a limit it would hang after a fatal error.
        while self._producer.flush(POLL_S):
            self._check()
        self._check()

    def _check(self) -> None:
        if self._errors:
            raise KafkaException(self._errors[0])
