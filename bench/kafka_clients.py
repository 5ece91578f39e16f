"""What a MiB costs a real producer's and a real consumer's server, beside a warmed Apache Kafka.

The clients are confluent-kafka's. Rings answer an append after its fsync, and the broker never
waits for one. The consumer checks every record.
"""

import argparse
import random
import time
from collections.abc import Callable, Iterator
from functools import cache, partial
from itertools import count
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from anel.limits import KIB, MIB
from bench.measuring import least
from bench.processes import cpu_s
from bench.servers import Server, kafka_broker, ring

RECORD_BYTES = 1_000
RECORDS = 48_000  # More than a node caches, or keeps in rows.
SETTINGS: dict[str, dict[str, Any]] = {
    "librdkafka's": {},
    "Java's": {"batch.size": 16 * KIB, "enable.idempotence": True},
}
WARM_UP_ROUNDS = 4  # So that the JVM compiles its code.
AFTERWARDS_S = 1.5  # A log's rows move into parts a second after they have grown too many.
WAIT_S = 120
_topic_numbers = count()

type Figures = dict[str, float]


def kafka_clients(folder: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Measure a ring of one node, in turns with the broker, and then a ring of three."""
    with kafka_broker(folder) as peer, ring(folder, 1, replication=1) as node:
        for settings in SETTINGS.values():
            for _ in range(WARM_UP_ROUNDS if peer else 0):
                assert peer is not None
                _round(peer, settings)
        yield from _compare([node, peer] if peer else [node], options.rounds)
    with ring(folder, 3, replication=3) as nodes:
        yield from _compare([nodes], options.rounds)


def kafka_client_line(result: dict[str, Any]) -> str:
    peer = result["peer"]
    ratio = f"  {peer['cpu_us'] / result['cpu_us']:.2f} of Kafka" if peer else ""
    return (
        f"RF {result['copies']}, {result['what']:8}{result['batches']:13} batches"
        f"{result['mib_per_s']:7,.0f} MiB/s  {result['cpu_us'] / 1_000:6.2f} ms CPU a MiB{ratio}"
    )


def _compare(servers: list[Server], rounds: int) -> Iterator[dict[str, Any]]:
    for name, settings in SETTINGS.items():
        turns = [[_round(server, settings) for server in servers] for _ in range(rounds)]
        for what in ("produce", "consume"):
            own, *others = (
                least([each[what] for each in of_server])
                for of_server in zip(*turns, strict=True)
            )
            shape = {"what": what, "copies": len(servers[0].pids), "batches": name}
            yield {**shape, **own, "peer": others[0] if others else None}


def _round(server: Server, settings: dict[str, Any]) -> dict[str, Figures]:
    """Fill a new topic, read it, and delete it."""
    address = {"bootstrap.servers": "{}:{}".format(*server.kafka[0])}
    admin, topic = AdminClient(address), f"clients-{next(_topic_numbers)}"
    admin.create_topics([NewTopic(topic, 1)])[topic].result(WAIT_S)
    figures = {
        "produce": _measure(server, partial(_produce, address | settings, topic), AFTERWARDS_S),
        "consume": _measure(server, partial(_consume, address, topic), 0),
    }
    admin.delete_topics([topic])[topic].result(WAIT_S)
    time.sleep(AFTERWARDS_S)  # Or the next round would pay for the deletion.
    return figures


def _measure(server: Server, work: Callable[[], None], afterwards_s: float) -> Figures:
    before_s, started = cpu_s(server.pids), time.perf_counter()
    work()
    took_s = time.perf_counter() - started
    time.sleep(afterwards_s)
    mib = RECORDS * RECORD_BYTES / MIB
    return {"mib_per_s": mib / took_s, "cpu_us": (cpu_s(server.pids) - before_s) / mib * 1e6}


@cache
def _values() -> list[bytes]:
    chance = random.Random(7)
    return [chance.randbytes(RECORD_BYTES) for _ in range(RECORDS)]


def _produce(settings: dict[str, Any], topic: str) -> None:
    errors: list[object] = []
    reports = {"delivery.report.only.error": True, "on_delivery": lambda e, _: errors.append(e)}
    producer = Producer(settings | reports)
    for value in _values():
        producer.produce(topic, value, partition=0)
    if (unsent := producer.flush(WAIT_S)) or errors:
        raise RuntimeError(f"{unsent} records were not sent, and these failed: {errors[:1]}")


def _consume(settings: dict[str, Any], topic: str) -> None:
    # By default, the client stops fetching for a second whenever its queue is full.
    own = {"group.id": topic, "enable.auto.commit": False, "fetch.queue.backoff.ms": 10}
    consumer, values = Consumer(settings | own), _values()
    consumer.assign([TopicPartition(topic, 0, 0)])
    try:
        for offset in range(0, RECORDS, 1_000):
            found = [each.value() for each in consumer.consume(1_000, WAIT_S)]
            if found != values[offset : offset + 1_000]:
                raise RuntimeError(f"the records from offset {offset} on are wrong or missing")
    finally:
        consumer.close()
