"""What Kafka 4's tools ask: transactions, producers, pages of partitions, and features."""

import time

import pytest
from kio.schema.api_versions.v4.response import ApiVersionsResponse
from kio.serial import entity_reader

from anel.doors.kafka.apis.metadata import (
    API_VERSIONS,
    DESCRIBE_CLUSTER,
    DESCRIBE_TOPIC_PARTITIONS,
)
from anel.doors.kafka.apis.offsets import LIST_OFFSETS
from anel.doors.kafka.apis.transactions import admin_requests
from anel.doors.kafka.apis.transactions.admin_requests import (
    DESCRIBE_PRODUCERS,
    LIST_TRANSACTIONS,
    WRITE_TXN_MARKERS,
)
from anel.doors.kafka.errors import Code, KafkaError
from tests.kit.kafka import Wire, checked, first_partition, on_partition, request_frame
from tests.kit.kafka_groups import Member, Producer, read_committed
from tests.process.kit.waiting import wait_until


@pytest.fixture
def topic(wire):
    return wire.create(partitions=2)


@pytest.fixture
def producer(wire, topic):
    return Producer(wire, topic).init()


def listed(ring, prefix, **filters):
    """Ask every broker, as clients do; return the ids with a prefix, and their states."""
    found = []
    for node in ring.nodes:
        with Wire(node.address("kafka")) as wire:
            found += checked(wire.ask(LIST_TRANSACTIONS, **filters))["transactions"]
    names = ((each["transactional_id"], each["state"]) for each in found)
    return sorted((name.removeprefix(prefix), state) for name, state in names if prefix in name)


def producers_of(wire, topic):
    topics = [{"name": topic, "partitions": [0]}]
    return first_partition(wire.ask(DESCRIBE_PRODUCERS, topics=topics))


def abort(wire, producer, topic, **changes):
    marker = producer.who | {"topics": [{"name": topic, "partitions": [0]}]} | changes
    (answer,) = wire.ask(WRITE_TXN_MARKERS, markers=[marker])["markers"]
    assert answer["producer_id"] == marker["producer_id"]
    return first_partition(answer)["error_code"]


def test_each_transactional_id_is_listed_once_and_filters_apply(ring, wire, topic):
    prefix = f"{topic}/"
    idle, writing, done = (Producer(wire, prefix + name).init() for name in "abc")
    writing.write(topic, b"x"), done.write(topic, b"y"), checked(done.end(commits=True))
    everything = [("a", "Empty"), ("b", "Ongoing"), ("c", "CompleteCommit")]
    for filters, expected in (
        ({}, everything),
        ({"state_filters": ["Ongoing", "Dead"]}, everything[1:2]),
        ({"producer_id_filters": [idle.who["producer_id"]]}, everything[:1]),
        ({"pattern": ".*/[ab]"}, everything[:2]),
        ({"pattern": "a"}, []),
        ({"pattern": ""}, everything),
    ):  # After an election, brokers disagree for a moment about an id's coordinator.
        wait_until(lambda f=filters, e=expected: listed(ring, prefix, **f) == e)
    assert ("b", "Ongoing") not in listed(ring, prefix, duration_filter_ms=3_600_000)
    wait_until(lambda: ("b", "Ongoing") in listed(ring, prefix, duration_filter_ms=1))
    assert (
        wire.ask(LIST_TRANSACTIONS, pattern="(")["error_code"]
        == Code.INVALID_REGULAR_EXPRESSION
    )
    response = wire.ask(LIST_TRANSACTIONS, state_filters=["Open"])
    assert (response["unknown_state_filters"], response["transactions"]) == (["Open"], [])


def test_a_transaction_is_described_with_its_partitions_at_any_node(
    other_wire, topic, producer
):
    before_ms = time.time_ns() // 1_000_000
    for index in (1, 0):
        producer.write(topic, b"x", index=index)
    found = Producer(other_wire, topic).describe()
    assert found.pop("start_ms") >= before_ms
    assert found == producer.who | {
        "error_code": 0,
        "state": "Ongoing",
        "timeout_ms": 900_000,
        "topics": [{"name": topic, "partitions": [0, 1]}],
    }
    assert Producer(other_wire, "unused").describe()["error_code"] == 105


def test_a_partition_lists_its_producers_and_where_their_transactions_begin(
    wire, other_wire, topic, producer
):
    before_ms = time.time_ns() // 1_000_000
    wire.append(topic, b"a", b"b", producer=(5, 3, 0))
    producer.write(topic, b"c")
    plain, transactional = checked(producers_of(other_wire, topic))["producers"]
    assert plain.pop("last_timestamp") >= before_ms
    assert list(plain.values()) == [5, 3, 1, -1, -1]
    assert transactional["producer_id"] == producer.who["producer_id"]
    assert transactional["transaction_start_offset"] == 2
    checked(producer.end(commits=True))
    assert producers_of(wire, topic)["producers"][1]["transaction_start_offset"] == -1
    assert producers_of(wire, "missing")["error_code"] == Code.UNKNOWN_TOPIC_OR_PARTITION


