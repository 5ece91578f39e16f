"""Fills a Kafka cluster with the cases that a copy finds hard, and reads back all that it has."""

import time
from collections import defaultdict
from contextlib import closing, suppress
from hashlib import blake2b
from random import Random

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
    OffsetSpec,
)

from tests.clients.copy.kit import processes
from tests.clients.copy.kit.peers import SECRET
from tests.process.kit.waiting import wait_until

DAY_MS = 86_400_000
TIMEOUT_S = 120
SETTINGS = {  # Each that a copy keeps, with a value that is nobody's default.
    "cleanup.policy": "compact,delete",
    "retention.ms": str(90 * DAY_MS),
    "retention.bytes": str(1 << 40),
    "max.message.bytes": "2000000",
    "message.timestamp.type": "LogAppendTime",
    "message.timestamp.before.max.ms": str(50 * DAY_MS),
    "message.timestamp.after.max.ms": str(2 * DAY_MS),
    "delete.retention.ms": str(3 * DAY_MS),
    "min.compaction.lag.ms": str(DAY_MS),
    "max.compaction.lag.ms": str(4 * DAY_MS),
}


def _result(answers):
    (answer,) = answers.values()
    return answer.result(TIMEOUT_S)


class Cluster:
    """A client of one cluster. With an authority, it logs in over TLS."""

    def __init__(self, port, authority=None):
        self.address = f"127.0.0.1:{port}"
        self.options = {"bootstrap.servers": self.address, "log_level": 0}
        self._url = f"kafka://{self.address}/{{}}"
        if authority:
            self._url = (
                f"kafkas://{processes.SUPERUSER}:{SECRET}@{self.address}/{{}}?ca={authority}"
            )
            self.options |= {
                "security.protocol": "SASL_SSL",
                "ssl.ca.location": authority,
                "sasl.mechanism": "PLAIN",
                "sasl.username": processes.SUPERUSER,
                "sasl.password": SECRET,
            }
        self.admin = AdminClient(self.options)
        self._errors = []
        self._producer = self.producer({"enable.idempotence": True})

    def url(self, topic=""):
        return self._url.format(topic)

    def producer(self, options):
        return Producer(
            self.options
            | {"compression.type": "zstd", "message.max.bytes": 64 << 20, "linger.ms": 10}
            | {"on_delivery": lambda error, _, errors=self._errors: errors.append(error)}
            | {"delivery.report.only.error": True, "queue.buffering.max.messages": 0}
            | options
        )

    def create(self, topic, partitions=1, settings=None):
        _result(self.admin.create_topics([NewTopic(topic, partitions, config=settings or {})]))
        # If the library asks for offsets before Kafka lists the topic, it keeps finding no leader.
        wait_until(lambda: topic in self.topics())
        wait_until(lambda: all(self.end(topic, each) == 0 for each in range(partitions)))
        self._producer.list_topics(topic, TIMEOUT_S)

    def delete(self, topic):
        _result(self.admin.delete_topics([topic]))

    def clear(self):
        # A producer would create its topics again when it refreshes their metadata.
        self._producer = self.producer({"enable.idempotence": True})
        for topic in self.topics():
            self.delete(topic)
        wait_until(lambda: not self.topics())

    def change(self, topic, settings):
        entries = [
            ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
            for name, value in settings.items()
        ]
        resource = ConfigResource("topic", topic, incremental_configs=entries)
        _result(self.admin.incremental_alter_configs([resource]))

    def send(self, topic, records, partition=0):
        """Produce records, each given as its value or as the arguments of `produce`."""
        for each in records:
            arguments = each if isinstance(each, dict) else {"value": each}
            self._producer.produce(topic, partition=partition, **arguments)
        assert not self._producer.flush(TIMEOUT_S)
        assert not self._errors

    def trim(self, topic, offset):
        _result(self.admin.delete_records([TopicPartition(topic, 0, offset)]))

    def commit(self, group, topic, offset, metadata=""):
        def is_stored():  # Kafka creates the topic of offsets on its first use.
            position = TopicPartition(topic, 0, offset, metadata)
            request = ConsumerGroupTopicPartitions(group, [position])
            with suppress(KafkaException):
                answer = _result(self.admin.alter_consumer_group_offsets([request]))
                return not answer.topic_partitions[0].error

        wait_until(is_stored)

    def topics(self):
        listed = self.admin.list_topics(timeout=TIMEOUT_S).topics
        return {
            name: len(topic.partitions)
            for name, topic in listed.items()
            if name not in ("__consumer_offsets", "__transaction_state")
        }

    def leader_port(self, topic):
        listed = self.admin.list_topics(topic, TIMEOUT_S)
        return listed.brokers[listed.topics[topic].partitions[0].leader].port

    def end(self, topic, partition=0):
        """Return a partition's next offset, or -1 if it does not exist yet."""
        asked = {TopicPartition(topic, partition): OffsetSpec.latest()}
        try:
            return _result(self.admin.list_offsets(asked)).offset
        except KafkaException:
            return -1

    def settings(self, topic):
        entries = _result(self.admin.describe_configs([ConfigResource("topic", topic)]))
        return {name: entries[name].value for name in SETTINGS}

    def positions(self, topic):
        found = defaultdict(dict)
        for group in self.admin.list_consumer_groups().result(TIMEOUT_S).valid:
            if not group.group_id:  # A test leaves one, which the library cannot name.
                continue
            request = ConsumerGroupTopicPartitions(group.group_id)
            for each in _result(
                self.admin.list_consumer_group_offsets([request])
            ).topic_partitions:
                if each.topic == topic and each.offset >= 0:
                    found[each.partition][group.group_id] = each.offset, each.metadata or ""
        return found

    def records(self, topic, partition=0):
        """Return the offsets, keys and digests of committed records. A tombstone has no digest."""
        options = {"group.id": "judge", "enable.auto.commit": False, "fetch.wait.max.ms": 10}
        options |= {"enable.partition.eof": True, "fetch.queue.backoff.ms": 10}
        found = []
        with closing(Consumer(self.options | options)) as consumer:
            consumer.list_topics(topic, TIMEOUT_S)
            consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING)])
            while not (record := consumer.poll(TIMEOUT_S)).error():
                value, rest = record.value(), (record.headers(), record.timestamp()[1])
                digest = blake2b(repr(rest).encode() + (value or b""), digest_size=8).digest()
                found.append((record.offset(), record.key(), value is None, digest))
            assert record.error().code() == KafkaError._PARTITION_EOF
        return found

    def snapshot(self, topics=None):
        """Return what a copy must keep. A position is given by how many records it has to read."""
        found = {}
        for topic, partitions in self.topics().items():
            if topics is not None and topic not in topics:
                continue
            found[topic] = settings = self.settings(topic)
            positions = self.positions(topic)
            for partition in range(partitions):
                records = self.records(topic, partition)
                if "compact" in settings["cleanup.policy"]:
                    last = {record[1]: record for record in records}
                    records = sorted(record for record in last.values() if not record[2])
                unread = {
                    group: (sum(record[0] >= offset for record in records), metadata)
                    for group, (offset, metadata) in positions[partition].items()
                }
                found[topic, partition] = [record[1:] for record in records], unread
        return found


