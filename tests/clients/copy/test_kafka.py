"""Under test: `anel copy` of Kafka's topics between two rings."""

import json
import runpy
import time
from contextlib import closing
from itertools import islice
from random import Random
from types import SimpleNamespace

import pytest
from confluent_kafka import Consumer
from confluent_kafka.admin import NewPartitions

from anel.cli.copy import kafka_server, kafka_topic, kafka_wire
from anel.cli.copy.endpoint import Endpoint
from anel.cli.copy.kafka_writer import Writer
from anel.cli.failures import CommandFailed
from anel.doors.kafka.cluster import BrokerPlace
from anel.doors.kafka.logs import batches
from anel.doors.kafka.logs.records import Record, pack
from anel.testing.free_ports import FreePorts
from anel.testing.local_ring import LocalRing
from tests.clients.copy.kit import kafka_data, processes
from tests.clients.copy.kit.command import copy, findings
from tests.clients.copy.kit.kafka_data import DAY_MS, SETTINGS, TIMEOUT_S, Cluster
from tests.clients.copy.kit.peers import SECRET
from tests.kit.kafka import Wire, batch, checked
from tests.kit.kafka_groups import Member, Producer
from tests.process.kit.waiting import wait_until

NOW_MS = int(1000 * time.time())
COMPACTED = {"cleanup.policy": "compact"}
AT_ONCE = {"max.compaction.lag.ms": "1"}


@pytest.fixture(scope="module")
def rings(long_node_timeouts):
    with LocalRing(1, replication=1) as first, LocalRing(3, durability="none") as second:
        yield first, second


@pytest.fixture(scope="module")
def source(rings):
    return Cluster(rings[0].nodes[0].address("kafka")[1])


@pytest.fixture(scope="module")
def target(rings):
    return Cluster(rings[1].nodes[0].address("kafka")[1])


@pytest.fixture(autouse=True)
def _without_topics(source, target):
    source.clear()
    target.clear()


@pytest.fixture
def move(source, target):
    return lambda *words, **options: copy(source.url(), target.url(), *words, **options)


@pytest.fixture
def interrupt(move):
    """Run a copy that ends after it has written so many records."""

    def run(count):
        def append_some(writer, topic, partition, records):
            append(writer, topic, partition, islice(records, count))
            raise CommandFailed("interrupted")

        append = Writer.append
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Writer, "append", append_some)
            with pytest.raises(CommandFailed, match="interrupted"):
                move()

    return run


def records(text):
    """Return a record for each word, which is its key and its value, or a tombstone's key."""
    return [
        {"key": word[0], "value": word[1:] or None, "timestamp": NOW_MS}
        for word in text.split()
    ]


def keys(cluster, topic="t"):
    return b"".join(record[1] for record in cluster.records(topic)).decode()


def test_the_hard_cases_move_and_a_second_run_writes_nothing(source, target, move):
    kafka_data.fill(source)
    output = move()
    assert "topic compacted: left out are min.cleanable.dirty.ratio, segment.ms" in output
    assert target.snapshot() == source.snapshot()
    assert target.settings("__settings") == SETTINGS
    assert target.positions("transactions")[0]["among-aborted"] == (5, "")
    again = move()
    assert "Copied 0 records" in again
    assert not findings(again, "applied")


def test_each_planted_difference_of_records_is_found_and_left_alone(source, target, move):
    first, second, third = (each | {"headers": [("h", b"")]} for each in records("a1 b2 c3"))
    changed, surplus = (
        "the record at offset 1 is changed",
        "lacks 1 of the target's records, from its",
    )
    planted = {
        "key": ([first, second | {"key": "B"}, third], changed),
        "value": ([first, second | {"value": "two"}, third], changed),
        "tombstone": ([first, second | {"value": None}, third], changed),
        "header": ([first, second | {"headers": [("h", None)]}, third], changed),
        "time": ([first, second | {"timestamp": NOW_MS + 1}, third], changed),
        "hole": ([first, third], changed),
        "order": ([first, third, second], "offset 2 is changed"),
        "short": ([first], "the records from offset 1 on are missing"),
        "late": ([second, third], "offset 0 is changed"),
        "repeat": ([first, second, second, third], f"{surplus} offset 2"),
        "longer": ([first, second, third, third], f"{surplus} offset 3"),
        "earlier": ([third, first, second, third], f"{surplus} beginning"),
    }
    for topic, (copies, _) in planted.items():
        for cluster, content in ((source, [first, second, third]), (target, copies)):
            cluster.create(topic)
            cluster.send(topic, content)
    source.create("partitions", 2)
    target.create("partitions", 3)
    target.create("surplus")
    found = findings(move(exits=1))
    for topic, (copies, words) in planted.items():
        assert any(f"topic {topic}," in line and words in line for line in found), topic
        assert target.end(topic) == len(copies)
    source.create("absent")
    found = findings(move("--compare-only", exits=1))
    assert len(found) == len(planted) + 3
    assert "topic absent: missing at the target" in found
    assert "topic surplus: only at the target" in found
    assert "topic partitions: it has 3 partitions at the target, not 2" in found
    assert "absent" not in target.topics()


