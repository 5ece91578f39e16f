"""The Kafka port of real nodes: its address, logins and TLS, and kill -9."""

import base64
import json
import os
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from threading import Event

import confluent_kafka
import kafka
import pytest

from anel.cli.admin import certs
from anel.doors.kafka.apis.fetch import FETCH
from anel.doors.kafka.apis.metadata import METADATA
from anel.doors.kafka.errors import Code, KafkaError
from tests.kit import kafka_groups
from tests.kit.kafka import TIMEOUT_S, Wire, batch, kcat, with_retries
from tests.process.kit.evidence import by_length, tell
from tests.process.kit.kills import kill_and_return
from tests.process.kit.live_ring import (
    AS_USERS_HAVE_THEM,
    LONG_NODE_TIMEOUTS,
    all_are_up,
    started,
)
from tests.process.kit.up_process import UpProcess, anel
from tests.process.kit.waiting import wait_until

NODES = PRODUCERS = 3
PARTITIONS = 6
SECONDS = by_length(0, 60)
KILLS_MIN = by_length(1, 6)


def address(up, node=0):
    return "127.0.0.1", up.port(node, "kafka")


@pytest.mark.kcat
def test_the_banner_names_a_port_that_works_and_that_moves_alone(tmp_path):
    with started(tmp_path / "data", 1) as up:
        bootstrap = "{}:{}".format(*address(up))
        assert f"kcat -b {bootstrap} -L" in up.output
        kcat(bootstrap, "-P", "-t", "lines", text="kept\n")
        taken, cql_port, offset = address(up), up.port(0, "cql"), up.ring()["port_offset"]
    with (
        socket.create_server(taken),
        UpProcess(tmp_path / "data", "--port-offset", str(offset)) as up,
    ):
        assert f"the Kafka ports start at {up.port(0, 'kafka')} instead" in up.output
        assert up.port(0, "cql") == cql_port
        assert kcat("{}:{}".format(*address(up)), "-C", "-t", "lines", "-e") == "kept\n"


