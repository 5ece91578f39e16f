"""A topic follows a node's raised defaults, and no node's settings lower them."""

import pytest
from msgspec.structs import replace

from anel.config import Kafka
from anel.doors.kafka.apis.configs import (
    ALTER_CONFIGS,
    BROKER,
    DELETE,
    DESCRIBE_CONFIGS,
    INCREMENTAL_ALTER_CONFIGS,
    TOPIC,
)
from anel.doors.kafka.apis.metadata import METADATA
from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.topics import catalog, evaluator
from anel.doors.kafka.topics.catalog import _limits_of
from anel.errors import Overloaded
from anel.limits import MIB
from anel.runtime.host import topic_defaults
from anel.security.roles import OWNER
from anel.testing.local_ring import LocalRing
from tests.kit.kafka import Wire, batch, checked
from tests.process.kit.waiting import wait_until

OWN, OF_BROKER, OF_KAFKA = 1, 4, 5


@pytest.fixture
def set_defaults(ring, wire, other_wire, monkeypatch):
    """Return a function that lets `wire`'s node keep records for ever, and the other for 1 ms."""
    wire.ask(METADATA), other_wire.ask(METADATA)  # This opens their doors.
    brokers = [ring.nodes[n].server.listeners["kafka"].door.shared for n in (0, 2)]
    configs = Kafka(retention_ms=-1, message_max_bytes=3 * MIB), Kafka(retention_ms=1)

    def apply():
        for broker, config in zip(brokers, configs, strict=True):
            monkeypatch.setattr(broker.topics, "_limits", _limits_of(config))
        return brokers[0]

    return apply


def setting(wire, name, key="retention.ms", kind=TOPIC):
    resource = {"type": kind, "name": name, "keys": [key]}
    (found,) = wire.ask(DESCRIBE_CONFIGS, resources=[resource])["resources"][0]["configs"]
    return found["value"], found["source"]


def alter(wire, api, name, *configs):
    resource = {"type": TOPIC, "name": name, "configs": configs}
    checked(wire.ask(api, resources=[resource])["resources"][0])


def test_new_topics_inherit_the_defaults_that_the_broker_shows(wire, other_wire, set_defaults):
    set_defaults()
    broker = str(wire.ask(METADATA)["brokers"][0]["id"])
    assert setting(wire, broker, "log.retention.ms", BROKER) == ("-1", OF_BROKER)
    assert setting(wire, broker, "message.max.bytes", BROKER) == (str(3 * MIB), OF_BROKER)
    for name in wire.create(), wire.describe("asked-for", creates=True)["name"]:
        assert setting(other_wire, name) == ("-1", OF_BROKER)
        assert other_wire.append(name, bytes(2 * MIB)) == 0
        assert wire.produce(name, batch(bytes(3 * MIB)))["error_code"] == Code.MESSAGE_TOO_LARGE


def test_a_setting_that_is_removed_returns_to_the_topics_default(
    wire, other_wire, set_defaults
):
    set_defaults()
    name = wire.create(retention_ms=5_000)
    assert setting(wire, name) == ("5000", OWN)
    alter(
        other_wire,
        INCREMENTAL_ALTER_CONFIGS,
        name,
        {"name": "retention.ms", "operation": DELETE},
    )
    other_wire.configure(name, segment_ms=1_000)
    assert setting(other_wire, name) == ("-1", OF_BROKER)
    other_wire.configure(name, retention_ms=-1)
    assert setting(other_wire, name) == ("-1", OWN)
    alter(other_wire, ALTER_CONFIGS, name)
    assert setting(other_wire, name) == ("-1", OF_BROKER)


def test_an_existing_topic_never_takes_lower_defaults(other_wire, set_defaults):
    name = other_wire.create()
    set_defaults()
    alter(other_wire, ALTER_CONFIGS, name)
    assert setting(other_wire, name) == ("604800000", OF_KAFKA)


def test_an_older_topic_that_gives_up_its_retention_gets_the_longer_default(
    wire, other_wire, set_defaults
):
    first, second = (wire.create(retention_ms=-1) for _ in range(2))
    set_defaults()
    alter(wire, ALTER_CONFIGS, first)
    alter(other_wire, ALTER_CONFIGS, second)
    assert setting(wire, first) == ("-1", OF_BROKER)
    assert setting(wire, second) == ("604800000", OF_KAFKA)