def test_a_list_that_is_too_long_is_refused_and_not_cut(
    ring, wire, topic, producer, monkeypatch
):
    producer.write(topic, b"x")
    monkeypatch.setattr(admin_requests, "KAFKA_LISTED_MAX", 0)
    assert producers_of(wire, topic)["error_code"] == Code.POLICY_VIOLATION
    with pytest.raises(KafkaError, match="POLICY_VIOLATION"):
        listed(ring, topic)


def test_an_abort_in_one_partition_ends_the_whole_transaction(
    wire, other_wire, topic, producer
):
    member = Member(wire, topic)
    checked(producer.commit_offset(member, topic, 7))
    for index in (0, 1):
        producer.write(topic, b"hanging", index=index)
        wire.append(topic, b"behind", index=index)
    assert abort(wire, producer, topic, committed=True) == Code.INVALID_REQUEST
    assert abort(wire, producer, topic, producer_epoch=9) == Code.INVALID_PRODUCER_EPOCH
    assert read_committed(wire, topic) == []
    assert [abort(other_wire, producer, topic) for _ in range(2)] == [0, 0]
    assert [read_committed(wire, topic, 0, index) for index in (0, 1)] == [["behind"]] * 2
    assert checked(member.committed(topic, is_stable=True))["committed_offset"] == -1
    assert producer.end(commits=True)["error_code"] == Code.PRODUCER_FENCED
    assert producer.describe()["state"] == "CompleteAbort"


@pytest.mark.parametrize("partitions_max", [0, 2, 3, 2_000])
def test_pages_of_partitions_add_up_to_what_metadata_says(wire, partitions_max):
    names = sorted(wire.create(partitions=count) for count in (3, 1, 4))
    request = {
        "topics": [{"name": each} for each in names[::-1]],
        "partitions_max": partitions_max,
    }
    found, cursor = [], None
    while cursor or not found:
        page = wire.ask(DESCRIBE_TOPIC_PARTITIONS, **request, cursor=cursor)
        some = [
            (t["topic_id"], p["index"], p["leader_id"])
            for t in page["topics"]
            for p in t["partitions"]
        ]
        assert 0 < len(some) <= max(partitions_max, 1)
        found, cursor = found + some, page["next_cursor"]
    topics = map(wire.describe, names)
    assert found == [
        (t["topic_id"], p["index"], p["leader_id"]) for t in topics for p in t["partitions"]
    ]


def test_a_page_tells_of_missing_topics_and_of_a_wrong_cursor(wire, topic):
    def codes(*names, cursor=None):
        topics = [{"name": name} for name in names]
        page = wire.ask(DESCRIBE_TOPIC_PARTITIONS, topics=topics, cursor=cursor)
        return [each["error_code"] for each in page["topics"]]

    assert codes("a b", "missing", topic) == [17, 3, 0]
    assert codes(topic, cursor={"name": "other", "index": 0}) == [42]
    assert codes(topic, cursor={"name": topic, "index": -1}) == [42]


def test_all_records_are_local_and_none_is_tiered(wire, topic):
    wire.append(topic, b"a", b"b"), wire.delete_records(topic, 1)

    def offset(version, wanted):
        topics = on_partition(topic, wanted_timestamp=wanted)
        found = first_partition(wire.ask(LIST_OFFSETS, version, topics=topics))
        return found["error_code"], found["offset"]

    asked = (8, -4), (9, -5), (7, -4), (8, -5), (10, -6)
    assert [offset(*each) for each in asked] == [(0, 1), (0, -1), *[(35, -1)] * 3]


def test_no_living_broker_is_fenced(wire):
    brokers = wire.ask(DESCRIBE_CLUSTER, 2, include_fenced_brokers=True)["brokers"]
    assert [each["is_fenced"] for each in brokers] == [False] * 3


def test_clients_are_told_to_renew_their_epochs(wire):
    wire.socket.sendall(request_frame(API_VERSIONS, 4, {}))
    response, _ = entity_reader(ApiVersionsResponse)(wire.read_frame(), 4)
    assert ("transaction.version", 0, 2) in [
        (each.name, each.min_version, each.max_version) for each in response.supported_features
    ]
    levels = {each.name: each.max_version_level for each in response.finalized_features}
    assert levels["transaction.version"] == 2
