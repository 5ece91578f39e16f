"""Consumers of logs whose older batches are in parts."""

import gc

import pytest
from confluent_kafka import Consumer, TopicPartition

from anel.doors.kafka import session
from anel.doors.kafka.apis import fetch
from anel.testing import cluster
from tests.kit.kafka import TIMEOUT_S, Wire, records_in
from tests.process.kit.waiting import wait_until

VALUES = [b"%03d" % number for number in range(60)]


@pytest.fixture(scope="module")
def site():
    with cluster(1, replication=1) as ring, Wire(ring.nodes[0].address("kafka")) as wire:
        wire.create("long", 2, segment_bytes=4_000)
        for index in (0, 1):
            for value in VALUES:
                wire.append("long", value, index=index)
        for index in (0, 1):  # One Fetch returns parts or rows, but not both.
            wait_until(
                lambda n=index: len(records_in(wire.fetch("long", 0, n)["records"])) < 60
            )
        yield ring, wire


def test_a_consumer_reads_on_from_the_parts_into_the_rows(site):
    address = "{}:{}".format(*site[0].nodes[0].address("kafka"))
    consumer = Consumer({"bootstrap.servers": address, "group.id": "g"})
    consumer.assign([TopicPartition("long", 0, 5)])
    read = consumer.consume(len(VALUES) - 5, TIMEOUT_S)
    consumer.close()
    assert [each.value() for each in read] == VALUES[5:]


def test_a_fetch_stops_once_it_has_loaded_too_much_of_parts_in_vain(site, monkeypatch):
    monkeypatch.setattr(fetch, "KAFKA_PARTITIONS_AT_ONCE", 1)
    monkeypatch.setattr(fetch, "KAFKA_FETCH_BYTES_MAX", 500)
    partitions = [{"index": index, "fetch_offset": 0, "max_bytes": 100} for index in (0, 1)]
    topics = [{"name": "long", "partitions": partitions}]
    response = site[1].ask(fetch.FETCH, 12, max_bytes=500, topics=topics)
    assert [bool(each["records"]) for each in response["topics"][0]["partitions"]] == [
        True,
        False,
    ]


@pytest.mark.parametrize("wait_ms", [0, 500])
def test_a_response_is_freed_without_a_collection(site, wait_ms):
    def count():  # `isinstance` would raise on a dead weak proxy.
        return sum(type(each) in (session._Slot, fetch._Fetch) for each in gc.get_objects())

    def kept():  # From another thread, the list would break a tuple that the node is building.
        return site[0].call(count)

    gc.disable()
    try:
        before = kept()
        for _ in range(20):
            site[1].fetch("long", 0, max_wait_ms=wait_ms)
        wait_until(lambda: kept() < before + 10, within_ms=10_000)
    finally:
        gc.enable()
