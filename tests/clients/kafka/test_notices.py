"""confluent-kafka provokes each of Kafka's notices and refusals, and a similar request gets none.

librdkafka asks again and again for the topics that it was once asked about, which repeats their
notices. So each test has a ring of its own, and closes its clients.
"""

from concurrent.futures import Future
from contextlib import closing
from functools import partial

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition, admin

from anel.config import Kafka
from anel.doors.kafka import declared
from anel.doors.kafka.apis import topics as topic_requests
from anel.doors.kafka.topics.catalog import _limits_of
from anel.errors import InvalidRequest
from anel.flow import Flow
from anel.notices import Notice
from anel.security.guests import Guest
from anel.testing.local_ring import LocalRing
from tests.kit.kafka import TIMEOUT_S, Wire
from tests.kit.notices import noticed
from tests.process.kit.waiting import wait_until

WITH_PASSWORDS = {"nodes": 1, "roles": {"root": "secret"}}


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
        wait_until(lambda: len(made.list_topics(timeout=TIMEOUT_S).brokers) == len(ring.nodes))
        yield made


@pytest.fixture
def root(bootstrap):
    settings = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
    settings |= {"sasl.username": "root", "sasl.password": "secret"}
    with admin.AdminClient(settings | {"bootstrap.servers": bootstrap}) as made:
        yield made


@pytest.fixture
def given(ring):
    with noticed(ring) as notices:
        yield notices


def result(futures):
    return next(iter(futures.values())).result(TIMEOUT_S)


def create(client, name, *, validate_only=False, **options):
    topic = admin.NewTopic(name, 1, **options)
    result(client.create_topics([topic], validate_only=validate_only))


def alter(client, topic, name, value):
    entry = admin.ConfigEntry(name, value, incremental_operation=admin.AlterConfigOpType.SET)
    resource = admin.ConfigResource("topic", topic, incremental_configs=[entry])
    result(client.incremental_alter_configs([resource]))


@pytest.mark.parametrize("name", ["__consumer_offsets", "__transaction_state"])
def test_an_internal_topic_is_unknown_and_cannot_be_created(client, given, name):
    assert client.list_topics("__own", TIMEOUT_S).topics["__own"].error is None
    assert given == set()
    error = client.list_topics(name, TIMEOUT_S).topics[name].error
    assert error.code() == KafkaError.UNKNOWN_TOPIC_OR_PART
    assert given == {Notice.KAFKA_INTERNAL_TOPIC}
    with pytest.raises(KafkaException, match="is an internal topic of Kafka"):
        create(client, name)
    assert name not in client.list_topics(timeout=TIMEOUT_S).topics


def test_an_internal_topic_that_exists_is_served_and_can_be_deleted(wire, given, monkeypatch):
    with monkeypatch.context() as patch:  # A stored catalog may have such a topic.
        patch.setattr(topic_requests, "INTERNAL_TOPICS", ())
        topic = wire.create("__share_group_state")
    wire.append(topic, b"kept")
    assert (wire.describe(topic)["error_code"], wire.read(topic)[0].value) == (0, b"kept")
    assert given == {Notice.KAFKA_INTERNAL_TOPIC}
    wire.delete(topic)


def refusal(ask, *words, **options):
    with pytest.raises(KafkaException) as raised:
        ask(*words, **options)
    return raised.value.args[0].code()


@pytest.mark.parametrize(
    "ring", [{"nodes": 2, "replication": 1}], indirect=True, ids=["one copy"]
)
def test_more_copies_than_the_ring_keeps_are_refused(client):
    create(client, "one", replication_factor=1, config={"min.insync.replicas": "2"})
    create(client, "default", replication_factor=-1)
    for ask in (
        lambda: create(client, "tried", replication_factor=2, validate_only=True),
        lambda: create(client, "two", replication_factor=2),
        lambda: create(client, "assigned", replica_assignment=[[0, 1]]),
        lambda: result(client.create_partitions([admin.NewPartitions("one", 2, [[0, 1]])])),
    ):
        assert refusal(ask) == KafkaError.INVALID_REPLICATION_FACTOR
    topics = client.list_topics(timeout=TIMEOUT_S).topics
    assert {name: len(it.partitions) for name, it in topics.items()} == {"one": 1, "default": 1}


