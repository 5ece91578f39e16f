"""A real client of every port that keeps writing, and remembers what was acknowledged."""

import threading
from collections import Counter
from contextlib import ExitStack, closing
from itertools import count

from cassandra import ConsistencyLevel
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile
from cassandra.policies import RoundRobinPolicy
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from anel.env import address_text
from tests.acceptance.clients import TIMEOUT_S
from tests.acceptance.samples.aws import client as aws_client
from tests.process.kit.waiting import wait_until

NAME = "ledger"
_PAUSE_S = 0.1


class Redis:
    def __init__(self, clients):
        self._client = clients.redis()

    def write(self, key):
        self._client.set(f"{NAME}:{key}", key)

    def read(self, keys):
        return {key for key in keys if self._client.get(f"{NAME}:{key}") == key.encode()}


class Cql:
    """It uses all nodes, and so depends on the ring's events."""

    def __init__(self, clients):
        profile = ExecutionProfile(
            RoundRobinPolicy(),
            consistency_level=ConsistencyLevel.QUORUM,
            request_timeout=TIMEOUT_S,
        )
        self.cluster = Cluster(
            [clients.address("cql")],
            protocol_version=5,
            execution_profiles={EXEC_PROFILE_DEFAULT: profile},
            connect_timeout=TIMEOUT_S,
            control_connection_timeout=TIMEOUT_S,
            topology_event_refresh_window=0.1,
        )
        clients.callback(self.cluster.shutdown)
        self._session = self.cluster.connect()

    def create(self):
        self._session.execute(
            f"CREATE KEYSPACE {NAME} WITH replication = "
            "{'class': 'SimpleStrategy', 'replication_factor': 3}"
        )
        self._session.execute(f"CREATE TABLE {NAME}.keys (k text PRIMARY KEY)")

    def write(self, key):
        self._session.execute(f"INSERT INTO {NAME}.keys (k) VALUES (%s)", [key])

    def read(self, _):
        return {row.k for row in self._session.execute(f"SELECT k FROM {NAME}.keys")}


class DynamoDb:
    def __init__(self, clients):
        self._client = aws_client(clients)

    def create(self):
        self._client.create_table(
            TableName=NAME,
            KeySchema=[{"AttributeName": "k", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "k", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )

    def write(self, key):
        self._client.put_item(TableName=NAME, Item={"k": {"S": key}})

    def read(self, _):
        pages = self._client.get_paginator("scan").paginate(TableName=NAME, ConsistentRead=True)
        return {item["k"]["S"] for page in pages for item in page["Items"]}


class S3:
    def __init__(self, clients):
        self._client = aws_client(clients, "s3")

    def create(self):
        self._client.create_bucket(Bucket=NAME)

    def write(self, key):
        self._client.put_object(Bucket=NAME, Key=key, Body=key.encode())

    def read(self, _):
        pages = self._client.get_paginator("list_objects_v2").paginate(Bucket=NAME)
        return {each["Key"] for page in pages for each in page["Contents"]}


class Kafka:
    """It writes to the leaders that the ring names."""

    def __init__(self, clients):
        self._config = {
            "bootstrap.servers": address_text(clients.address("kafka")),
            "log_level": 0,
        }
        self.producer = Producer(self._config | {"enable.idempotence": True})

    def write(self, key):
        errors = []
        self.producer.produce(NAME, key, partition=0, on_delivery=lambda e, _: errors.append(e))
        self.producer.flush(TIMEOUT_S)
        assert errors == [None], errors

    def read(self, _):
        log = TopicPartition(NAME, 0, OFFSET_BEGINNING)
        with closing(Consumer(self._config | {"group.id": NAME})) as consumer:
            _, end = consumer.get_watermark_offsets(log, TIMEOUT_S)
            consumer.assign([log])
            return {record.value().decode() for record in consumer.consume(end, TIMEOUT_S)}


class Http:
    def __init__(self, clients):
        self._clients = clients

    def write(self, key):
        self._clients.http("PUT", f"/kv/{NAME}/{key}", key.encode())

    def read(self, keys):
        answers = {key: self._clients.http("GET", f"/kv/{NAME}/{key}") for key in keys}
        return {key for key, answer in answers.items() if answer.body == key.encode()}


PORTS = (Redis, Cql, DynamoDb, S3, Kafka, Http)


class EveryPortLoad(ExitStack):
    """Writes through one node's ports until the end of the block.

    Attributes:
        writers: The clients, by class.
        acknowledged: The keys that each has written.
        failures: How many of each one's writes got an error, as some do when a node dies.
    """

    def __init__(self, clients):
        super().__init__()
        self.enter_context(clients)
        self.writers = {kind: kind(clients) for kind in PORTS}
        self.acknowledged = {kind: [] for kind in PORTS}
        self.failures = Counter()
        self._is_stopped = threading.Event()
        for kind in (Cql, DynamoDb, S3):
            self.writers[kind].create()
        for kind in PORTS:
            thread = threading.Thread(target=self._write, args=(kind,))
            thread.start()
            self.callback(thread.join)
        self.callback(self._is_stopped.set)

    def _write(self, kind):
        for key in map(str, count()):
            try:
                self.writers[kind].write(key)
            except Exception:  # noqa: BLE001 - `go_on` fails if a port does not recover.
                self.failures[kind.__name__] += 1
            else:
                self.acknowledged[kind].append(key)
            if self._is_stopped.wait(_PAUSE_S):
                return

    def go_on(self, writes=5):
        """Wait until every client has had some more writes acknowledged."""
        wanted = {kind: len(keys) + writes for kind, keys in self.acknowledged.items()}
        wait_until(
            lambda: all(len(self.acknowledged[kind]) >= wanted[kind] for kind in PORTS),
            showing=lambda: self.failures,
        )

    def lost(self, clients):
        """Return the acknowledged keys that new clients of some node cannot read."""
        with clients:
            wanted = {kind: set(keys) for kind, keys in self.acknowledged.items()}
            missing = {kind: keys - kind(clients).read(keys) for kind, keys in wanted.items()}
        return {kind.__name__: keys for kind, keys in missing.items() if keys}