class TestWithPasswordsAndTls:
    @pytest.fixture(scope="class")
    @staticmethod
    def up(tmp_path_factory):
        folder = tmp_path_factory.mktemp("ring")
        (folder / "keys").write_bytes(base64.b64encode(os.urandom(32)))
        (folder / "password").write_text("secret")
        certs.make_authority(folder / "certs")
        certs.make_certificate(folder / "certs", "node", ["127.0.0.1"], is_node=True)
        variables = LONG_NODE_TIMEOUTS | {
            "ANEL_PASSWORDS": "required",
            "ANEL_ENCRYPTION_KEYS": str(folder / "keys"),
            "ANEL_TLS_CERTIFICATE": str(folder / "certs/node.crt"),
            "ANEL_TLS_KEY": str(folder / "certs/node.key"),
            "ANEL_TLS_CA": str(folder / "certs/ca.crt"),
        }
        with started(folder / "data", 1, variables=variables) as up:
            role(up, "add", "root", "--superuser", "--password-file", str(folder / "password"))
            role(up, "add", "ana", "--password-file", str(folder / "password"))
            yield up

    @pytest.mark.kcat
    def test_clients_log_in_by_plain_and_scram(self, up):
        made = json.loads(role(up, "add-key", "root", "--json"))
        name, secret = made["access_key_id"], made["secret_access_key"]
        bootstrap, authority = (
            "{}:{}".format(*address(up)),
            str(up.data.parent / "certs/ca.crt"),
        )

        def produce(mechanism, name, password):
            settings = {"security.protocol": "SASL_SSL", "ssl.ca.location": authority}
            settings |= {
                "sasl.mechanism": mechanism,
                "sasl.username": name,
                "sasl.password": password,
            }
            options = [f"-X{key}={value}" for key, value in settings.items()]
            kcat(bootstrap, *options, "-m", "30", "-P", "-t", "logins", text=f"{mechanism}\n")

        produce("PLAIN", "root", "secret")
        produce("SCRAM-SHA-256", name, secret)
        consumer = kafka.KafkaConsumer(
            bootstrap_servers=bootstrap,
            security_protocol="SASL_SSL",
            ssl_cafile=authority,
            sasl_mechanism="SCRAM-SHA-512",
            sasl_plain_username=name,
            sasl_plain_password=secret,
            auto_offset_reset="earliest",
            consumer_timeout_ms=1_000 * TIMEOUT_S,
        )
        with closing(consumer):
            consumer.assign([kafka.TopicPartition("logins", 0)])
            assert [next(consumer).value for _ in range(2)] == [b"PLAIN", b"SCRAM-SHA-256"]

    def test_scram_refuses_a_wrong_secret_and_a_password(self, up):
        name = json.loads(role(up, "add-key", "root", "--json"))["access_key_id"]
        for login in ((name, "wrong"), ("root", "secret")):
            errors = []
            settings = {"bootstrap.servers": "{}:{}".format(*address(up)), "log_level": 0}
            settings |= {
                "security.protocol": "SASL_PLAINTEXT",
                "sasl.mechanism": "SCRAM-SHA-256",
            }
            settings |= dict(zip(("sasl.username", "sasl.password"), login, strict=True))
            producer = confluent_kafka.Producer(settings, error_cb=errors.append)
            wait_until(lambda: producer.poll(0.05) and errors)  # noqa: B023 - It is called here.
            assert "secret of a role's access key" in errors[0].str()
            producer.close()

    def test_nothing_is_served_without_a_login(self, up):
        with Wire(address(up)) as stranger, pytest.raises(ConnectionError):
            stranger.ask(METADATA, topics=None)
        with pytest.raises(KafkaError, match="Authentication failed"):
            Wire(address(up), ("root", "wrong"))

    def test_each_request_needs_its_permission_even_while_it_waits(self, up):
        refused = Code.TOPIC_AUTHORIZATION_FAILED
        with (
            Wire(address(up), ("root", "secret")) as root,
            Wire(address(up), ("ana", "secret")) as ana,
        ):
            topic = root.create()
            assert ana.ask(METADATA, topics=None)["topics"] == []
            role(up, "grant", "ana", "SELECT", "--on", "anel_kafka")
            assert ana.fetch(topic, 0)["error_code"] == 0
            assert ana.produce(topic, batch(b"x"))["error_code"] == refused
            assert ana.describe("new", creates=True)["error_code"] == refused
            assert ana.delete_records(topic, 0)["error_code"] == refused
            for attempt in (ana.create, ana.delete, ana.configure):
                with pytest.raises(KafkaError, match="lacks"):
                    attempt(topic)
            member = kafka_groups.Member(ana, topic).join_alone()
            assert member.commit(topic, 0)["error_code"] == 0
            assert member.delete_group()["error_code"] == Code.GROUP_AUTHORIZATION_FAILED
            with pytest.raises(KafkaError, match="TRANSACTIONAL_ID_AUTHORIZATION_FAILED"):
                kafka_groups.Producer(ana, topic).init()
            receive = ana.send_fetch(topic, 0, max_wait_ms=600_000)
            role(up, "revoke", "ana", "SELECT", "--on", "anel_kafka")
            root.append(topic, b"not for ana")
            answer = receive()
            assert (answer["error_code"], answer["records"]) == (refused, b"")
            assert member.heartbeat() == Code.GROUP_AUTHORIZATION_FAILED

    def test_the_answers_for_idle_partitions_end_with_the_permission(self, up):
        role(up, "add", "idle", "--password-file", str(up.data.parent / "password"))
        role(up, "grant", "idle", "SELECT", "--on", "kafka-topic:idle")
        with (
            Wire(address(up), ("root", "secret")) as root,
            Wire(address(up), ("idle", "secret")) as idle,
        ):
            partitions = [{"index": index} for index in range(1_000)]
            topics = [{"name": root.create("idle", 1_000), "partitions": partitions}]

            def codes():
                (topic,) = idle.ask(FETCH, topics=topics, min_bytes=1, max_wait_ms=1)["topics"]
                return {each["error_code"] for each in topic["partitions"]}

            wait_until(lambda: codes() == codes() == {Code.NONE})
            role(up, "revoke", "idle", "SELECT", "--on", "kafka-topic:idle")
            assert codes() == {Code.TOPIC_AUTHORIZATION_FAILED}

    def test_a_group_shows_and_assigns_a_role_only_the_topics_that_it_may_see(self, up):
        role(up, "add", "bo", "--password-file", str(up.data.parent / "password"))
        for resource in ("group:shared", "kafka-topic:shared-open"):
            role(up, "grant", "bo", "SELECT", "--on", resource)
        with (
            Wire(address(up), ("root", "secret")) as root,
            Wire(address(up), ("bo", "secret")) as bo,
        ):
            for name in ("shared-open", "shared-secret"):
                root.create(name, 2)
            member = kafka_groups.Consumer(bo, "shared", "bo").join(topic_pattern="shared-.*")
            assert member.shares() == {"bo": {"shared-open": [0, 1]}}
            other = kafka_groups.Consumer(root, "shared", "root").join(
                topic_pattern="shared-.*"
            )
            member.beat()
            assert other.shares() == {
                "bo": {"shared-open": [0, 1]},
                "root": {"shared-secret": [0, 1]},
            }
            assert member.describe()["error_code"] == Code.TOPIC_AUTHORIZATION_FAILED


