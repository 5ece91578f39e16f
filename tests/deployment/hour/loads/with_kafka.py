"""Kafka: records go to three partitions, and a consumer group reads and commits them."""

import json
import logging
import os
from contextlib import closing

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, NewTopic

from tests.deployment.hour.loads import load
from tests.process.kit.waiting import wait_until

TOPIC, PARTITIONS = "events", 3
logger = logging.getLogger("librdkafka")
logger.setLevel(logging.INFO)  # A lost connection is logged as FAIL at this level.
logger.addFilter(lambda it: it.levelno > logging.INFO or it.getMessage().startswith("FAIL"))
logger.addHandler(load.NotingHandler())
options = json.loads(os.environ["KAFKA"]) | {
    "socket.timeout.ms": 10_000,
    "socket.connection.setup.timeout.ms": 5_000,
    "error_cb": lambda error: load.note("error", error),
    "logger": logger,
}
reading = options | {"auto.offset.reset": "earliest", "enable.auto.commit": False}
# The ring's first topic may move the groups' coordinators, which a connecting consumer reports.
admin = AdminClient(json.loads(os.environ["KAFKA"]))
admin.create_topics([NewTopic(TOPIC, PARTITIONS)])[TOPIC].result()
# An idempotent producer cannot do without retries, which would hide errors.
producer = Producer(options | {"acks": "all", "retries": 0, "message.timeout.ms": 30_000})
consumer = Consumer(reading | {"group.id": "billing"})
acknowledged, consumed = {}, {}  # Values by partition and offset.


def place_of(record):
    if record.error():
        raise KafkaException(record.error())
    return record.partition(), record.offset()


def produce(number):
    reports = []
    with load.request("Produce") as began:
        producer.produce(
            TOPIC,
            str(number),
            partition=number % PARTITIONS,
            on_delivery=lambda _, record: reports.append(record),
        )
        producer.flush()
        place = place_of(reports[0])
    load.note("set", number, began, timer="delivery")
    load.note("written", number)
    acknowledged[place] = number


def consume():
    record = consumer.poll(1)
    if record is not None:
        place = place_of(record)
        consumed[place] = int(record.value())
        load.note("fired", consumed[place])
        with load.request("OffsetCommit"):
            consumer.commit(record, asynchronous=False)


def has_joined():
    consume()
    return len(consumer.assignment()) == PARTITIONS


def is_drained():
    return acknowledged.keys() <= consumed.keys()


def read_back():
    """Yield the records that the group got, and that are still at their acknowledged offsets."""
    starts = [TopicPartition(TOPIC, each, OFFSET_BEGINNING) for each in range(PARTITIONS)]
    ends = {}
    with closing(
        Consumer(reading | {"group.id": "audit", "enable.partition.eof": True})
    ) as reader:
        reader.assign(starts)
        while len(ends) < PARTITIONS:
            for record in wait_until(lambda: reader.consume(500, 1)):
                if record.error() and record.error().code() == KafkaError._PARTITION_EOF:
                    ends[record.partition()] = record.offset()
                    continue
                place, number = place_of(record), int(record.value())
                if acknowledged.get(place) == consumed.get(place) == number:
                    yield number
    committed = {it.partition: it.offset for it in consumer.committed(starts, load.TIMEOUT_S)}
    load.expect("the group's position", committed, ends)


if __name__ == "__main__":
    producer.list_topics(TOPIC, load.TIMEOUT_S)
    with closing(consumer):
        consumer.subscribe([TOPIC])
        wait_until(has_joined)
        load.run(produce, read_back, consume, is_drained)
