"""confluent-kafka provokes each of Kafka's notices, and a similar request gets none.

librdkafka asks again and again for the topics that it was once asked about, which repeats their
notices. So each test has a ring of its own, and closes its clients.
"""

from contextlib import closing

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition, admin

from anel.config import Kafka
from anel.doors.kafka.apis import topics as topic_requests
from anel.doors.kafka.topics.catalog import _defaults_of
from anel.notices import Notice
from anel.testing.local_ring import LocalRing
from tests.kit.kafka import PATIENCE_S, Wire
from tests.kit.notices import noticed
from tests.process.kit.waiting import wait_until


@pytest.fixture
def ring(request):
    options = getattr(request, "param", {"nodes": 3, "durability": "none"})
    with LocalRing(store="memory", **options) as started:
        yield started


@pytest.fixture
def bootstrap(ring):
    return "{}:{}".format(*ring.nodes[0].address("kafka"))


@pytest.fixture
def client(ring, bootstrap):
    with admin.AdminClient({"bootstrap.servers": bootstrap}) as made:
        wait_until(lambda: len(made.list_topics(timeout=PATIENCE_S).brokers) == len(ring.nodes))
        yield made


@pytest.fixture
def given(ring):
    with noticed(ring) as notices:
        yield notices


def result(futures):
    return next(iter(futures.values())).result(PATIENCE_S)


def create(client, name, *, validate_only=False, **options):
    topic = admin.NewTopic(name, 1, **options)
    result(client.create_topics([topic], validate_only=validate_only))


def alter(client, topic, name, value):
    entry = admin.ConfigEntry(name, value, incremental_operation=admin.AlterConfigOpType.SET)
    resource = admin.ConfigResource("topic", topic, incremental_configs=[entry])
    result(client.incremental_alter_configs([resource]))


@pytest.mark.parametrize("name", ["__consumer_offsets", "__transaction_state"])
def test_an_internal_topic_is_unknown_and_cannot_be_created(client, given, name):
    assert client.list_topics("__own", PATIENCE_S).topics["__own"].error is None
    assert given == set()
    error = client.list_topics(name, PATIENCE_S).topics[name].error
    assert error.code() == KafkaError.UNKNOWN_TOPIC_OR_PART
    assert given == {Notice.KAFKA_INTERNAL_TOPIC}
    with pytest.raises(KafkaException, match="is an internal topic of Kafka"):
        create(client, name)
    assert name not in client.list_topics(timeout=PATIENCE_S).topics


def test_an_internal_topic_that_exists_is_served_and_can_be_deleted(wire, given, monkeypatch):
    with monkeypatch.context() as patch:  # A stored catalog may have such a topic.
        patch.setattr(topic_requests, "INTERNAL_TOPICS", ())
        topic = wire.create("__share_group_state")
    wire.append(topic, b"kept")
    assert (wire.describe(topic)["error_code"], wire.read(topic)[0].value) == (0, b"kept")
    assert given == {Notice.KAFKA_INTERNAL_TOPIC}
    wire.delete(topic)


@pytest.mark.parametrize(
    "ring", [{"nodes": 2, "replication": 1}], indirect=True, ids=["one copy"]
)
def test_more_copies_than_the_ring_keeps(client, given):
    create(client, "one", replication_factor=1, config={"min.insync.replicas": "2"})
    create(client, "tried", replication_factor=2, validate_only=True)
    assert given == set()
    for ask in (
        lambda: create(client, "two", replication_factor=2),
        lambda: create(client, "assigned", replica_assignment=[[0, 1]]),
        lambda: result(client.create_partitions([admin.NewPartitions("two", 2, [[0, 1]])])),
    ):
        ask()
        assert given == {Notice.KAFKA_REPLICATION_FACTOR}
        given.clear()


@pytest.mark.parametrize(
    ("name", "kept", "broken", "notice"),
    [
        ("min.insync.replicas", "2", "3", Notice.KAFKA_MIN_INSYNC_REPLICAS),
        ("flush.messages", "10000", "1", Notice.KAFKA_FLUSH),
    ],
)
def test_a_setting_that_promises_a_safer_write(client, given, name, kept, broken, notice):
    create(client, name, replication_factor=3, config={name: kept})
    assert given == set()
    alter(client, name, name, broken)
    assert given == {notice}
    given.clear()
    alter(client, name, "retention.ms", "-1")
    assert given == set()
    create(client, f"{name}-at-once", config={name: broken})
    assert given == {notice}


def test_a_consumer_that_retention_by_size_has_overtaken(bootstrap, wire, given):
    by_size, truncated = wire.create(retention_bytes=1), wire.create()
    for topic in (by_size, truncated):
        wire.append(topic, b"missed")
        wire.append(topic, b"found")
    wire.delete_records(truncated, 1)
    wait_until(lambda: wire.bounds(by_size) == (1, 2))
    settings = {"group.id": "late", "enable.auto.commit": False, "fetch.wait.max.ms": 10}
    settings |= {"bootstrap.servers": bootstrap, "auto.offset.reset": "earliest"}
    with closing(Consumer(settings)) as consumer:
        for topic, notices in ((truncated, set()), (by_size, {Notice.KAFKA_RETENTION_BYTES})):
            consumer.assign([TopicPartition(topic, 0, 0)])
            assert (consumer.poll(PATIENCE_S).value(), given) == (b"found", notices)


def test_a_topic_that_a_changed_default_has_not_reached(ring, client, wire, given, monkeypatch):
    older = wire.create()
    unaffected = wire.create(retention_ms=60_000), wire.create(cleanup_policy="compact")
    for node in ring.nodes:
        with Wire(node.address("kafka")) as connection:
            connection.describe(older)  # This opens the node's door.
        catalog = node.server.listeners["kafka"].door.shared.topics
        monkeypatch.setattr(catalog, "_defaults", _defaults_of(Kafka(retention_ms=-1)))
    for topic in (*unaffected, wire.create()):
        client.list_topics(topic, PATIENCE_S)
    assert given == set()
    client.list_topics(older, PATIENCE_S)
    assert given == {Notice.KAFKA_OLDER_DEFAULTS}


@pytest.mark.parametrize(
    "ring", [{"nodes": 1, "roles": {"root": "secret"}}], indirect=True, ids=["logins"]
)
def test_an_acl_while_clients_need_no_login(ring, bootstrap, given, monkeypatch):
    settings = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
    settings |= {"sasl.username": "root", "sasl.password": "secret"}
    acl = admin.AclBinding("TOPIC", "orders", "LITERAL", "User:root", "*", "READ", "ALLOW")
    with admin.AdminClient(settings | {"bootstrap.servers": bootstrap}) as client:
        result(client.create_acls([acl]))
        assert given == set()
        logins = ring.nodes[0].server.listeners["kafka"].door.shared.backend.logins
        monkeypatch.setattr(logins, "passwords", "optional")
        result(client.create_acls([acl]))
    assert given == {Notice.KAFKA_UNENFORCED_ACL}