def test_other_settings_and_positions_are_told_apart_from_lost_data(source, target, move):
    source.create("t")
    source.send("t", records("a1 b2 c3"))
    for group in ("behind", "ahead", "metadata"):
        source.commit(group, "t", 1)
    move()
    target.change("t", SETTINGS)
    target.commit("behind", "t", 0)
    target.commit("metadata", "t", 1, "other")
    target.commit("surplus", "t", 1)
    source.commit("absent", "t", 2)
    output = move("--compare-only", exits=1)
    assert "No data is missing or changed. Found 14 deviations." in output
    for name, value in SETTINGS.items():
        assert f"topic t: {name} is {value} at the target" in output
    assert [
        line.replace(", topic t, partition 0", "") for line in findings(output, "deviates")
    ][10:] == [
        "group absent: its position is missing at the target, and should be 2",
        "group behind: it is at offset 0 instead of 1, so it would read records again",
        "group metadata: its position has other metadata",
        "group surplus: its position is only at the target",
    ]
    target.commit("ahead", "t", 2)
    output = move(exits=1)
    assert "No data is missing" not in output
    (found,) = findings(output)
    assert "it is at offset 2 instead of 1, so it would skip records" in found
    assert findings(output, "applied") == ["group absent: its positions in t"]
    assert target.settings("t") == SETTINGS


def test_an_interrupted_copy_is_continued_after_the_source_has_deleted_its_beginning(
    source, target, move, interrupt
):
    source.create("t")
    source.send("t", records("a1 b2 c3 d4 e5"))
    source.commit("shop", "t", 1)
    interrupt(3)
    assert "topic t: its copy is unfinished" in move("--compare-only", exits=1)
    assert "only an unfinished copy" in copy(target.url(), source.url(), exits=1)
    source.trim("t", 1)
    assert "has deleted the first 1 of the target's records" in move()
    assert keys(target) == "abcde"
    assert target.positions("t")[0] == {"shop": (1, "")}
    target.commit("shop", "t", 0)
    assert "would read records again" in move(exits=1)


def test_a_repeated_beginning_is_not_taken_for_records_that_the_source_has_deleted(
    source, target, move
):
    for cluster, text in ((source, "x1 y1 a1 b2 c3"), (target, "a1 b2 a1 b2 c3")):
        cluster.create("t")
        cluster.send("t", records(text))
    source.trim("t", 2)
    assert "lacks 2 of the target's records" in move("--compare-only", exits=1)


@pytest.mark.parametrize("settings", [{}, COMPACTED], ids=["plain", "compacted"])
def test_an_interrupted_copy_is_not_continued_behind_foreign_records(
    source, target, move, interrupt, settings
):
    source.create("t", 1, settings)
    source.send("t", records("a1 b2 x3"))
    interrupt(1)
    target.send("t", records("x1"))
    assert "partition 0 has other records at the target" in move(exits=1)
    assert keys(target) == "ax"


def test_repeated_records_of_an_unfinished_topic_do_not_pass_for_compacted_ones(
    source, target, move, monkeypatch
):
    def copy_and_repeat(*words):
        copy_topic(*words)
        target.send("t", records("a1 b2"))

    source.create("t", 1, COMPACTED)
    source.send("t", records("a1 b2"))
    copy_topic = kafka_topic.TopicCopy.copy
    monkeypatch.setattr(kafka_topic.TopicCopy, "copy", copy_and_repeat)
    assert "the source lacks 2 of the target's records" in move(exits=1)