def test_a_node_that_starts_with_higher_defaults_raises_those_of_idle_topics(caplog):
    def restart(**defaults):
        node.stop()
        node.server.config = replace(node.server.config, kafka=Kafka(**defaults))
        ring.restore()

    def has_raised():
        job = node.server.node.jobs.named("raise the defaults of Kafka's topics")
        return job is not None and job.runs and not job.waiting_for

    with LocalRing(1, store="memory") as ring:
        node = ring.nodes[0]
        restart(retention_ms=60_000, retention_bytes=1_000)
        with Wire(node.address("kafka")) as wire:
            follower, own = wire.create(), wire.create(retention_ms=30_000)
        restart(retention_bytes=2_000, message_max_bytes=500_000)
        wait_until(has_raised)
        lines = " ".join([*caplog.messages, *node.log_lines()])
        assert f"{follower} to this node's: retention.bytes from 1000 to 2000, " in lines
        with Wire(node.address("kafka")) as wire:
            assert setting(wire, follower) == ("604800000", OF_KAFKA)
            assert setting(wire, follower, "max.message.bytes") == ("1048588", OF_KAFKA)
            assert setting(wire, own) == ("30000", OWN)
            assert setting(wire, own, "retention.bytes") == ("2000", OF_BROKER)
            for _ in range(8):
                wire.append(own, bytes(600))
            wait_until(lambda: wire.bounds(own) == (5, 8))


@pytest.mark.parametrize("failing", ["read_topics", "_tell_logs"])
def test_no_record_expires_by_a_default_that_is_yet_to_be_raised(failing, monkeypatch):
    def restart(retention_ms):
        node.stop()
        node.server.config = replace(node.server.config, kafka=Kafka(retention_ms=retention_ms))
        ring.restore()

    async def fail(*_):
        raise Overloaded("planted")

    monkeypatch.setattr(topic_defaults, "_CHECK_MS", 20)
    with LocalRing(1, store="memory") as ring:
        node = ring.nodes[0]
        restart(1)
        node.server.node.sweeper.may_be_early = lambda _: True  # It cleans nothing.
        with Wire(node.address("kafka")) as wire:
            follower, own = wire.create(), wire.create(retention_ms=1)
            wire.append(follower, b"kept")
            wire.append(own, b"expires")
        with monkeypatch.context() as patch:
            patch.setattr(catalog, failing, fail)
            restart(-1)
            looks = []
            node.server.node.sweeper.may_be_early = looks.append
            wait_until(lambda: len(looks) > 4 or node.server.node.sweeper.handled > 1)
        with Wire(node.address("kafka")) as wire:
            wait_until(lambda: wire.bounds(own) == (1, 1))
            assert wire.bounds(follower) == (0, 1)


@pytest.mark.parametrize("limit", ["KAFKA_TOPICS_MAX", "KAFKA_PARTITIONS_MAX"])
def test_a_catalog_above_its_limit_refuses_only_growth(limit, monkeypatch):
    """A restore can fill it so. No log is cleaned until the defaults are raised."""
    with LocalRing(1, store="memory") as ring:
        node = ring.nodes[0]
        with Wire(node.address("kafka")) as wire:
            follower, own, spare = (wire.create() for _ in range(3))
        monkeypatch.setattr(evaluator, limit, 1)
        node.stop()
        node.server.config = replace(node.server.config, kafka=Kafka(retention_ms=-1))
        ring.restore()
        with Wire(node.address("kafka")) as wire:
            wait_until(lambda: setting(wire, follower) == ("-1", OF_BROKER))
            wire.configure(own, retention_ms=1)
            wire.delete(spare)
            with pytest.raises(KafkaError, match="a ring has at most"):
                wire.create()


def test_the_status_names_a_topic_whose_min_insync_replicas_the_ring_has_outgrown(monkeypatch):
    def warnings():
        status = ring.nodes[0].server.running._admin.status
        return " ".join(ring.call(lambda: status(OWNER.name).warnings))

    monkeypatch.setattr(topic_defaults, "_CHECK_MS", 20)
    monkeypatch.setattr(topic_defaults, "_WARNED_PAUSE_MS", 20)
    with LocalRing(2, store="memory") as ring, Wire(ring.nodes[0].address("kafka")) as wire:
        three = wire.create(min_insync_replicas=3)
        wire.create(min_insync_replicas=2)
        assert "NOT ENFORCED" not in warnings()
        ring.add()
        wait_until(lambda: f"waits for 2 of the 3 copies: {three}. " in warnings())
        wire.configure(three, min_insync_replicas=2)
        wait_until(lambda: "NOT ENFORCED" not in warnings())
