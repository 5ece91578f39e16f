"""A client of each of the five protocols, which writes new keys and checks that none is lost.

Each writer is created once and knows only the service's name, so it has to get over every fault by
itself. The acknowledged keys are kept in the ring's folder, where a later run finds them.
"""

import json
import threading
import uuid
from collections import Counter
from contextlib import ExitStack, closing
from itertools import count

import urllib3
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer, TopicPartition

from tests.deployment.kubernetes.release import eventually

PAUSE_S = 0.5
TIMEOUT_S = 10
READ_S = 60
WRITES_TO_RESUME = 5
ERROR_CHARS = 160


class Redis:
    def __init__(self, access, stack):
        self._client = stack.enter_context(access.redis(access.hosts[0]))
        self._client.get_connection_kwargs()["socket_timeout"] = TIMEOUT_S

    def write(self, key):
        self._client.set(key, key)

    def read(self, keys):
        return {value.decode() for value in self._client.mget(keys) if value}


class Cql:
    def __init__(self, access, stack):
        cluster = stack.enter_context(access.cql(access.hosts[0]))
        cluster.ssl_options["server_hostname"] = access.hosts[0]
        self._session = cluster.connect()
        self._session.execute(
            "CREATE KEYSPACE IF NOT EXISTS checked WITH replication = "
            "{'class': 'SimpleStrategy', 'replication_factor': 3}"
        )
        self._session.execute("CREATE TABLE IF NOT EXISTS checked.kept (k text PRIMARY KEY)")

    def write(self, key):
        self._session.execute("INSERT INTO checked.kept (k) VALUES (%s)", [key], TIMEOUT_S)

    def read(self, _):
        return {row.k for row in self._session.execute("SELECT k FROM checked.kept")}


class Aws:
    def __init__(self, access, stack):
        self._client = stack.enter_context(access.aws(access.hosts[0], "dynamodb"))
        if "kept" not in self._client.list_tables()["TableNames"]:
            self._client.create_table(
                TableName="kept",
                KeySchema=[{"AttributeName": "k", "KeyType": "HASH"}],
                AttributeDefinitions=[{"AttributeName": "k", "AttributeType": "S"}],
                BillingMode="PAY_PER_REQUEST",
            )

    def write(self, key):
        self._client.put_item(TableName="kept", Item={"k": {"S": key}})

    def read(self, _):
        pages = self._client.get_paginator("scan").paginate(
            TableName="kept", ConsistentRead=True
        )
        return {item["k"]["S"] for page in pages for item in page["Items"]}


class Kafka:
    def __init__(self, access, _):
        options = access.kafka(access.hosts[0]) | {"log_level": 0}
        self._producer = Producer(options | {"enable.idempotence": True})
        self._options = options | {"group.id": "kept"}

    def write(self, key):
        outcomes = []
        self._producer.produce(
            "kept", key, partition=0, on_delivery=lambda e, _: outcomes.append(e)
        )
        self._producer.flush(TIMEOUT_S)
        if outcomes != [None]:
            raise KafkaException(*outcomes)

    def read(self, keys):
        # librdkafka can deadlock in an idle consumer whose partition has changed its leader.
        with closing(Consumer(self._options)) as consumer:
            consumer.assign([TopicPartition("kept", 0, OFFSET_BEGINNING)])
            found = set()
            while not found >= set(keys) and (record := consumer.poll(READ_S)) is not None:
                if record.error():
                    raise KafkaException(record.error())
                found.add(record.value().decode())
        return found


class Http:
    """Writes files. One node alone acknowledges a write to a multi-value map, and may lose it."""

    def __init__(self, access, stack):
        login = urllib3.make_headers(basic_auth=f"{access.user}:{access.password}")
        pool = urllib3.HTTPSConnectionPool(
            access.hosts[0], 8500, timeout=TIMEOUT_S, headers=login, ca_certs=access.authority
        )
        self._pool = stack.enter_context(pool)

    def write(self, key):
        response = self._pool.request("PUT", f"/files/kept/{key}", body=key)
        if response.status >= 300:
            raise OSError(response.status, response.data)

    def read(self, keys):
        return {self._pool.request("GET", f"/files/kept/{key}").data.decode() for key in keys}


KINDS = {kind.__name__: kind for kind in (Redis, Cql, Aws, Kafka, Http)}


def check_keys(clients, acknowledged):
    """Fail unless each client reads all keys that were acknowledged to a client of its kind."""
    for kind, client in clients.items():
        keys = acknowledged[kind][:]
        assert keys
        lost = set(keys) - client.read(keys)
        assert not lost, f"{kind} has lost {len(lost)} of {len(keys)} keys: {sorted(lost)[:5]}"


class Clients(ExitStack):
    """The five clients, each writing from a thread of its own while the block lasts."""

    def __init__(self, ring, access):
        super().__init__()
        self._file = ring.folder / "acknowledged.json"
        kept = json.loads(self._file.read_text()) if self._file.exists() else {}
        self.acknowledged = {kind: kept.get(kind, []) for kind in KINDS}
        self._errors = Counter()
        self._is_stopped = threading.Event()
        self._clients = {name: kind(access, self) for name, kind in KINDS.items()}
        self.callback(lambda: self._file.write_text(json.dumps(self.acknowledged)))
        for kind in KINDS:
            thread = threading.Thread(target=self._write, args=[kind], daemon=True)
            thread.start()
            self.callback(thread.join)
        self.callback(self._is_stopped.set)

    def _write(self, kind):
        prefix = uuid.uuid4().hex[:8]
        for number in count():
            if self._is_stopped.wait(PAUSE_S):
                return
            try:
                self._clients[kind].write(key := f"{prefix}-{number}")
            except Exception as error:  # noqa: BLE001 - Whatever a client would meet counts.
                self._errors[f"{kind} {type(error).__name__}: {error}"[:ERROR_CHARS]] += 1
            else:
                self.acknowledged[kind].append(key)

    def check(self):
        """Wait until every client writes again, and then read all that was acknowledged."""
        before = self._counts()

        def stuck():
            return [
                k for k, now in self._counts().items() if now < before[k] + WRITES_TO_RESUME
            ]

        eventually(lambda: not stuck(), lambda: f"{stuck()} do not resume: {self._errors}")
        check_keys(self._clients, self.acknowledged)
        print(f"\nacknowledged so far: {self._counts()}; failed: {dict(self._errors)}")
        self._errors.clear()

    def _counts(self):
        return {kind: len(keys) for kind, keys in self.acknowledged.items()}