def test_groups_of_any_protocol_type_keep_their_metadata_byte_for_byte(rings, source, move):
    source.create("t")
    source.send("t", records("a1 b2"))
    texts = ["", "\0", "é", *("m" * size for size in (24, 40, 104))]
    with Wire(rings[0].nodes[0].address("kafka")) as wire:
        for number, text in enumerate(texts):
            member = Member(wire, f"custom-{number}").join_alone(protocol_type="custom")
            checked(member.commit("t", 1, metadata=text))
            checked(member.leave())
    move()
    with Wire(rings[1].nodes[0].address("kafka")) as wire:
        for number, text in enumerate(texts):
            assert Member(wire, f"custom-{number}").all_committed() == {("t", 0): (1, text)}


def test_a_position_that_an_open_transaction_replaces_is_awaited(
    rings, source, target, move, monkeypatch
):
    def read_and_commit(*words):
        try:
            return read(*words)
        finally:
            if words[1] == "shop":
                producer.end(commits=True)

    source.create("t")
    source.send("t", records("a1 b2"))
    source.commit("shop", "t", 1)
    read = kafka_wire.Wire.positions
    monkeypatch.setattr(kafka_wire.Wire, "positions", read_and_commit)
    with Wire(rings[0].nodes[0].address("kafka")) as wire:
        producer = Producer(wire, "processor").init()
        checked(producer.commit_offset(Member(wire, "shop"), "t", 2))
        move()
    assert target.positions("t")[0] == {"shop": (2, "")}


@pytest.mark.parametrize("name", ["__consumer_offsets", "visible"])
def test_no_copy_agrees_while_a_broker_of_kafka_may_be_down_with_its_groups(
    source, move, monkeypatch, name
):
    def with_a_lost_partition(wire, topics, *rest):
        cluster = metadata(wire, topics, *rest)
        if topics is None:
            lost = SimpleNamespace(leader_id=-1, replica_nodes=[99])
            cluster.topics.append(SimpleNamespace(name=name, partitions=[lost]))
        return cluster

    source.create("t")
    metadata = kafka_wire.Wire._metadata
    monkeypatch.setattr(kafka_wire.Wire, "_metadata", with_a_lost_partition)
    monkeypatch.setattr(kafka_server.Server, "_is_anel", lambda *_: False)
    assert "the source's groups: some may have no coordinator" in move(exits=1)


def test_a_position_that_cannot_be_read_at_the_target_is_not_overwritten(
    source, target, move, monkeypatch
):
    def refuse_at_the_target(wire, group):
        if wire.cluster_ids == {target.admin.list_topics().cluster_id}:
            raise kafka_wire.refusal("unknown")
        return read(wire, group)

    source.create("t")
    source.send("t", records("a1 b2"))
    source.commit("shop", "t", 1)
    move()
    target.commit("shop", "t", 2)
    read = kafka_wire.Wire.positions
    monkeypatch.setattr(kafka_wire.Wire, "positions", refuse_at_the_target)
    move(exits=1)
    assert target.positions("t")[0] == {"shop": (2, "")}


def test_a_topic_moves_to_fewer_copies_and_the_difference_is_named(source, target):
    target.create("t", 1, {"min.insync.replicas": "2"})
    target.send("t", records("a1"))
    output = copy(target.url(), source.url())
    assert "topic t: the replication factor is 1 at the target, not 3" in output
    assert "topic t: min.insync.replicas is 1 at the target, not 2" in output
    assert keys(source) == "a"


def test_a_writer_that_is_led_to_another_cluster_later_sends_no_record(
    rings, source, target, monkeypatch
):
    def advertised(number, host, _, *rest, **named):
        return BrokerPlace(number, host, rings[1].nodes[0].address("kafka")[1], *rest, **named)

    for cluster in source, target:
        cluster.create("t")
    endpoint = Endpoint("target", source.url())
    with closing(kafka_server.Server(endpoint)) as server, monkeypatch.context() as patch:
        patch.setattr("anel.doors.kafka.cluster.BrokerPlace", advertised)
        with pytest.raises(CommandFailed, match="leads to another cluster"):
            server.with_retries(lambda: server.wire.produce("t", 0, batch(b"stray")))
    assert target.end("t") == 0


