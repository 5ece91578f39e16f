"""A real client of every port, with TLS and a login, as applications use a ring of `anel init`.

`write` and `read` go through different machines. As a program, which a test can give host names of
its own: python -m tests.clients.kit.every_port write|read ACCESS_AS_JSON
"""

import json
import ssl
import sys
from base64 import b64encode
from contextlib import closing
from typing import NamedTuple
from urllib.request import HTTPSHandler, ProxyHandler, Request, build_opener

import boto3
import redis
from botocore.config import Config
from cassandra import ConsistencyLevel
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile
from cassandra.policies import DCAwareRoundRobinPolicy
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from anel.registry import base_ports
from tests.process.kit.waiting import TIMEOUT_MS, wait_until

TIMEOUT_S = TIMEOUT_MS // 1000
VALUE = "one lamp"


class Access(NamedTuple):
    """What a client is told. `key` is an access key: its id and its secret."""

    hosts: list[str]
    authority: str
    user: str
    password: str
    key: list[str]
    port_offset: int = 0

    def port(self, door):
        return base_ports()[door] + self.port_offset

    def tls(self):
        return ssl.create_default_context(cafile=self.authority)

    def redis(self, host, kind=redis.Redis):
        login = {"username": self.user, "password": self.password}
        tls = {"ssl": True, "ssl_ca_certs": self.authority, "ssl_check_hostname": True}
        return kind(host, self.port("resp"), socket_timeout=TIMEOUT_S, **login, **tls)

    def cql(self, host, datacenter="datacenter1"):
        profile = ExecutionProfile(
            DCAwareRoundRobinPolicy(datacenter),
            consistency_level=ConsistencyLevel.QUORUM,
            request_timeout=TIMEOUT_S,
        )
        return Cluster(
            [host],
            port=self.port("cql"),
            protocol_version=5,
            auth_provider=PlainTextAuthProvider(self.user, self.password),
            ssl_context=self.tls(),
            ssl_options={"check_hostname": True},
            execution_profiles={EXEC_PROFILE_DEFAULT: profile},
            connect_timeout=TIMEOUT_S,
            control_connection_timeout=TIMEOUT_S,
        )

    def aws(self, host, service):
        session = boto3.Session(*self.key, region_name="us-east-1")
        url, config = f"https://{host}:{self.port('aws')}", Config(proxies={})
        return closing(
            session.client(service, endpoint_url=url, verify=self.authority, config=config)
        )

    def kafka(self, host):
        return {
            "bootstrap.servers": f"{host}:{self.port('kafka')}",
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": self.authority,
            "sasl.mechanism": "PLAIN",
            "sasl.username": self.user,
            "sasl.password": self.password,
        }

    def http(self, host, path, method="GET", body=None):
        login = b64encode(f"{self.user}:{self.password}".encode()).decode()
        url = f"https://{host}:{self.port('http')}{path}"
        request = Request(url, body, {"Authorization": f"Basic {login}"}, method=method)
        opener = build_opener(ProxyHandler({}), HTTPSHandler(context=self.tls()))
        with opener.open(request, timeout=TIMEOUT_S) as response:
            return response.read()


def write(access):
    """Store a value through every port of the first machine."""
    host = access.hosts[0]
    with access.redis(host) as client:
        client.set("order", VALUE)
    with access.cql(host) as cluster:
        session = cluster.connect()
        session.execute(
            "CREATE KEYSPACE shop WITH replication = "
            f"{{'class': 'SimpleStrategy', 'replication_factor': {len(access.hosts)}}}"
        )
        session.execute("CREATE TABLE shop.orders (id int PRIMARY KEY, note text)")
        session.execute("INSERT INTO shop.orders (id, note) VALUES (1, %s)", [VALUE])
    with access.aws(host, "dynamodb") as dynamodb:
        dynamodb.create_table(
            TableName="orders",
            KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )
        dynamodb.put_item(TableName="orders", Item={"id": {"S": "1"}, "note": {"S": VALUE}})
    with access.aws(host, "sqs") as sqs:
        queue = sqs.create_queue(QueueName="orders")["QueueUrl"]
        sqs.send_message(QueueUrl=queue, MessageBody=VALUE)
    outcomes = []
    producer = Producer(access.kafka(host) | {"enable.idempotence": True})
    producer.produce("orders", VALUE, partition=0, on_delivery=lambda e, _: outcomes.append(e))
    producer.flush(TIMEOUT_S)
    assert outcomes == [None], outcomes
    access.http(host, "/kv/notes/order", "PUT", VALUE.encode())


def read(access):
    """Find what `write` stored, through every port of every machine."""
    for host in access.hosts:
        with access.redis(host) as client:
            assert client.get("order") == VALUE.encode()
        with access.cql(host) as cluster:
            session = cluster.connect(wait_for_all_pools=True)
            assert len(session.get_pool_state()) >= len(access.hosts)  # It trusts all nodes.
            assert session.execute("SELECT note FROM shop.orders").one().note == VALUE
        with access.aws(host, "dynamodb") as dynamodb:
            found = dynamodb.get_item(
                TableName="orders", Key={"id": {"S": "1"}}, ConsistentRead=True
            )
            assert found["Item"]["note"] == {"S": VALUE}
        with access.aws(host, "sqs") as sqs:
            assert _peek(sqs) == VALUE
        assert _first_record(access, host) == VALUE.encode()
        assert access.http(host, "/kv/notes/order") == VALUE.encode()
    with access.redis(access.hosts[-1], redis.RedisCluster) as client:
        assert {node.host for node in client.get_nodes()} <= set(access.hosts)
        assert client.get("order") == VALUE.encode()


def _peek(sqs):
    queue = sqs.get_queue_url(QueueName="orders")["QueueUrl"]
    (message,) = wait_until(
        lambda: sqs.receive_message(QueueUrl=queue, VisibilityTimeout=0).get("Messages")
    )
    return message["Body"]


def _first_record(access, host):
    with closing(Consumer(access.kafka(host) | {"group.id": "readers"})) as consumer:
        brokers = consumer.list_topics(timeout=TIMEOUT_S).brokers.values()
        assert {broker.host for broker in brokers} <= set(access.hosts)
        consumer.assign([TopicPartition("orders", 0, OFFSET_BEGINNING)])
        (record,) = consumer.consume(1, TIMEOUT_S)
        assert record.error() is None, record.error()
        return record.value()


if __name__ == "__main__":
    {"write": write, "read": read}[sys.argv[1]](Access(*json.loads(sys.argv[2])))
