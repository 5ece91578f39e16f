"""Unchanged clients of every protocol, which use what deploy/compose.yaml declares.

As a program it takes the credentials from the node's own variables:
python -m tests.clients.kit.compose_clients HOST write|read|be_refused|stream ...
"""

import os
import sys
import time
from base64 import b64encode
from contextlib import closing
from typing import NamedTuple
from urllib.error import HTTPError
from urllib.request import ProxyHandler, Request, build_opener

import boto3
import pytest
import redis
from botocore.config import Config
from botocore.exceptions import ClientError
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile, NoHostAvailable
from cassandra.policies import DCAwareRoundRobinPolicy
from confluent_kafka import Consumer, KafkaError, Producer

from anel.registry import base_ports
from tests.process.kit.waiting import TIMEOUT_MS, wait_until

TIMEOUT_S = TIMEOUT_MS // 1000
VALUE = "one lamp"
USER = "default"


class Clients(NamedTuple):
    host: str
    ports: dict[str, int]
    password: str
    key_id: str
    secret: str

    def redis(self, kind=redis.Redis):
        return kind(self.host, self.ports["resp"], password=self.password)

    def cql(self):
        profile = ExecutionProfile(
            DCAwareRoundRobinPolicy("datacenter1"), request_timeout=TIMEOUT_S
        )
        return Cluster(
            [self.host],
            port=self.ports["cql"],
            protocol_version=5,
            auth_provider=PlainTextAuthProvider(USER, self.password),
            execution_profiles={EXEC_PROFILE_DEFAULT: profile},
            connect_timeout=TIMEOUT_S,
            control_connection_timeout=TIMEOUT_S,
        )

    def aws(self, service):
        return closing(
            boto3.client(
                service,
                endpoint_url=self.url("aws"),
                aws_access_key_id=self.key_id,
                aws_secret_access_key=self.secret,
                region_name="us-east-1",
                config=Config(proxies={}),
            )
        )

    def kafka(self):
        return {
            "bootstrap.servers": f"{self.host}:{self.ports['kafka']}",
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "PLAIN",
            "sasl.username": USER,
            "sasl.password": self.password,
            "log_level": 0,
        }

    def url(self, door):
        return f"http://{self.host}:{self.ports[door]}"

    def status(self):
        login = b64encode(f"{USER}:{self.password}".encode()).decode()
        return fetch(f"{self.url('http')}/status", {"Authorization": f"Basic {login}"})

    def write(self):
        with self.redis() as client:
            client.set("order", VALUE)
        with self.cql() as cluster:
            cluster.connect().execute(
                "INSERT INTO shop.notes (id, note) VALUES (1, %s)", [VALUE]
            )
        with self.aws("dynamodb") as dynamodb:
            dynamodb.put_item(TableName="orders", Item={"id": {"S": "1"}, "note": {"S": VALUE}})
        with self.aws("s3") as s3:
            s3.put_object(Bucket="uploads", Key="order", Body=VALUE)
        with self.aws("sqs") as sqs:
            queue = sqs.get_queue_url(QueueName="jobs")["QueueUrl"]
            sqs.send_message(QueueUrl=queue, MessageBody=VALUE)
        with self.aws("sns") as sns:
            (topic,) = sns.list_topics()["Topics"]
            sns.publish(TopicArn=topic["TopicArn"], Message=VALUE)
        outcomes, producer = [], Producer(self.kafka())
        producer.produce("events", VALUE, on_delivery=lambda error, _: outcomes.append(error))
        producer.flush(TIMEOUT_S)
        assert outcomes == [None], outcomes

    def read(self):
        for kind in (redis.Redis, redis.RedisCluster):
            with self.redis(kind) as client:
                assert client.get("order") == VALUE.encode()
        with self.cql() as cluster:
            assert cluster.connect().execute("SELECT note FROM shop.notes").one().note == VALUE
        with self.aws("dynamodb") as dynamodb:
            found = dynamodb.get_item(TableName="orders", Key={"id": {"S": "1"}})
            assert found["Item"]["note"] == {"S": VALUE}
        with self.aws("s3") as s3:
            url = s3.generate_presigned_url("get_object", {"Bucket": "uploads", "Key": "order"})
            assert fetch(url) == VALUE.encode()
        with self.aws("sqs") as sqs:
            queue = sqs.get_queue_url(QueueName="jobs")["QueueUrl"]
            assert queue.startswith(self.url("aws"))
            (message,) = sqs.receive_message(QueueUrl=queue, VisibilityTimeout=0)["Messages"]
            assert message["Body"] == VALUE
        group = {"group.id": os.urandom(8).hex(), "auto.offset.reset": "earliest"}
        with closing(Consumer(self.kafka() | group)) as consumer:
            consumer.subscribe(["events"])
            assert consumer.poll(TIMEOUT_S).value() == VALUE.encode()
        assert self.status()

    def stream(self):
        """Produce and consume for five minutes, with clients that never bootstrap again."""
        settings = self.kafka() | {"metadata.recovery.strategy": "none"}
        group = {"group.id": "stream", "auto.offset.reset": "earliest"}
        producer = Producer(settings)
        with closing(Consumer(settings | group)) as consumer:
            consumer.subscribe(["events"])
            for _ in range(600):
                producer.produce("events", VALUE)
                time.sleep(0.5)
                if any(not message.error() for message in consumer.consume(100, 0)):
                    print("received", flush=True)

    def told(self):
        """Return the address to which each of three protocols sends this client."""
        with self.redis() as client:
            ((*_, primary),) = client.execute_command("CLUSTER", "SLOTS")
            sentinel = client.sentinel_get_master_addr_by_name(
                "mymaster", return_responses=True
            )
        assert sentinel[1] == primary[1]
        with self.cql() as cluster:
            query = "SELECT rpc_address, rpc_port FROM system.local WHERE key = 'local'"
            local = cluster.connect().execute(query).one()
        (broker,) = Producer(self.kafka()).list_topics(timeout=TIMEOUT_S).brokers.values()
        return {
            "resp": (primary[0].decode(), primary[1]),
            "cql": tuple(local),
            "kafka": (broker.host, broker.port),
        }

    def be_refused(self):
        """Fail on every port with a wrong password and a wrong secret."""
        self._replace(password="wrong", secret="wrong").fail_to_log_in()

    def fail_to_log_in(self):
        with self.redis() as client, pytest.raises(redis.AuthenticationError):
            client.ping()
        with pytest.raises(NoHostAvailable, match="Bad credentials"), self.cql() as cluster:
            cluster.connect()
        with self.aws("s3") as s3, pytest.raises(ClientError, match="SignatureDoesNotMatch"):
            s3.list_buckets()
        with self.aws("dynamodb") as dynamodb, pytest.raises(ClientError, match="Unrecognized"):
            dynamodb.list_tables()
        codes = []
        producer = Producer(
            self.kafka() | {"error_cb": lambda error: codes.append(error.code())}
        )
        wait_until(lambda: producer.poll(0.05) >= 0 and KafkaError._AUTHENTICATION in codes)
        with pytest.raises(HTTPError, match="401") as refusal:
            self.status()
        refusal.value.close()


def fetch(url, headers=None):
    request = Request(url, headers=headers or {})
    with build_opener(ProxyHandler({})).open(request, timeout=TIMEOUT_S) as response:
        return response.read()


def clients_of(host, variables, ports=None):
    names = ("ANEL_PASSWORD", "ANEL_ACCESS_KEY_ID", "ANEL_SECRET_ACCESS_KEY")
    return Clients(host, ports or base_ports(), *(variables[name] for name in names))


if __name__ == "__main__":
    for step in sys.argv[2:]:
        getattr(clients_of(sys.argv[1], os.environ), step)()