def test_a_record_that_reaches_the_target_after_the_comparison_is_noticed(
    source, target, move, monkeypatch
):
    def compare_and_produce(*words):
        compare(*words)
        target.send("t", records("a1"))

    source.create("t")
    compare = kafka_topic.TopicCopy.compare
    monkeypatch.setattr(kafka_topic.TopicCopy, "compare", compare_and_produce)
    assert "the target has got further records" in move(exits=1)


def test_what_the_library_cannot_carry_is_named(rings, source, target, move):
    odd = {
        "epoch": Record(0, 0, b"k", b"v"),
        "header": Record(0, NOW_MS, b"k", b"v", b"\x02\x02\xff\x01"),  # Its name is 0xFF.
    }
    with Wire(rings[0].nodes[0].address("kafka")) as wire:
        for topic, record in odd.items():
            source.create(topic)
            checked(wire.produce(topic, pack(batches.Header(last_offset_delta=0), [record])))
    output = move(exits=1)
    assert target.records("epoch") == source.records("epoch")
    assert not findings(output)
    (found,) = findings(output, "not copied")
    assert found.startswith("topic header: ")
    assert "has a header whose name is not UTF-8" in found


def test_mirror_makers_own_topics_are_left_out(source, target, move):
    source.create("mm2-offsets.anel.internal")
    for topic in ("kafka.checkpoints.internal", "heartbeats"):
        target.create(topic)
    assert move().count("is MirrorMaker's own, and is left out") == 2
    assert len(target.topics()) == 2


def test_a_cluster_that_does_not_listen_is_named(source, monkeypatch):
    monkeypatch.setattr(kafka_server, "CONNECT_TIMEOUT_S", 0)
    with closing(FreePorts()) as free, pytest.raises(CommandFailed, match=r"source .* refused"):
        copy(f"kafka://127.0.0.1:{free.take()}", source.url())


def test_either_side_may_compact_but_each_keys_last_record_counts(
    source, target, move, interrupt
):
    source.create("t", 1, COMPACTED)
    source.send("t", records("a1 b1 a2 c1 b d1 e1"))
    source.commit("shop", "t", 3)
    interrupt(4)
    source.change("t", AT_ONCE)
    wait_until(lambda: keys(source) == "acbde")
    source.change("t", {"max.compaction.lag.ms": str(DAY_MS)})
    assert "only each key's last record is compared" in move()
    assert keys(target) == "abacbde"
    assert target.positions("t")[0] == {"shop": (3, "")}

    source.send("t", records("f1 f2"))
    target.send("t", records("f2"))
    move("--compare-only")
    target.commit("shop", "t", 4)
    assert "would skip records" in move("--compare-only", exits=1)
    for planted in (
        "b1",
        "b e2",
        "e",
    ):  # A deleted key returns, a value changes, a key is lost.
        target.send("t", records(planted))
        (found,) = findings(move("--compare-only", exits=1))
        assert found.startswith("topic t, partition 0")


@pytest.mark.parametrize("before", [[], [b"before"]])
def test_a_refused_record_stops_only_its_topic_and_leaves_no_hole(
    source, target, move, monkeypatch, before
):
    monkeypatch.setitem(kafka_topic._HOLDING, "max.message.bytes", "500000")
    source.create("large")
    source.send("large", [*before, Random(0).randbytes(900_000), b"after"])
    source.create("small")
    source.send("small", records("a1"))
    (found,) = findings(move(exits=1), "not copied")
    assert "topic large: partition 0 is incomplete" in found
    assert "too large" in found
    assert target.end("large") == len(before)
    assert target.snapshot(["small"]) == source.snapshot(["small"])


def test_an_open_transaction_is_refused_until_it_ends(source, target, move):
    source.create("t")
    producer = source.producer({"transactional.id": "open", "transaction.timeout.ms": 600_000})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    producer.list_topics("t", TIMEOUT_S)
    producer.produce("t", "1", "a", partition=0)
    producer.flush(TIMEOUT_S)
    source.send("t", records("b2"))
    assert "partition 0 has an open transaction at the source" in move(exits=1)
    producer.commit_transaction(TIMEOUT_S)
    move()
    assert keys(target) == "ab"


