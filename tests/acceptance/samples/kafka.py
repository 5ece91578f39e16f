"""Kafka's data. The usual clients retry and go to other nodes, so these use a bare connection."""

import json
import re
import zlib
from contextlib import contextmanager, suppress
from functools import partial
from types import MappingProxyType

from cassandra import Unauthorized

from anel.doors.kafka.apis.acls import CREATE_ACLS, DELETE_ACLS, DESCRIBE_ACLS
from anel.doors.kafka.apis.configs import DESCRIBE_CONFIGS, TOPIC
from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.groups.apis import OFFSET_DELETE
from anel.doors.kafka.logs import batches
from anel.doors.kafka.logs.records import ZSTD
from anel.internode.releases import release_of
from anel.limits import KAFKA_LARGE_BYTES, KAFKA_LARGE_STREAK
from tests.acceptance.sample import SECRET, Manual, Sample
from tests.kit.kafka import Wire, checked, records_in
from tests.kit.kafka_groups import Consumer, Member, Producer, position, read_committed
from tests.process.kit.waiting import wait_until

_SECRET = SECRET.encode()
_REFUSALS = (
    Code.TOPIC_AUTHORIZATION_FAILED,
    Code.GROUP_AUTHORIZATION_FAILED,
    Code.CLUSTER_AUTHORIZATION_FAILED,
    Code.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
)
_JOIN_GROUP_OF_0_3 = 7
_wires = {}


def wire(clients):
    """Return the connection. A node that is cut off hangs up, and then another is made."""
    if clients not in _wires or _wires[clients].is_hung_up():
        login = clients.login if clients.needs_login else None
        _wires[clients] = clients.enter_context(Wire(clients.address("kafka"), login))
    return _wires[clients]


class Topic(Sample):
    """Two partitions, a setting, deleted records, and a producer whose batch is not taken twice."""

    name = "kafka-topic"

    def write(self, clients):
        kafka = wire(clients)
        kafka.delete(kafka.create(self.name))
        kafka.create(self.name, 2, retention_ms=-1)
        for number in range(4):
            kafka.append(self.name, (_SECRET, b"%d" % number), _SECRET, time_ms=1_000 * number)
        checked(kafka.delete_records(self.name, 3))
        self._append_once(kafka)

    def _append_once(self, kafka):
        return kafka.append(self.name, _SECRET, index=1, producer=(7, 0, 0), attributes=ZSTD)

    def change(self, clients, number):
        wire(clients).append(self.name, (_SECRET, b"%d" % number))

    def read(self, clients):
        kafka = wire(clients)
        topic = checked(kafka.describe(self.name))
        resource = {"type": TOPIC, "name": self.name, "keys": ["retention.ms"]}
        return (
            len(topic["partitions"]),
            kafka.ask(DESCRIBE_CONFIGS, resources=[resource]),
            self._append_once(kafka),
            [
                (kafka.bounds(self.name, index), kafka.read(self.name, index))
                for index in (0, 1)
            ],
            kafka.list_offset(self.name, 2_001),
        )


class CompactedTopic(Sample):
    """A log of which compaction has removed one batch and rewritten another."""

    name = "kafka-compacted-topic"

    def write(self, clients):
        kafka = wire(clients)
        kafka.create(self.name, cleanup_policy="compact", max_compaction_lag_ms=1)
        kafka.append(self.name, (_SECRET, b"first"))
        kafka.append(self.name, (_SECRET, b"second"), (_SECRET + b"-other", b"kept"))
        kafka.append(self.name, (_SECRET, b"last"))
        wait_until(lambda: len(kafka.read(self.name)) == 2)

    def change(self, clients, number):
        wire(clients).append(self.name, (_SECRET + b"-%d" % number, b"new"))

    def read(self, clients):
        return wire(clients).read(self.name)


class LongLog(Sample):
    """A log that has outgrown its rows: parts with an aborted transaction, some of them deleted.

    Under release 0.3 its batches stay in rows, and they move after the upgrade.
    """

    name = "kafka-long-log"

    def write(self, clients):
        kafka = wire(clients)
        kafka.create(self.name, retention_ms=-1, segment_bytes=800)
        producer = Producer(kafka, SECRET + "-long").init()
        for number in range(6):
            kafka.append(self.name, _SECRET, b"%d" % number, time_ms=1_000 * number)
            producer.write(self.name, _SECRET + b"-%d" % number)
            checked(producer.end(commits=number % 2 == 0))
        nodes = json.loads(clients.http("GET", "/status").body)["nodes"]
        if not any(node["release"].startswith("0.3.") for node in nodes):
            # A committed Fetch ends before a second part that has an aborted transaction.
            fetch = partial(kafka.fetch, self.name, 0, isolation_level=1)
            wait_until(lambda: len(records_in(checked(fetch())["records"])) < 9)
        checked(kafka.delete_records(self.name, 5))

    def change(self, clients, number):
        wire(clients).append(self.name, _SECRET + b"-%d" % number + bytes(800))

    def read(self, clients):
        kafka = wire(clients)
        return (
            kafka.read(self.name),
            read_committed(kafka, self.name, 5),
            kafka.list_offset(self.name, 2_001)["offset"],
        )


