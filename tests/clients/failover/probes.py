"""Default clients of every door, each of which repeats one request at a light pace."""

import os
import threading
import time
from collections import Counter
from contextlib import closing
from functools import partial
from itertools import count, pairwise
from typing import NamedTuple

import redis
from cassandra import ConsistencyLevel
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import Cluster
from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from tests.clients.kit.every_port import TIMEOUT_S

PAUSE_S = 0.5
PARTITIONS = 6
WAKE_S = 3  # Less than the period at which a blocked command looks again by itself.
LARGE = bytes(range(256)) * 400  # It becomes a part file, and takes the bulk lane.


class Attempt(NamedTuple):
    began_s: float
    ended_s: float
    error: str


class Probe(threading.Thread):
    """Repeats a request, which gets a new number each time, and keeps the outcomes.

    Args:
        kind: The column of the table to which it counts.
    """

    def __init__(self, kind, name, request, pause_s=PAUSE_S):
        super().__init__(daemon=True, name=f"{kind} {name}")
        self.kind, self._request, self._pause_s = kind, request, pause_s
        self.attempts = []
        self.is_over = threading.Event()

    def run(self):
        for number in count():
            began_s, error = time.monotonic(), ""
            try:
                self._request(number)
            except Exception as raised:  # noqa: BLE001 - The test judges it.
                error = f"{type(raised).__name__}: {raised}"[:200]
            self.attempts.append(Attempt(began_s, time.monotonic(), error))
            if self.is_over.wait(self._pause_s):
                return

    def is_served_since(self, since_s):
        return any(each.began_s > since_s and not each.error for each in self.attempts)

    def errors(self, since_s):
        return Counter(it.error for it in self.attempts if it.error and it.began_s > since_s)

    def longest_wait_s(self, since_s):
        """Return the longest time from asking, through any errors, to being served."""
        served_s = [it.ended_s for it in self.attempts if it.ended_s > since_s and not it.error]
        asked_s = since_s - self._pause_s
        return max(b - a for a, b in pairwise([asked_s, *served_s])) - self._pause_s


def _redis(stack, access, host, kind=redis.Redis):
    options = {"username": access.user, "password": access.password, "ssl": True}
    client = kind(host, access.port("resp"), ssl_ca_certs=access.authority, **options)
    return stack.enter_context(client)


def redis_probes(stack, access):
    def set_and_get(client, name, number):
        client.set(name, number)
        assert int(client.get(name)) == number

    clients = {host: _redis(stack, access, host) for host in access.hosts}
    clients["cluster"] = _redis(stack, access, access.hosts[0], redis.RedisCluster)
    return [
        Probe("Redis", name, partial(set_and_get, it, name)) for name, it in clients.items()
    ]


def waiting_probes(stack, access, ends):
    """Push and publish at each of two hosts, and wait at the other. `ends` returns those hosts."""
    clients = {host: _redis(stack, access, host) for host in access.hosts}

    def pop(way, number):
        source, target = (clients[host] for host in ends()[::way])
        key, pool = f"jobs {way} {number}", target.connection_pool
        waiter = pool.get_connection()
        try:
            waiter.send_command("BLPOP", key, WAKE_S)
            time.sleep(0.7)  # It has looked, and has tried to subscribe at all nodes.
            source.rpush(key, number)
            assert waiter.read_response(), "BLPOP timed out"
        except BaseException:
            waiter.disconnect()
            raise
        finally:
            pool.release(waiter)

    def hear(way, subscribers, number):
        source, target = ends()[::way]
        clients[source].publish(f"news {way}", number)
        while message := subscribers[target].get_message(timeout=WAKE_S):
            if message["type"] == "message" and int(message["data"]) == number:
                return
        raise AssertionError("a message was not heard")

    probes = []
    for way, name in ((1, "forth"), (-1, "back")):
        subscribers = {host: stack.enter_context(it.pubsub()) for host, it in clients.items()}
        for each in subscribers.values():
            each.subscribe(f"news {way}")
        probes.append(Probe("BLPOP", name, partial(pop, way), pause_s=0.1))
        probes.append(Probe("Pub/sub", name, partial(hear, way, subscribers)))
    return probes


def cql_probes(stack, access):
    cluster = Cluster(
        access.hosts,
        port=access.port("cql"),
        auth_provider=PlainTextAuthProvider(access.user, access.password),
        ssl_context=access.tls(),
        ssl_options={"check_hostname": True},
    )
    session = stack.enter_context(cluster).connect(wait_for_all_pools=True)
    copies = "{'class': 'SimpleStrategy', 'replication_factor': 3}"
    session.execute(f"CREATE KEYSPACE shop WITH replication = {copies}", timeout=TIMEOUT_S)
    for table in ("plain", "claims"):
        text = f"CREATE TABLE shop.{table} (k int PRIMARY KEY, v int)"
        session.execute(text, timeout=TIMEOUT_S)

    def probe(kind, name, text):
        statement = session.prepare(text)
        statement.consistency_level = ConsistencyLevel.QUORUM
        return Probe(kind, name, lambda n: session.execute(statement, (n, n + 1)), pause_s=0.2)

    insert = "INSERT INTO shop.plain (k, v) VALUES (?, 0)"
    return [
        probe("CQL read", "rows", "SELECT v FROM shop.plain WHERE k IN (?, ?)"),
        probe("CQL write", "row", "INSERT INTO shop.plain (k, v) VALUES (?, ?)"),
        probe("CQL write", "batch", f"BEGIN BATCH {insert}; {insert}; APPLY BATCH"),
        probe("CQL IF", "row", "INSERT INTO shop.claims (k, v) VALUES (?, ?) IF NOT EXISTS"),
    ]