def test_a_group_with_members_is_refused_until_they_leave(source, target, move):
    source.create("t")
    source.send("t", records("a1 b2"))
    source.commit("busy", "t", 1)
    options = {"group.id": "busy", "enable.auto.commit": False, "session.timeout.ms": 300_000}
    with closing(Consumer(source.options | options)) as consumer:
        consumer.subscribe(["t"])
        assert consumer.poll(TIMEOUT_S).key() == b"b"
        assert findings(move(exits=1), "not copied") == [
            "group busy: it has members: stop its consumers"
        ]
        assert not target.positions("t")
    move()
    assert target.positions("t")[0] == {"busy": (1, "")}


@pytest.mark.parametrize("group", ["shop", "new"])
def test_a_position_that_moves_during_the_comparison_keeps_the_copy_unfinished(
    source, target, move, group
):
    def commit_and_compare(*words):
        source.commit(group, "t", 2)
        compare(*words)

    source.create("t")
    source.send("t", records("a1 b2 c3"))
    source.commit("shop", "t", 1)
    compare = kafka_topic.TopicCopy.compare
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(kafka_topic.TopicCopy, "compare", commit_and_compare)
        assert "topic t: its groups' positions have changed" in move(exits=1)
    move()
    assert target.positions("t")[0] == {"shop": (1, "")} | {group: (2, "")}


def test_a_record_that_arrives_after_the_comparison_keeps_the_copy_unfinished(
    source, target, move
):
    def compare_and_produce(*words):
        compare(*words)
        source.send("t", records("b2"))

    source.create("t")
    source.send("t", records("a1"))
    compare = kafka_topic.TopicCopy.compare
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(kafka_topic.TopicCopy, "compare", compare_and_produce)
        assert "stop its producers" in move(exits=1)
    move()
    assert keys(target) == "ab"


def test_a_topic_or_partition_that_appears_during_the_copy_is_named(source, move, monkeypatch):
    def compare_and_grow(*words):
        compare(*words)
        source.create("new")
        source.admin.create_partitions([NewPartitions("t", 2)])["t"].result(TIMEOUT_S)

    source.create("t")
    compare = kafka_topic.TopicCopy.compare
    monkeypatch.setattr(kafka_topic.TopicCopy, "compare", compare_and_grow)
    assert findings(move(exits=1), "not copied") == [
        "topic t: the source has replaced it or added partitions during the copy",
        "topic new: the source has got it during the copy",
    ]


@pytest.mark.parametrize("is_leader", [True, False], ids=["the leader", "a follower"])
def test_all_groups_are_found_soon_after_a_node_of_the_source_has_died(
    source, monkeypatch, is_leader
):
    def copy_and_stop(*words):
        copy_topic(*words)
        port = failing.leader_port("t")
        by_role = {node.address("kafka")[1] == port: node for node in ring.nodes}
        by_role[is_leader].stop()

    copy_topic = kafka_topic.TopicCopy.copy
    monkeypatch.setattr(kafka_topic.TopicCopy, "copy", copy_and_stop)
    monkeypatch.setattr("anel.doors.kafka.cluster.KAFKA_DEAD_BROKER_LISTED_MS", 2_000)
    positions = {f"group-{number}": (1, "") for number in range(12)}
    with LocalRing(3, durability="none") as ring:
        failing = Cluster(ring.nodes[0].address("kafka")[1])
        failing.create("t")
        failing.send("t", records("a1 b2"))
        for group in positions:
            failing.commit(group, "t", 1)
        copy(failing.url(), source.url())
    assert source.positions("t")[0] == positions


def test_all_groups_are_found_while_a_node_of_the_source_returns(source, monkeypatch):
    def restore_and_list():
        ring.restore()  # The others leave groups to a node of which the client has not heard.
        return list_groups()

    list_groups = kafka_wire.admin.ListGroupsRequest
    monkeypatch.setattr("anel.doors.kafka.cluster.KAFKA_DEAD_BROKER_LISTED_MS", 0)
    positions = {f"group-{number}": (1, "") for number in range(12)}
    with LocalRing(3, durability="none") as ring, monkeypatch.context() as patch:
        failing = Cluster(ring.nodes[0].address("kafka")[1])
        failing.create("t")
        failing.send("t", records("a1 b2"))
        for group in positions:
            failing.commit(group, "t", 1)
        ring.nodes[2].stop()
        patch.setattr(kafka_wire.admin, "ListGroupsRequest", restore_and_list)
        copy(failing.url(), source.url())
    assert source.positions("t")[0] == positions