class LargeAppends(Sample):
    """Large batches that were written as parts at once, behind deleted ones and before a row.

    Releases before 0.5 append them as rows.
    """

    name = "kafka-large-appends"

    def write(self, clients):
        kafka = wire(clients)
        kafka.create(self.name, retention_ms=-1)
        append_streak(clients, self.name)
        nodes = json.loads(clients.http("GET", "/status").body)["nodes"]
        if all(release_of(node["release"]) >= (0, 5) for node in nodes):
            wait_until(lambda: appends_parts(clients, self.name))
        kafka.append(self.name, (_SECRET, b"small"))
        checked(kafka.delete_records(self.name, 2))

    def change(self, clients, number):
        append_streak(clients, self.name, number)

    def read(self, clients):
        return checksums(clients, self.name)


def append_streak(clients, topic, number=0):
    """Append so many large batches in a row that the last one may become a part."""
    for index in range(KAFKA_LARGE_STREAK + 1):
        value = (b"%d-%d" % (number, index)).ljust(KAFKA_LARGE_BYTES)
        wire(clients).append(topic, (_SECRET, value))


def appends_parts(clients, topic):
    """Append a streak, and return whether the clients' node has ever written one as a part."""
    append_streak(clients, topic)
    metrics = clients.http("GET", "/metrics").body.decode()
    return bool(re.search(r"^anel_kafka_append_parts_total\S* [1-9]", metrics, re.MULTILINE))


def checksums(clients, topic):
    return [
        (each.offset, each.key, zlib.crc32(each.value)) for each in wire(clients).read(topic)
    ]


class Group(Sample):
    """Offsets, one of them deleted, and a member that keeps its generation and its assignment."""

    name = "kafka-group"

    def write(self, clients):
        kafka = wire(clients)
        kafka.create(self.name, 3)
        member = Member(kafka, self.name, SECRET)
        member.join_alone(version=_JOIN_GROUP_OF_0_3, session_timeout_ms=1_800_000)
        for index in range(3):
            checked(member.commit(self.name, index, index, SECRET))
        checked(kafka.ask(OFFSET_DELETE, group_id=self.name, topics=position(self.name, 0, 1)))

    def change(self, clients, number):
        checked(self._member(clients).commit(self.name, number, 0, SECRET))

    def read(self, clients):
        member = self._member(clients)
        return member.describe(), member.heartbeat(), member.all_committed()

    def _member(self, clients):
        member = Member(wire(clients), self.name, SECRET)
        (described,) = checked(member.describe())["members"]
        member.who |= {"member_id": described["member_id"], "generation_id": 1}
        return member


class ConsumerGroup(Sample):
    """A member with a pattern that keeps its epoch, a partition that it gives up, and offsets."""

    name = "kafka-consumer-group"
    since = (0, 4)

    def write(self, clients):
        kafka = wire(clients)
        kafka.create(self.name, 2)
        owner = Consumer(kafka, self.name, SECRET).join(
            topic_pattern=f"{self.name}|{SECRET}", rebalance_timeout_ms=86_400_000
        )
        Consumer(kafka, self.name, "gone").join(self.name).leave()
        Consumer(kafka, self.name, "waiting", SECRET).join(self.name)
        checked(owner.beat())
        self.change(clients, 0)

    def change(self, clients, number):
        checked(self._owner(clients).commit(self.name, number, 0, SECRET))

    def read(self, clients):
        owner = self._owner(clients)
        return checked(owner.describe()), owner.beat(owned=None), owner.all_committed()

    def _owner(self, clients):
        owner = Consumer(wire(clients), self.name, SECRET)
        owner.who["generation_id"] = 1
        return owner


class Transactions(Sample):
    """One that was committed, one that was aborted, and an open one, which each change commits."""

    name = "kafka-transactions"

    def write(self, clients):
        kafka = wire(clients)
        kafka.create(self.name)
        producer = Producer(kafka, SECRET).init()
        for number, commits in enumerate((True, False)):
            self._begin(producer, number)
            checked(producer.end(commits=commits))
        self._begin(producer, 2)

    def change(self, clients, number):
        kafka = wire(clients)
        last, _ = list(batches.split(checked(kafka.fetch(self.name, 0))["records"]))[-1]
        producer = Producer(kafka, SECRET)
        producer.who |= {"producer_id": last.producer_id, "producer_epoch": last.producer_epoch}
        checked(producer.end(commits=True))
        self._begin(producer.init(), 10 + number)

    def read(self, clients):
        kafka = wire(clients)
        member = Member(kafka, self.name)
        return (
            read_committed(kafka, self.name),
            kafka.read(self.name),
            kafka.list_offset(self.name, -1, isolation_level=1),
            [member.committed(self.name, is_stable=each) for each in (False, True)],
        )

    def _begin(self, producer, number):
        checked(
            producer.commit_offset(Member(producer.wire, self.name), self.name, number, SECRET)
        )
        producer.write(self.name, _SECRET + b"-%d" % number)


