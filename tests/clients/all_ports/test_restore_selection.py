"""One table, queue or topic is restored beside the others, also under another name."""

from contextlib import ExitStack

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

from anel.cli.failures import CommandFailed
from anel.doors.kafka.transactions.coordinator import Coordinator
from anel.doors.kit.backups.objects import Wanted
from anel.errors import AnelError, InvalidRequest
from tests.clients.all_ports.test_restore_collisions import Site
from tests.kit import aws
from tests.kit.queues import Queue
from tests.process.kit.cql_client import long_timeout_cluster
from tests.process.kit.waiting import TIMEOUT_MS, wait_until

TIMEOUT_S = TIMEOUT_MS / 1000
SCHEMA = """
CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
CREATE TYPE shop.place (street text);
CREATE TABLE shop.users (id int PRIMARY KEY, name text, home frozen<place>);
CREATE TABLE shop.other (id int PRIMARY KEY);
CREATE INDEX ON shop.users (name);
CREATE MATERIALIZED VIEW shop.by_name AS SELECT * FROM shop.users
    WHERE name IS NOT NULL AND id IS NOT NULL PRIMARY KEY (name, id);
INSERT INTO shop.users (id, name, home) VALUES (1, 'a', {street: 'Rua'})
"""


@pytest.fixture(scope="module")
def scenario(tmp_path_factory):
    """A ring with the data "a" and "b", its CQL session, and its backup from before "b"."""
    with ExitStack() as stack:
        site = Site(stack, "rocksdb")
        host, port = site.node.address("cql")
        session = stack.enter_context(
            long_timeout_cluster([host], port, protocol_version=4)
        ).connect()
        for statement in SCHEMA.split(";"):
            session.execute(statement, timeout=TIMEOUT_S)
        site.kafka.create("events", partitions=3)
        site.kafka.append("events", (b"k", b"third"), index=2)
        site.create_table()
        Queue(site.sqs, "other").send("other")
        site.fill("a")
        backup = site.back_up(tmp_path_factory.mktemp("backup") / "one")
        site.fill("b")
        session.execute("INSERT INTO shop.users (id, name) VALUES (2, 'b')")
        yield site, session, backup


def values(site, topic, index=0):
    return [record.value.decode() for record in site.kafka.read(topic, index)]


def test_a_topic_under_another_name_shares_nothing_with_the_original(scenario):
    site, _, backup = scenario
    with pytest.raises(CommandFailed, match="the ring has a topic events"):
        site.restore(backup, only=Wanted("topic", "events"))
    site.restore(backup, only=Wanted("topic", "events", "earlier"))
    site.kafka.append("earlier", (b"k", b"c"))
    assert (values(site, "earlier"), values(site, "earlier", 2)) == (["a", "c"], ["third"])
    assert site.records() == ["a", "b"]


def test_a_queue_under_another_name_is_listed_and_has_its_messages(scenario):
    site, _, backup = scenario
    with pytest.raises(CommandFailed, match="the ring has a queue jobs"):
        site.restore(backup, only=Wanted("queue", "jobs"))
    site.restore(backup, only=Wanted("queue", "jobs", "earlier"))
    listed = [url.rpartition("/")[2] for url in site.sqs.list_queues()["QueueUrls"]]
    assert listed == ["earlier", "jobs", "other"]
    assert Queue(site.sqs, "earlier").bodies() == ["a"]
    assert site.messages() == ["a", "b"]


def test_a_dynamodb_table_under_another_name_keeps_its_index_and_has_no_stream(scenario):
    site, _, backup = scenario
    site.restore(backup, only=Wanted("table", "orders", "orders-2026.12"))
    table = site.db.describe_table(TableName="orders-2026.12")["Table"]
    assert (table["TableName"], table.get("LatestStreamArn")) == ("orders-2026.12", None)
    found = wait_until(
        lambda: aws.all_items(site.db.scan, TableName=table["TableName"], IndexName="by_g")
    )
    assert [item["p"]["S"] for item in found] == ["a"]
    assert site.changes() == site.indexed() == ["a", "b"]


@pytest.mark.parametrize(
    ("given", "name"), [("before", "shop.before"), ("old.users", "old.users")]
)
def test_a_cql_table_under_another_name(scenario, given, name):
    site, session, backup = scenario
    site.restore(backup, only=Wanted("table", "shop.users", given))
    assert [(row.id, row.home.street) for row in session.execute(f"SELECT * FROM {name}")] == [
        (1, "Rua")
    ]
    assert len(site.schema().keyspace("shop").views) == 1
    with pytest.raises(InvalidRequest, match="is not empty"):
        site.restore(backup, only=Wanted("table", "shop.users", given))


def test_each_comes_alone_into_an_empty_ring(scenario):
    with ExitStack() as stack:
        site, backup = Site(stack, "memory"), scenario[2]
        for wanted in (("topic", "events"), ("queue", "jobs"), ("table", "shop.users")):
            site.restore(backup, only=Wanted(*wanted))
        assert site.records() == site.messages() == ["a"]
        assert len(site.sqs.list_queues()["QueueUrls"]) == 1
        assert [table.name for table in site.schema().keyspace("shop").tables] == ["users"]
        assert site.db.list_tables()["TableNames"] == []


@pytest.mark.parametrize(
    ("wanted", "said"),
    [
        (("table", "shop.none"), "has no table shop.none"),
        (("table", "anel_aws.queues"), "belongs to the AWS port"),
        (("table", "shop.users", "a b"), "invalid name"),
        (("table", "shop.users", "redis.users"), "invalid name"),
        (("table", "shop.users", "system.users"), "reserved"),
        (("table", "orders", "x"), "invalid name"),
        (("queue", "none"), "has no queue none"),
        (("queue", "jobs", "jobs.fifo"), "invalid name"),
        (("topic", "none"), "has no topic none"),
        (("topic", "events", ""), "invalid name"),
    ],
)
def test_a_wrong_name_is_refused(scenario, wanted, said):
    site, _, backup = scenario
    with pytest.raises(AnelError, match=said):
        site.restore(backup, only=Wanted(*wanted))


def test_a_topics_transactions_end_as_their_coordinator_had_decided(
    scenario, tmp_path, monkeypatch
):
    site = scenario[0]
    settings = {"bootstrap.servers": "{}:{}".format(*site.node.address("kafka"))}

    async def stay_unfinished(*_):
        pass

    site.kafka.create("payments")
    producers = {}
    for name in ("open", "decided"):
        producer = producers[name] = Producer(settings | {"transactional.id": name})
        producer.init_transactions(TIMEOUT_S)
        producer.begin_transaction()
        producer.produce("payments", name.encode())
        producer.flush()
    with monkeypatch.context() as patch:
        patch.setattr(Coordinator, "_finish", stay_unfinished)
        producers["decided"].commit_transaction(TIMEOUT_S)
        backup = site.back_up(tmp_path / "backup")
    producers["open"].commit_transaction(TIMEOUT_S)
    site.restore(backup, only=Wanted("topic", "payments", "paid"))

    consumer = Consumer(settings | {"group.id": "g", "enable.partition.eof": True})
    consumer.assign([TopicPartition("paid", 0, 0)])
    read = []
    while not (message := consumer.poll(TIMEOUT_S)).error():
        read.append(message.value())
    consumer.close()
    assert (message.error().code(), message.offset()) == (KafkaError._PARTITION_EOF, 4)
    assert read == [b"decided"]