def test_a_retention_that_might_delete_copied_records_is_withheld(
    source, target, move, monkeypatch
):
    source.create("aged", 1, {"retention.ms": str(DAY_MS)})
    source.send("aged", [{"value": b"old", "timestamp": NOW_MS - 30 * DAY_MS}])
    source.create("full", 1, {"retention.bytes": "100000"})
    source.send("full", [b"x" * 200_000])  # It fits only compressed.
    (found,) = findings(move(exits=1), "not copied")
    assert "topic full, retention.bytes=100000" in found
    assert target.settings("full")["retention.bytes"] == "-1"
    assert target.settings("aged")["retention.ms"] == str(DAY_MS)

    monkeypatch.setattr(kafka_server.Server, "_is_anel", lambda *_: False)
    assert "retention.ms=86400000" in copy(source.url("aged"), target.url("kafka"), exits=1)
    assert target.settings("kafka")["retention.ms"] == "-1"


def test_one_topic_moves_into_an_unused_one_of_another_name(source, target):
    source.create("t")
    source.send("t", records("a1 b2"))
    source.commit("shop", "t", 1)
    source.create("other")
    target.create("new", 1, {"retention.ms": "5"})
    copy(source.url("t"), target.url("new"), "--compare-only", exits=1)
    assert target.settings("new")["retention.ms"] == "5"
    output = copy(source.url("t"), target.url("new"))
    assert findings(output, "removing") == ["topic t: the target's retention.ms=5"]
    assert list(target.snapshot().values()) == list(source.snapshot(["t"]).values())
    assert "Unknown topic" in copy(source.url("absent"), target.url(), exits=1)
    assert "absent" not in source.topics() | target.topics()


def test_a_topic_that_was_created_first_keeps_its_protection_through_an_interruption(
    source, target, move, interrupt
):
    source.create("t")
    source.send("t", records("a1 b2 c3"))
    target.create("t", 1, {"min.insync.replicas": "2"})
    interrupt(1)
    assert "Copied 2 records" in move()
    assert keys(target) == "abc"
    with closing(kafka_server.Server(Endpoint("target", target.url()))) as server:
        assert server.settings("t").values["min.insync.replicas"] == "2"


def test_one_cluster_under_two_names_does_not_agree_with_itself(rings, target):
    target.create("t")
    other = "kafka://{}:{}".format(*rings[1].nodes[1].address("kafka"))
    with pytest.raises(CommandFailed, match="the same cluster"):
        copy(target.url(), other)


@pytest.mark.parametrize("side", ["source", "target"])
@pytest.mark.parametrize("tunnelled", [{0, 1, 2}, {2}], ids=["all brokers", "one broker"])
def test_an_advertised_address_that_leads_to_another_cluster_stops_the_copy(
    rings, source, target, monkeypatch, side, tunnelled
):
    def advertised(number, host, port, *rest, **named):
        return BrokerPlace(number, host, third_port if port in ports else port, *rest, **named)

    ports = {rings[1].nodes[number].address("kafka")[1] for number in tunnelled}
    origin, destination = (target, source) if side == "source" else (source, target)
    origin.create("t")
    origin.send("t", records("a1"))
    with LocalRing(1, replication=1, durability="none") as ring, monkeypatch.context() as patch:
        third_port = ring.nodes[0].address("kafka")[1]
        patch.setattr("anel.doors.kafka.cluster.BrokerPlace", advertised)
        with pytest.raises(CommandFailed, match="leads to another cluster"):
            copy(origin.url(), destination.url())
        assert not Cluster(third_port).topics()
    assert not destination.topics()