def role(up, *words):
    done = anel("role", *words, "--data", str(up.data))
    assert done.returncode == 0, done.stderr
    return done.stdout


class Producer:
    """Sends numbered records to all partitions in turn, with librdkafka's own retries."""

    def __init__(self, name, bootstrap):
        self.name = name
        self.sent = 0
        self.acknowledged = {}  # By partition and offset.
        self.failures = []
        settings = {"bootstrap.servers": bootstrap, "enable.idempotence": True, "log_level": 0}
        self._client = confluent_kafka.Producer(settings | {"linger.ms": 1})

    def run(self, topic, is_over):
        while not is_over.wait(0.004):
            for _ in range(4 if len(self._client) < 1_000 else 0):
                value, partition = b"%d" % self.sent, self.sent % PARTITIONS
                self._client.produce(topic, value, self.name, partition, self._delivered)
                self.sent += 1
            self._client.poll(0)
        assert self._client.flush(2 * TIMEOUT_S) == 0

    def _delivered(self, error, message):
        if error is None:
            self.acknowledged[message.partition(), message.offset()] = (
                self.name,
                message.value(),
            )
        else:
            self.failures.append(error)


def test_no_record_is_lost_doubled_or_reordered_while_nodes_are_killed(tmp_path):
    with started(tmp_path / "data", NODES, variables=AS_USERS_HAVE_THEM) as up:
        wait_until(lambda: all_are_up(up))
        bootstrap = ",".join("{}:{}".format(*address(up, node)) for node in range(NODES))
        with Wire(address(up)) as wire:
            topic = with_retries(lambda: wire.create(partitions=PARTITIONS))
        producers = [Producer(b"%d" % number, bootstrap) for number in range(PRODUCERS)]

        def wait_for_progress():
            wanted = [len(each.acknowledged) + 200 for each in producers]
            wait_until(
                lambda: all(
                    len(p.acknowledged) >= n for p, n in zip(producers, wanted, strict=True)
                )
            )

        began, kills, is_over = time.monotonic(), 0, Event()
        with ThreadPoolExecutor(PRODUCERS) as pool:
            running = [pool.submit(each.run, topic, is_over) for each in producers]
            try:
                wait_for_progress()
                while kills < KILLS_MIN or time.monotonic() - began < SECONDS:
                    kill_and_return(up, kills % NODES, by_command=False)
                    wait_for_progress()
                    kills += 1
            finally:
                is_over.set()
                for each in running:
                    each.result()
        seconds = time.monotonic() - began
        with Wire(address(up)) as wire:
            logs = with_retries(
                lambda: [wire.read(topic, index) for index in range(PARTITIONS)]
            )
    tell(f"Kafka: {seconds:.0f} s, {kills} kills, {sum(map(len, logs))} records")
    stored = {
        (index, r.offset): (r.key, r.value) for index, log in enumerate(logs) for r in log
    }
    for producer in producers:
        assert producer.failures == []
        assert producer.acknowledged.items() <= stored.items()
        for index, log in enumerate(logs):
            numbers = [int(record.value) for record in log if record.key == producer.name]
            assert numbers == list(range(index, producer.sent, PARTITIONS))
