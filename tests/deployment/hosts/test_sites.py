"""A ring that `anel init` set up in three sites serves every port without any one of them.

`make hosts` runs it, as root: docs/howto/run-in-several-sites.md, played by a program.
"""

import json
from contextlib import ExitStack, closing

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from tests.clients.kit.every_port import TIMEOUT_S, Access
from tests.deployment.hosts.network import CLIENTS_HOST, address_of, cut, mend, name_of, network
from tests.process.kit.init_machine import PASSWORD, USER, InitMachine, succeed
from tests.process.kit.waiting import wait_until

# The first three machines take all copies, before the other sites exist.
SITES = ["lisbon", "lisbon", "lisbon", "paris", "oslo"]
HOSTS = range(len(SITES))
KEYS = [f"key{number}" for number in range(12)]  # Enough for every set of replicas.


class Ports:
    """Real clients, which write through one machine and read through another."""

    def __init__(self, access):
        self._access = access

    def create(self, host):
        """Create what the clients use."""
        access, address = self._access, address_of(host)
        with access.aws(address, "dynamodb") as dynamodb:
            dynamodb.create_table(
                TableName="orders",
                KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
                AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
                BillingMode="PAY_PER_REQUEST",
            )
        with access.aws(address, "s3") as s3:
            s3.create_bucket(Bucket="orders")

    def serve(self, writer, reader, value):
        self._cql(writer, reader, value)
        for port in (self._redis, self._dynamodb, self._s3, self._sqs, self._kafka, self._http):
            port(address_of(writer), address_of(reader), value)

    def _redis(self, writer, reader, value):
        with self._access.redis(writer) as writing, self._access.redis(reader) as reading:
            for key in KEYS:
                writing.set(key, value)
                assert reading.get(key) == value.encode()

    def _cql(self, writer, reader, value):
        """A new keyspace also needs the ring's log."""
        factors = ", ".join(f"'{site}': 1" for site in dict.fromkeys(SITES))
        with self._access.cql(address_of(writer), SITES[writer]) as cluster:
            cluster.max_schema_agreement_wait = 0  # The driver would wait for the lost site.
            session = cluster.connect()
            session.execute(
                f"CREATE KEYSPACE {value} WITH replication = "
                f"{{'class': 'NetworkTopologyStrategy', {factors}}}"
            )
            session.execute(f"CREATE TABLE {value}.t (id text PRIMARY KEY)")
            for key in KEYS:
                insert = f"INSERT INTO {value}.t (id) VALUES (%s) IF NOT EXISTS"
                assert session.execute(insert, [key]).was_applied
        with self._access.cql(address_of(reader), SITES[reader]) as cluster:
            rows = cluster.connect().execute(f"SELECT id FROM {value}.t")
            assert {row.id for row in rows} == set(KEYS)

    def _dynamodb(self, writer, reader, value):
        aws = self._access.aws
        with aws(writer, "dynamodb") as writing, aws(reader, "dynamodb") as reading:
            for key in KEYS:
                name = {"id": {"S": key}}
                writing.put_item(TableName="orders", Item=name | {"note": {"S": value}})
                found = reading.get_item(TableName="orders", Key=name, ConsistentRead=True)
                assert found["Item"]["note"] == {"S": value}

    def _s3(self, writer, reader, value):
        with (
            self._access.aws(writer, "s3") as writing,
            self._access.aws(reader, "s3") as reading,
        ):
            for key in KEYS:
                writing.put_object(Bucket="orders", Key=key, Body=value.encode())
                assert (
                    reading.get_object(Bucket="orders", Key=key)["Body"].read()
                    == value.encode()
                )

    def _sqs(self, writer, reader, value):
        aws = self._access.aws
        with aws(writer, "sqs") as writing, aws(reader, "sqs") as reading:
            queue = writing.create_queue(QueueName=value)["QueueUrl"]
            writing.send_message(QueueUrl=queue, MessageBody=value)
            (message,) = wait_until(
                lambda: reading.receive_message(QueueUrl=queue).get("Messages")
            )
            assert message["Body"] == value

    def _kafka(self, writer, reader, value):
        outcomes = []
        producer = Producer(self._access.kafka(writer) | {"enable.idempotence": True})
        producer.produce(value, value, partition=0, on_delivery=lambda e, _: outcomes.append(e))
        producer.flush(TIMEOUT_S)
        assert outcomes == [None]
        with closing(Consumer(self._access.kafka(reader) | {"group.id": value})) as consumer:
            consumer.assign([TopicPartition(value, 0, OFFSET_BEGINNING)])
            (record,) = consumer.consume(1, TIMEOUT_S)
            assert (record.error(), record.value()) == (None, value.encode())

    def _http(self, writer, reader, value):
        self._access.http(writer, f"/kv/notes/{value}", "PUT", value.encode())
        assert self._access.http(reader, f"/kv/notes/{value}") == value.encode()


def test_every_port_serves_while_any_one_of_three_sites_is_cut_off(tmp_path, monkeypatch):
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    folder = tmp_path / "ring"
    (tmp_path / "sites.toml").write_text('leader_datacenter = "paris"')
    words = [f"{address_of(host)}@{SITES[host]}" for host in HOSTS]
    succeed("init", "--folder", folder, "--config", tmp_path / "sites.toml", *words)
    with network(len(SITES)), ExitStack() as stack:
        machines = []
        for host in HOSTS:
            inside = ["ip", "netns", "exec", name_of(host)]
            machines.append(
                InitMachine(folder / address_of(host), tmp_path / str(host), inside)
            )
            stack.callback(machines[-1].kill)
        machines[0].found()
        key = machines[0].add_admin()
        access = Access([], str(folder / "certs/ca.crt"), USER, PASSWORD, key)
        ports = Ports(access)
        ports.create(0)  # Some keyspaces exist before the sites do, and the others come later.
        for machine in machines[1:]:
            machine.start()

        def status(host):
            return json.loads(access.http(address_of(host), "/status"))

        def sees_up(host, count):
            return sum(node["state"] != "dead" for node in status(host)["nodes"]) == count

        def is_whole():
            reports = [status(host) for host in HOSTS]
            return all(
                report["health"]["state"] == "well"
                and "the loss of any one datacenter" in report["survives"]
                and bool(report["led_groups"]) == (site == "paris")
                for report, site in zip(reports, SITES, strict=True)
            )

        ports.serve(0, 4, "with_all")
        for site in dict.fromkeys(SITES):
            wait_until(is_whole, showing=lambda: status(0))
            lost = [host for host in HOSTS if SITES[host] == site]
            left = [host for host in HOSTS if host not in lost]
            for host in lost:
                cut(host, *left, CLIENTS_HOST)
            wait_until(lambda left=left: all(sees_up(host, len(left)) for host in left))
            ports.serve(left[0], left[-1], f"without_{site}")
            ports.serve(left[-1], left[0], f"without_{site}_again")
            for host in lost:
                mend(host)
        wait_until(is_whole, showing=lambda: status(0))
        print(succeed("status", "--data", machines[0].disk))