def test_a_reader_that_is_led_to_another_cluster_later_gives_no_record(
    rings, source, target, monkeypatch
):
    def advertised(number, host, _, *rest, **named):
        return BrokerPlace(number, host, rings[1].nodes[0].address("kafka")[1], *rest, **named)

    for cluster, text in (source, "a1"), (target, "b2"):
        cluster.create("t")
        cluster.send("t", records(text))
    with closing(kafka_server.Server(Endpoint("source", source.url()))) as server:
        monkeypatch.setattr("anel.doors.kafka.cluster.BrokerPlace", advertised)
        with pytest.raises(CommandFailed, match="leads to another cluster"):
            next(server.pages("t", 0, range(1)))


def test_a_copy_can_begin_just_after_the_first_broker_has_died(source, monkeypatch):
    def connect_and_stop(server):
        described = connect(server)
        described.nodes.sort(key=lambda node: node.port != port)
        if server.endpoint.side == "source":
            ring.nodes[2].stop()
        return described

    connect = kafka_server.Server._connect
    with LocalRing(3, durability="none") as ring:
        failing, port = (
            Cluster(ring.nodes[0].address("kafka")[1]),
            ring.nodes[2].address("kafka")[1],
        )
        failing.create("t")
        failing.send("t", records("a1 b2"))
        monkeypatch.setattr(kafka_server.Server, "_connect", connect_and_stop)
        copy(failing.url(), source.url())
    assert keys(source) == "ab"


def test_a_library_that_cannot_close_its_admin_client_is_refused(move, monkeypatch):
    monkeypatch.setattr(kafka_server.admin, "AdminClient", object)
    with pytest.raises(CommandFailed, match=r"needs confluent-kafka 2\.13 or later"):
        move()


def test_a_kafka_python_that_has_moved_its_network_code_is_refused(monkeypatch):
    monkeypatch.delattr("kafka.net.NetworkSelector")
    with pytest.raises(CommandFailed, match=r"needs kafka-python 3\.0: "):
        runpy.run_path(kafka_wire.__file__)


def test_closing_ends_the_admin_client_although_an_exception_still_refers_to_it(source):
    with closing(kafka_server.Server(Endpoint("source", source.url()))) as server:
        client = server._admin
    # If it lived on with a request pending, Python could not exit.
    with pytest.raises(RuntimeError, match="closed"):
        client.list_topics(timeout=TIMEOUT_S)


def test_logins_and_tls_work_with_few_rights_and_their_failures_are_named(source, tmp_path):
    source.create("t")
    source.send("t", records("a1 b2"))
    source.commit("shop", "t", 1)
    with processes.ring(tmp_path, is_secured=True, nodes=1) as up:
        ring = Cluster(up.port(0, "kafka"), ca := processes.authority(up))
        processes.add_role(up, "ana")
        url = f"kafkas://ana@{ring.address}?ca={ca}"
        login = {"ANEL_TARGET_PASSWORD": SECRET}
        for wrong, variables, words in (
            (url, {"ANEL_TARGET_PASSWORD": "wrong"}, "SASL authentication error"),
            (url, {}, "needs both USER@ in its URL and ANEL_TARGET_PASSWORD"),
            (f"{url}&mechanism=GSSAPI", login, "must be PLAIN or"),
            (url.partition("?")[0], login, "certificate verify failed"),
        ):
            with pytest.raises(CommandFailed, match=words):
                copy(source.url(), wrong, **variables)
        # Only a process of its own shows that the library lets it exit.
        assert processes.run_copy(source.url(), url, ANEL_TARGET_PASSWORD="wrong").status == 1
        assert "lacks CREATE" in copy(source.url(), url, exits=1, **login)
        for permission in ("create", "select", "modify", "alter_configs"):
            processes.role(up, "grant", "ana", permission, "--on", "kafka-topic:t")
        processes.role(up, "grant", "ana", "select", "--on", "group:shop")
        output = copy(source.url(), url, **login)
        assert "transactional id anel-copy (Broker: Transactional Id authorization" in output
        assert ring.snapshot() == source.snapshot()
        key = json.loads(processes.role(up, "add-key", "ana", "--json"))
        url = url.replace("ana@", f"{key['access_key_id']}@") + "&mechanism=SCRAM-SHA-512"
        login = {"ANEL_SOURCE_PASSWORD": key["secret_access_key"]}
        output = copy(url, source.url(), "--compare-only", **login)
        assert "only the topics and groups that its user may see" in output
