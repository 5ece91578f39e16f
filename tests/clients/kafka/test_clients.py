"""Kafka's own clients produce, consume and administer, with their default settings."""

import asyncio
import json
import subprocess
from contextlib import closing

import aiokafka
import confluent_kafka
import kafka
import pytest
from confluent_kafka import admin

from anel.doors.kafka.logs import batches
from tests.clients.kit.installing import needs_java
from tests.kit.kafka import TIMEOUT_S, kcat
from tests.process.kit.waiting import wait_until

VALUES = [b"value %d " % number * 20 for number in range(200)]
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]


@pytest.mark.kcat
def test_kcat_produces_to_a_new_topic_and_consumes_it(bootstrap):
    kcat(bootstrap, "-P", "-t", "lines", "-K:", "-H", "from=kcat", text="a:1\nb:2\n")
    shown = kcat(bootstrap, "-C", "-t", "lines", "-e", "-f", "%o %k %s %h\n")
    assert shown == "0 a 1 from=kcat\n1 b 2 from=kcat\n"
    listed = json.loads(kcat(bootstrap, "-L", "-J", "-t", "lines"))
    assert [broker["id"] for broker in listed["brokers"]] == [0, 1, 2]
    assert len(listed["topics"][0]["partitions"][0]["isrs"]) == 3


def produce_with_confluent(bootstrap, topic, items, **settings):
    failures = []
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, **settings})
    for key, value in items:
        producer.produce(topic, value, key, on_delivery=lambda error, _: failures.append(error))
    assert producer.flush(TIMEOUT_S) == 0
    assert failures == [None] * len(items)


def consume_with_confluent(bootstrap, topic):
    settings = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True}
    settings |= {"bootstrap.servers": bootstrap, "check.crcs": True, "fetch.wait.max.ms": 10}
    found = []
    with closing(confluent_kafka.Consumer(settings)) as consumer:
        consumer.assign(
            [confluent_kafka.TopicPartition(topic, 0, confluent_kafka.OFFSET_BEGINNING)]
        )
        while (message := consumer.poll(TIMEOUT_S)).error() is None:
            found.append((message.key(), message.value()))
    assert message.error().code() == confluent_kafka.KafkaError._PARTITION_EOF
    return found


def test_confluent_kafka_reads_what_compaction_left_in_every_compression(bootstrap, wire):
    items = [(b"%d" % (number % 50), value) for number, value in enumerate(VALUES)]
    topics = {codec: wire.create(cleanup_policy="compact") for codec in CODECS}
    for codec, topic in topics.items():
        settings = {"compression.type": codec, "enable.idempotence": True, "linger.ms": 100}
        produce_with_confluent(bootstrap, topic, items, **settings)
        stored = batches.split(wire.fetch(topic, 0)["records"])
        assert CODECS.index(codec) in [header.attributes & 7 for header, _ in stored]
        assert consume_with_confluent(bootstrap, topic) == items
        wire.configure(topic, max_compaction_lag_ms=1)
    wait_until(lambda: all(len(wire.read(topic)) == 50 for topic in topics.values()))
    for topic in topics.values():
        assert consume_with_confluent(bootstrap, topic) == items[-50:]


@needs_java
@pytest.mark.parametrize("codec", ["lz4", "zstd"])
def test_java_reads_its_own_batches_and_those_that_compaction_has_packed(
    bootstrap, wire, java_compression, codec
):
    def java(action):
        command = [*java_compression, action, bootstrap, topic, codec]
        return subprocess.check_output(command, text=True, timeout=4 * TIMEOUT_S).split()

    topic = wire.create(cleanup_policy="compact")
    java("produce")  # 200 values of 50 keys; the last 50 fill several blocks of LZ4.
    assert java("consume") == [str(number) for number in range(200)]
    wire.configure(topic, max_compaction_lag_ms=1)
    wait_until(lambda: len(wire.read(topic)) == 50)
    stored = batches.split(wire.fetch(topic, 0)["records"])
    assert [(each.attributes & 7, each.record_count) for each, _ in stored] == [
        (CODECS.index(codec), 50)
    ]
    assert java("consume") == [str(number) for number in range(150, 200)]


def test_confluent_kafka_administers_topics(bootstrap):
    client = admin.AdminClient({"bootstrap.servers": bootstrap})

    def result(futures):
        return next(iter(futures.values())).result(TIMEOUT_S)

    result(
        client.create_topics(
            [admin.NewTopic("managed", 2, 3, config={"retention.ms": "90000"})]
        )
    )
    result(client.create_partitions([admin.NewPartitions("managed", 5)]))
    append = admin.ConfigEntry(
        "cleanup.policy", "compact", incremental_operation=admin.AlterConfigOpType.APPEND
    )
    resource = admin.ConfigResource("topic", "managed", incremental_configs=[append])
    result(client.incremental_alter_configs([resource]))
    settings = result(client.describe_configs([admin.ConfigResource("topic", "managed")]))
    changed = {name: entry.value for name, entry in settings.items() if not entry.is_default}
    assert changed == {"cleanup.policy": "delete,compact", "retention.ms": "90000"}
    assert result(client.describe_configs([admin.ConfigResource("broker", "1")]))[
        "num.partitions"
    ]
    described = result(client.describe_topics(confluent_kafka.TopicCollection(["managed"])))
    assert len(described.partitions) == 5
    assert len(client.describe_cluster().result(TIMEOUT_S).nodes) == 3
    result(client.delete_topics(["managed"]))
    assert "managed" not in client.list_topics(timeout=TIMEOUT_S).topics


def test_kafka_python_produces_consumes_and_seeks_by_time(bootstrap):
    with closing(kafka.KafkaAdminClient(bootstrap_servers=bootstrap)) as client:
        client.create_topics({"timed": {"num_partitions": 1, "replication_factor": 1}})
    with closing(
        kafka.KafkaProducer(bootstrap_servers=bootstrap, compression_type="gzip")
    ) as producer:
        sent = [
            producer.send("timed", value, timestamp_ms=10 * n + 10)
            for n, value in enumerate(VALUES)
        ]
        assert [each.get(TIMEOUT_S).offset for each in sent] == list(range(len(VALUES)))
    partition = kafka.TopicPartition("timed", 0)
    with closing(kafka.KafkaConsumer(bootstrap_servers=bootstrap)) as consumer:
        consumer.assign([partition])
        consumer.seek(
            partition, consumer.offsets_for_times({partition: 1_005})[partition].offset
        )
        assert [next(consumer).value for _ in range(100)] == VALUES[100:]


@pytest.mark.parametrize("codec", ["snappy", "lz4"])
def test_aiokafka_produces_and_consumes(bootstrap, wire, codec):
    topic = wire.create(partitions=3, cleanup_policy="compact")  # So that the broker unpacks.

    async def run():
        async with aiokafka.AIOKafkaProducer(
            bootstrap_servers=bootstrap, enable_idempotence=True, compression_type=codec
        ) as producer:
            await asyncio.gather(
                *[await producer.send(topic, value, value) for value in VALUES]
            )
        async with aiokafka.AIOKafkaConsumer(
            topic, bootstrap_servers=bootstrap, auto_offset_reset="earliest"
        ) as consumer:
            return [(await consumer.getone()).value for _ in VALUES]

    assert sorted(asyncio.run(asyncio.wait_for(run(), TIMEOUT_S))) == sorted(VALUES)
