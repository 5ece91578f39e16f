"""The events of the orders, in a Kafka topic of the ring. Neither side knows where the other runs."""

import json
import os
import time
from collections.abc import Iterator
from contextlib import closing, suppress
from functools import cached_property

from kafka import KafkaConsumer, KafkaProducer
from kafka.errors import KafkaError

TOPIC = "ordered"
TIMEOUT_S = 5
RETRY_S = 1


class Publisher:
    """Connects when the first order comes."""

    @cached_property
    def _producer(self) -> KafkaProducer:
        return KafkaProducer(bootstrap_servers=_servers(), max_block_ms=TIMEOUT_S * 1000)

    def publish(self, number: str, items: list[str]) -> None:
        """Return once the topic has the event."""
        sent = self._producer.send(TOPIC, json.dumps(items).encode(), number.encode())
        sent.get(TIMEOUT_S)


def follow() -> Iterator[tuple[str, list[str]]]:
    """Yield the number and the items of every order, from the first one on, for ever."""
    while True:
        with suppress(KafkaError):  # The ring is away; the events wait.
            consumer = KafkaConsumer(
                TOPIC, bootstrap_servers=_servers(), auto_offset_reset="earliest"
            )
            with closing(consumer):
                yield from ((each.key.decode(), json.loads(each.value)) for each in consumer)
        time.sleep(RETRY_S)


def _servers() -> list[str]:
    return os.environ["RING_KAFKA"].split(",")
