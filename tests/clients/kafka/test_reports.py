"""Public bug reports of people who test against Kafka, Redpanda or mocks of them, tried here."""

from contextlib import closing

import confluent_kafka
import kafka
import pytest

from anel.doors.kafka.apis.configs import BROKER, DESCRIBE_CONFIGS
from anel.doors.kafka.apis.inventory import (
    DESCRIBE_CLIENT_QUOTAS,
    DESCRIBE_LOG_DIRS,
    LIST_PARTITION_REASSIGNMENTS,
)
from anel.doors.kafka.apis.topics import CREATE_TOPICS
from anel.doors.kafka.errors import KafkaError
from anel.doors.kafka.topics.topic import SETTINGS
from tests.kit.kafka import TIMEOUT_S, batch, kcat
from tests.process.kit.waiting import wait_until


def test_a_deleted_topic_can_be_created_again_at_once_and_is_empty(wire, other_wire):
    """confluentinc/ksql#3973: Kafka deletes in the background, so the next test's create fails."""
    for number in range(10):
        wire.create("again")
        assert len(other_wire.describe("again")["partitions"]) == 1
        assert other_wire.append("again", b"%d" % number) == 0
        wire.delete("again")


def test_create_topics_returns_all_settings(wire):
    """redpanda-data/redpanda#16578: it returned four."""
    asked = {"name": "all-settings", "wanted_partitions": -1, "wanted_replication_factor": -1}
    created = wire.ask(CREATE_TOPICS, topics=[asked])["topics"][0]
    assert [each["name"] for each in created["configs"]] == list(SETTINGS)
    assert (created["partitions"], created["replication_factor"]) == (1, 3)


def test_too_many_partitions_are_refused_with_the_limit(wire):
    """redpanda-data/redpanda#17213: error 37 came without a message."""
    with pytest.raises(KafkaError, match="use 1 to 10000"):
        wire.create(partitions=1_000_000)


def test_a_broker_has_the_defaults_that_tools_look_up(wire):
    """MaterializeInc/materialize#6078: `num.partitions` was not among Redpanda's settings."""
    keys = ["default.replication.factor", "num.partitions"]
    described = wire.ask(
        DESCRIBE_CONFIGS, resources=[{"type": BROKER, "name": "0", "keys": keys}]
    )
    assert [each["value"] for each in described["resources"][0]["configs"]] == ["3", "1"]


def test_log_directories_show_the_bytes_of_each_partition(wire):
    """redpanda-data/redpanda#903: a dashboard failed for lack of DescribeLogDirs."""
    topic, sent = wire.create(partitions=2), batch(bytes(500))
    wire.produce(topic, sent, 1)
    listed = wire.ask(DESCRIBE_LOG_DIRS, topics=None)["directories"][0]["topics"]
    partitions = next(each["partitions"] for each in listed if each["name"] == topic)
    assert [each["size_bytes"] for each in partitions] == [0, len(sent)]


def test_admin_tools_find_no_reassignments_and_no_quotas(wire):
    moves, quotas = wire.ask(LIST_PARTITION_REASSIGNMENTS), wire.ask(DESCRIBE_CLIENT_QUOTAS)
    assert (moves["error_code"], moves["reassignments"]) == (0, [])
    assert (quotas["error_code"], quotas["entries"]) == (0, [])


def test_a_new_topic_ends_at_zero(wire):
    """redpanda-data/redpanda#1184: it ended at 1, and MirrorMaker waited for that record."""
    assert wire.bounds(wire.create()) == (0, 0)


def test_the_time_of_a_record_inside_a_batch_finds_that_record(wire):
    """twmb/franz-go#706: kfake answered 0, or the offset behind the last record."""
    topic = wire.create()
    wire.append(topic, b"a", b"b", b"c", time_ms=5_000, attributes=4)
    found = [wire.list_offset(topic, time_ms) for time_ms in (5_001, 5_002, -3)]
    assert [(e["offset"], e["timestamp"]) for e in found] == [
        (1, 5_001),
        (2, 5_002),
        (2, 5_002),
    ]


def test_librdkafka_finds_offsets_by_time(bootstrap, wire):
    """confluentinc/librdkafka#4755: its mock broker cannot."""
    topic = wire.create()
    for time_ms in (1_000, 3_000, 2_000):
        wire.append(topic, b"x", time_ms=time_ms)
    with closing(
        confluent_kafka.Consumer({"bootstrap.servers": bootstrap, "group.id": "-"})
    ) as client:
        asked = confluent_kafka.TopicPartition(topic, 0, 1_500)
        assert client.offsets_for_times([asked], TIMEOUT_S)[0].offset == 1


def test_records_can_be_deleted_up_to_the_middle_of_a_batch(wire):
    """influxdata/rskafka#97: the batch still comes whole, but nothing before the start is found."""
    topic = wire.create()
    wire.append(topic, b"a", b"b", b"c")
    assert wire.delete_records(topic, 2)["low_watermark"] == 2
    assert (wire.fetch(topic, 1)["error_code"], wire.list_offset(topic, 0)["offset"]) == (1, 2)
    assert [record.value for record in wire.read(topic)] == [b"c"]


@pytest.mark.kcat
def test_consumers_reach_the_end_of_a_log_that_ends_in_a_tombstone(bootstrap, wire):
    """redpanda-data/redpanda#8698 and dpkp/kafka-python#1701: their position stopped advancing."""
    topic = wire.create(
        cleanup_policy="compact", max_compaction_lag_ms=1, delete_retention_ms=0
    )
    wire.append(topic, (b"kept", b"1"), (b"inner", None))
    wire.append(topic, (b"gone", None))
    wait_until(lambda: len(wire.read(topic)) == 2)
    partition, values = kafka.TopicPartition(topic, 0), []
    with closing(kafka.KafkaConsumer(bootstrap_servers=bootstrap)) as consumer:
        consumer.assign([partition])
        consumer.seek(partition, 0)

        def is_at_end():
            values.extend(each.value for each in consumer.poll(100).get(partition, ()))
            return consumer.position(partition) == 3

        wait_until(is_at_end, within_ms=1_000 * TIMEOUT_S)
    assert values == [b"1", None]
    assert kcat(bootstrap, "-C", "-t", topic, "-e", "-Z") == "1\nNULL\n"