def fill(cluster):
    """Create the topics that every target must take."""
    now_ms = int(1000 * time.time())
    unbounded = {"message.timestamp.after.max.ms": str(2**63 - 1), "retention.ms": "-1"}
    cluster.create("odd", 3, unbounded)  # Its last partition stays empty.
    words = (None, b"", b"\0\xff", b"same", b"same")
    cluster.send(
        "odd", [{"key": k, "value": v, "timestamp": now_ms} for k in words for v in words]
    )
    headers = [("a", b"1"), ("a", None), ("a", b""), ("", b"x"), ("é", b"\xff\0"), ("a", b"1")]
    cluster.send("odd", [{"value": b"headers", "headers": headers}])
    times_ms = (1, now_ms + 400 * DAY_MS)
    cluster.send("odd", [{"value": b"time", "timestamp": each} for each in times_ms], 1)
    cluster.commit("beyond", "odd", 1000, "its metadata")

    cluster.create("__settings", 1, SETTINGS)
    cluster.send("__settings", [{"key": b"k", "value": b"appended", "timestamp": 5}])

    cluster.create("timeless")
    cluster.send("timeless", [{"value": b"without a time", "timestamp": -1}])

    cluster.create("compressible.replica")
    cluster.send("compressible.replica", [b"before", b"x" * (8 << 20), b"after"])

    cluster.create("trimmed")
    cluster.send("trimmed", map(str, range(100)))
    for group, offset in (("behind", 10), ("connect-sink", 70), ("finished", 100)):
        cluster.commit(group, "trimmed", offset)
    cluster.trim("trimmed", 40)

    _fill_transactions(cluster)
    _fill_compacted(cluster)


def _fill_transactions(cluster):
    cluster.create("transactions")
    producer = cluster.producer({"transactional.id": "filler"})
    producer.init_transactions(TIMEOUT_S)
    producer.list_topics("transactions", TIMEOUT_S)
    for number in range(6):  # Each has five records and a marker. Every other one is aborted.
        producer.begin_transaction()
        for each in range(5):
            producer.produce("transactions", f"{number} {each}", partition=0)
        producer.flush(TIMEOUT_S)
        (producer.abort_transaction if number % 2 else producer.commit_transaction)(TIMEOUT_S)
    wait_until(lambda: cluster.end("transactions") == 36)
    for group, offset in {
        "connect-sink": 14,
        "at-a-marker": 5,
        "among-aborted": 8,
        "before-the-last-marker": 29,
        "finished": 36,
    }.items():
        cluster.commit(group, "transactions", offset)


def _fill_compacted(cluster):
    prompt = {"segment.ms": "100", "min.cleanable.dirty.ratio": "0.01"}
    prompt |= {"max.compaction.lag.ms": "1000", "delete.retention.ms": "1000"}
    cluster.create("compacted", 1, prompt | {"cleanup.policy": "compact"})
    for turn in range(4):
        cluster.send(
            "compacted",
            [
                {"key": f"key {n}", "value": None if turn == 3 and n % 2 else f"turn {turn}"}
                for n in range(10 * turn, 50)
            ],
        )
    cluster.commit("connect-sink", "compacted", 55)


def fill_many(cluster, topic, count):
    """Create a topic of three partitions, with records of 200 bytes that compress by half."""
    cluster.create(topic, 3)
    random = Random(count)
    for partition in range(3):
        records = (
            {"key": str(n), "value": random.randbytes(100).hex(), "headers": [("h", b"1")]}
            for n in range(partition, count, 3)
        )
        cluster.send(topic, records, partition)
    cluster.commit("halfway", topic, count // 6)