def test_more_replicas_in_sync_than_a_write_waits_for_are_refused(ring, client, monkeypatch):
    name = "min.insync.replicas"
    create(client, "two", replication_factor=3, config={name: "2"})
    assert refusal(alter, client, "two", name, "3") == KafkaError.INVALID_CONFIG
    assert refusal(create, client, "three", config={name: "3"}) == KafkaError.INVALID_CONFIG
    with monkeypatch.context() as patch:  # A stored catalog may have such a topic.
        patch.setattr(topic_requests, "check_protections", lambda *_: None)
        create(client, "stored", config={name: "3"})
    alter(client, "stored", "retention.ms", "-1")


def test_a_declared_topic_gets_no_protection_that_the_ring_lacks(ring, wire):
    existing = wire.create()
    broker = ring.nodes[0].server.listeners["kafka"].door.shared
    for step, name in ((declared._create, "declared"), (declared._alter, existing)):
        work, ended = partial(step, name, 1, {"min.insync.replicas": "3"}, broker), Future()

        async def run(work=work, ended=ended):
            with pytest.raises(InvalidRequest) as raised:
                await work()
            ended.set_result(raised.value.text)

        ring.call(partial(Flow, broker.backend, run))
        assert "waits for 2 of the 3 copies" in ended.result(TIMEOUT_S)


def test_a_setting_that_asks_for_an_fsync(client, given):
    name = "flush.messages"
    create(client, name, config={name: "10000"})
    assert given == set()
    alter(client, name, name, "1")
    assert given == {Notice.KAFKA_FLUSH}
    given.clear()
    alter(client, name, "retention.ms", "-1")
    assert given == set()
    create(client, f"{name}-at-once", config={name: "1"})
    assert given == {Notice.KAFKA_FLUSH}


@pytest.mark.parametrize(
    ("ring", "code"),
    [
        (WITH_PASSWORDS | {"durability": "periodic"}, KafkaError.INVALID_CONFIG),
        (WITH_PASSWORDS, None),
    ],
    indirect=["ring"],
    ids=["periodic", "group"],
)
def test_with_passwords_an_fsync_is_waited_for_or_refused(root, given, code):
    for name, value in (("flush.messages", "1"), ("flush.ms", "0")):
        if code is None:
            create(root, name, config={name: value})
        else:
            assert refusal(create, root, name, config={name: value}) == code
    assert given == set()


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
            assert (consumer.poll(TIMEOUT_S).value(), given) == (b"found", notices)


def test_a_topic_that_a_lowered_default_has_not_reached(ring, client, wire, given, monkeypatch):
    older = wire.create()
    unaffected = wire.create(retention_ms=60_000), wire.create(cleanup_policy="compact")
    for node in ring.nodes:
        with Wire(node.address("kafka")) as connection:
            connection.describe(older)  # This opens the node's door.
        catalog = node.server.listeners["kafka"].door.shared.topics
        monkeypatch.setattr(catalog, "_limits", _limits_of(Kafka(retention_ms=60_000)))
    for topic in (*unaffected, wire.create()):
        client.list_topics(topic, TIMEOUT_S)
    assert given == set()
    client.list_topics(older, TIMEOUT_S)
    assert given == {Notice.KAFKA_OLDER_DEFAULTS}


@pytest.mark.parametrize("ring", [WITH_PASSWORDS], indirect=True, ids=["logins"])
@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("passwords", "off"),
        ("passwords", "optional"),
        ("guests", {"kafka": Guest("kafka", runs_code=False)}),
    ],
)
def test_an_acl_is_refused_while_clients_need_no_login(ring, root, monkeypatch, name, value):
    def grant(topic):
        acl = admin.AclBinding("TOPIC", topic, "LITERAL", "User:root", "*", "READ", "ALLOW")
        result(root.create_acls([acl]))

    grant("orders")
    logins = ring.nodes[0].server.listeners["kafka"].door.shared.backend.logins
    monkeypatch.setattr(logins, name, value)
    with pytest.raises(KafkaException, match=r"SECURITY_DISABLED.*no ACL binds"):
        grant("salaries")
    wanted = admin.AclBindingFilter("TOPIC", None, "ANY", None, None, "ANY", "ANY")
    assert [each.name for each in root.describe_acls(wanted).result(TIMEOUT_S)] == ["orders"]