def aws_probes(stack, access):
    def put_item(client, _name, number):
        client.put_item(TableName="items", Item={"k": {"N": str(number)}})

    def put_and_get(client, name, number):
        client.put_object(Bucket="photos", Key=f"{name}/{number}", Body=LARGE)
        assert (
            client.get_object(Bucket="photos", Key=f"{name}/{number}")["Body"].read() == LARGE
        )

    def send_and_receive(client, name, number):
        client.send_message(QueueUrl=queues[name], MessageBody=str(number))
        found = client.receive_message(QueueUrl=queues[name], WaitTimeSeconds=WAKE_S)
        receipt = found["Messages"][0]["ReceiptHandle"]
        client.delete_message(QueueUrl=queues[name], ReceiptHandle=receipt)

    requests = {"DynamoDB": put_item, "S3": put_and_get, "SQS": send_and_receive}
    clients = {
        (kind, host): stack.enter_context(access.aws(host, kind.lower()))
        for kind in requests
        for host in access.hosts
    }
    clients["S3", access.hosts[0]].create_bucket(Bucket="photos")
    clients["DynamoDB", access.hosts[0]].create_table(
        TableName="items",
        KeySchema=[{"AttributeName": "k", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "k", "AttributeType": "N"}],
        BillingMode="PAY_PER_REQUEST",
    )
    queues = {
        host: clients["SQS", host].create_queue(QueueName=f"jobs{at}")["QueueUrl"]
        for at, host in enumerate(access.hosts)
    }
    return [
        Probe(kind, host, partial(requests[kind], client, host), pause_s=1)
        for (kind, host), client in clients.items()
    ]


class KafkaClients:
    """An idempotent, a transactional and ever new producers, and a group that reads them all."""

    def __init__(self, stack, access):
        servers = ",".join(f"{host}:{access.port('kafka')}" for host in access.hosts)
        options = access.kafka(access.hosts[0]) | {"bootstrap.servers": servers, "log_level": 0}
        admin = AdminClient(options)
        admin.create_topics([NewTopic("orders", PARTITIONS)])["orders"].result(TIMEOUT_S)
        new_producer = partial(Producer, options | {"enable.idempotence": True})
        producer = new_producer()
        self._transactional = Producer(options | {"transactional.id": "orders"})
        self._transactional.init_transactions(TIMEOUT_S)
        reading = {"auto.offset.reset": "earliest", "enable.auto.commit": False}
        consumer = Consumer(options | reading | {"group.id": "readers"})
        self._consumer = stack.enter_context(closing(consumer))
        self._consumer.subscribe(["orders"])
        self._acknowledged, self._offsets = [], {}
        self.probes = [
            Probe("Kafka", "producer", lambda n: self._produce(producer, "old", n, LARGE)),
            Probe("Kafka", "new", lambda n: self._produce(new_producer(), "new", n, b""), 2),
            Probe("Kafka", "transactions", self._transact),
            Probe("Kafka", "group", self._consume),
        ]

    def _produce(self, producer, name, number, value):
        outcomes, key = [], f"{name} {number}"
        producer.produce(
            "orders", value, key, number % PARTITIONS, lambda error, _: outcomes.append(error)
        )
        producer.flush(TIMEOUT_S)
        assert outcomes == [None], outcomes
        self._acknowledged.append(key)

    def _transact(self, number):
        producer, key = self._transactional, f"transaction {number}"
        producer.begin_transaction()
        try:
            producer.produce("orders", os.urandom(8), key, number % PARTITIONS)
            producer.commit_transaction()
        except KafkaException as error:
            if error.args[0].txn_requires_abort():
                producer.abort_transaction()
            raise
        self._acknowledged.append(key)

    def _consume(self, _):
        first = self._consumer.poll(10)
        assert first is not None, "no record arrived"
        for each in (first, *self._consumer.consume(100, 0)):
            assert each.error() is None, each.error()
            places = self._offsets.setdefault(each.key().decode(), set())
            places.add((each.partition(), each.offset()))
        self._consumer.commit(asynchronous=False)

    def acknowledged(self):
        return list(self._acknowledged)

    def not_read_once(self, keys):
        return [key for key in keys if len(self._offsets.get(key, ())) != 1]