class TableTopic(Sample):
    """The changes of a CQL table, whose last deletion must not come back."""

    name = "kafka-table-topic"
    topic = "table.changes.orders"

    def write(self, clients):
        for statement in (
            "CREATE KEYSPACE IF NOT EXISTS changes WITH replication = "
            "{'class': 'SimpleStrategy', 'replication_factor': 3}",
            "CREATE TABLE changes.orders (k text, c int, v text, PRIMARY KEY (k, c)) "
            "WITH serial = true AND change_topic = true",
            f"INSERT INTO changes.orders (k, c, v) VALUES ('{SECRET}', 1, 'kept')",
            f"INSERT INTO changes.orders (k, c, v) VALUES ('{SECRET}', 2, 'deleted')",
            f"DELETE FROM changes.orders WHERE k = '{SECRET}' AND c = 2",
        ):
            clients.cql.execute(statement)

    def change(self, clients, number):
        clients.cql.execute(
            f"UPDATE changes.orders SET v = '{number}' WHERE k = '{SECRET}' AND c = 1"
        )

    def read(self, clients):
        def replayed():
            """Return the records once they lead to the table's rows."""
            records = wire(clients).read(self.topic)
            images = {each.key: json.loads(each.value)["after"] for each in records}
            rows = clients.cql.execute("SELECT JSON * FROM changes.orders")
            latest = [image for image in images.values() if image]
            return latest == [json.loads(row[0]) for row in rows] and records

        return wait_until(replayed)


class Acls(Sample):
    """Grants on a name and on a prefix, one of them revoked, and what they allow."""

    name = "kafka-acls"
    since = (0, 4)
    exempt = MappingProxyType(
        {
            **dict.fromkeys(
                ("requests", "failures"),
                Manual(
                    "reference/http.md", "changes of roles and of the schema are not among them"
                ),
            ),
            "status": Manual(
                "reference/security.md", "on one that was away about a second after its start"
            ),
        }
    )
    _LOGIN = ("granted", "third password")
    _READ, _WRITE = 3, 4

    def write(self, clients):
        clients.redis().execute_command("ACL SETUSER", "granted", "on", f">{self._LOGIN[1]}")
        clients.anel(
            "role", "grant", "granted", "select,modify", "--on", "kafka-topic:kafka-a*"
        )
        with Wire(clients.address("kafka"), clients.login) as kafka:
            kafka.append(kafka.create(self.name), _SECRET)
            revoked = self._acl("kafka-a", self._WRITE) | {"pattern_type": 4}
            assert kafka.ask(DELETE_ACLS, filters=[revoked])["filters"][0]["matches"]
        self.change(clients, 0)

    def change(self, clients, number):
        creation = self._acl(f"{SECRET}-{number}", self._READ)
        with Wire(clients.address("kafka"), clients.login) as kafka:
            answer = kafka.ask(CREATE_ACLS, creations=[creation])["creations"][0]
        if answer["error_code"] == Code.SECURITY_DISABLED:  # This ring needs no login.
            topic = f"kafka-topic:{creation['resource_name']}"
            clients.anel("role", "grant", "granted", "select", "--on", topic)
        else:
            checked(answer)

    def read(self, clients):
        with Wire(clients.address("kafka"), clients.login) as kafka:
            checked(kafka.describe(self.name))
            listed = kafka.ask(DESCRIBE_ACLS, **self._acl(None, 1) | {"pattern_type": 1})
        with Wire(clients.address("kafka"), self._LOGIN) as theirs:
            refusals = theirs.produce(self.name, b""), theirs.describe(Topic.name)
            return listed, theirs.read(self.name), [each["error_code"] for each in refusals]

    def _acl(self, name, operation):
        resource = {"resource_type": TOPIC, "resource_name": name, "pattern_type": 3}
        allowed = {"principal": "User:granted", "host": "*", "permission_type": 3}
        return resource | allowed | {"operation": operation}


SAMPLES = [
    Topic(),
    CompactedTopic(),
    LongLog(),
    LargeAppends(),
    Group(),
    ConsumerGroup(),
    Transactions(),
    TableTopic(),
    Acls(),
]


def is_refusal(error):
    if isinstance(error, Unauthorized):  # A table's topic is changed through CQL.
        return True
    return isinstance(error, KafkaError) and error.code in _REFUSALS


@contextmanager
def eavesdrop(clients):
    heard = []
    yield heard
    for sample in SAMPLES:
        with suppress(KafkaError):
            heard.append(repr(sample.read(clients)).encode())
        topic = getattr(sample, "topic", sample.name)
        heard.append(
            wire(clients).fetch(topic, 0 if "." in topic else 3, max_wait_ms=1)["records"]
        )
