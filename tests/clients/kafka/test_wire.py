"""The order of requests on a connection, bad frames, and what the ring's faults look like."""

import logging
from contextlib import suppress
from random import Random

import pytest

from anel.doors.kafka.apis.fetch import FETCH
from anel.doors.kafka.apis.metadata import API_VERSIONS, METADATA
from anel.doors.kafka.apis.offsets import DELETE_RECORDS, OFFSET_FOR_LEADER_EPOCH
from anel.doors.kafka.apis.produce import PRODUCE
from anel.doors.kafka.apis.topics import CREATE_TOPICS
from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.logs import batches
from anel.doors.kafka.logs.commands import Describe
from anel.doors.kafka.logs.records import Record, pack
from anel.doors.kafka.opening import HANDLERS
from anel.errors import NotReady
from anel.flow import Flow
from anel.limits import KAFKA_FETCH_BYTES_MAX, KAFKA_FRAME_BYTES_MAX, MIB
from anel.runtime.host.door_backend import DoorBackend
from anel.testing.local_ring import LocalRing
from tests.kit.kafka import (
    Wire,
    batch,
    checked,
    draw_message,
    on_partition,
    records_in,
    request_frame,
)
from tests.process.kit.evidence import by_length
from tests.process.kit.waiting import wait_until

MUTATED_FRAMES = by_length(1_500, 50_000)


def broker_of(ring, node=0):
    return ring.nodes[node].server.listeners["kafka"].door.shared


def test_a_newer_client_is_told_the_versions_in_the_oldest_layout(wire):
    wire.socket.sendall(request_frame(API_VERSIONS, 99, {}))
    response = API_VERSIONS.response.decode(0, wire.read_frame(), 4)
    assert response["error_code"] == Code.UNSUPPORTED_VERSION
    assert {"api_key": 18, "min_version": 0, "max_version": 4} in response["api_keys"]


def test_produce_is_offered_from_version_0_but_served_from_3(wire):
    topics = on_partition(wire.create(), records=batch(b"x"))
    responses = [wire.ask(PRODUCE, version, acks=1, topics=topics) for version in (2, 3)]
    assert [each["topics"][0]["partitions"][0]["error_code"] for each in responses] == [35, 0]


def test_pipelined_requests_take_effect_and_are_answered_in_order(wire, other_wire):
    topic = wire.create()  # The other node must look it up while more requests arrive.
    produced = [other_wire.send_produce(topic, batch(b"%d" % number)) for number in range(300)]
    fetched = other_wire.send_fetch(topic, 299)
    assert [receive()["base_offset"] for receive in produced] == list(range(300))
    assert [record.value for record in records_in(fetched()["records"])] == [b"299"]


def test_a_request_may_arrive_byte_by_byte(wire):
    for byte in request_frame(API_VERSIONS, 0, {}):
        wire.socket.sendall(bytes([byte]))
    assert wire.read_frame()[:6] == b"\0\0\0\1\0\0"


def test_without_acks_there_is_no_response_and_an_error_closes_the_connection(wire):
    topic = wire.create()
    wire.send(PRODUCE, acks=0, topics=on_partition(topic, records=batch(b"x")))
    assert wire.bounds(topic) == (0, 1)
    wire.send(PRODUCE, acks=0, topics=on_partition(topic, 7, records=batch(b"x")))
    with pytest.raises(ConnectionError):
        wire.read_frame()


def test_batches_without_acks_are_stored_although_their_client_has_left(ring, wire):
    topic = wire.create()
    frame = request_frame(
        PRODUCE, 9, {"acks": 0, "topics": on_partition(topic, records=batch(b"x"))}
    )
    with Wire(ring.nodes[1].address("kafka")) as leaving:
        leaving.socket.sendall(frame * 500)
    wait_until(lambda: wire.bounds(topic) == (0, 500))


def test_the_greatest_timestamp_is_that_of_a_record_that_is_left(wire):
    topic = wire.create()
    for time_ms in (9_000, 2_000, 5_000, 3_000):
        wire.append(topic, b"x", time_ms=time_ms)
    assert wire.list_offset(topic, -3)["offset"] == 0
    wire.delete_records(topic, 1)
    assert wire.list_offset(topic, -3)["offset"] == 2


@pytest.mark.parametrize(("second_ms", "offset"), [(2_000, 2), (6_000, 1)])
def test_the_greatest_timestamp_is_found_if_the_log_starts_in_a_batch(wire, second_ms, offset):
    topic = wire.create()
    two = [Record(0, 9_000, None, b"x"), Record(1, second_ms, None, b"y")]
    checked(wire.produce(topic, pack(batches.Header(last_offset_delta=1), two)))
    wire.append(topic, b"z", time_ms=5_000)
    wire.delete_records(topic, 1)
    assert wire.list_offset(topic, -3)["offset"] == offset


def test_a_replication_factor_may_count_nodes_whose_port_is_not_known_yet(wire, monkeypatch):
    places = DoorBackend.places

    def code_for(copies):
        topic = {"name": "early", "wanted_partitions": 1, "wanted_replication_factor": copies}
        return wire.ask(CREATE_TOPICS, topics=[topic], timeout_ms=30_000)["topics"][0][
            "error_code"
        ]

    monkeypatch.setattr(DoorBackend, "places", lambda *arguments: places(*arguments)[:2])
    assert (code_for(4), code_for(3)) == (Code.INVALID_REPLICATION_FACTOR, Code.NONE)


def test_metadata_waits_for_the_brokers_that_gossip_has_yet_to_name(ring, wire, monkeypatch):
    node = ring.nodes[0].server.node
    endpoint = node.membership.endpoint(ring.nodes[1].id)
    states = endpoint.states

    async def hear_gossip(_delay_ms):
        endpoint.states = states

    monkeypatch.setattr(broker_of(ring).ring, "sleep", hear_gossip)
    monkeypatch.setattr(endpoint, "states", {})
    assert len(wire.ask(METADATA, topics=[])["brokers"]) == 3


def test_log_append_time_replaces_the_times_of_a_batch(wire):
    topic = wire.create(message_timestamp_type="LogAppendTime")
    appended_ms = wire.produce(topic, batch(b"a", b"b"))["log_append_time_ms"]
    assert appended_ms > 1_700_000_000_000
    assert [record.timestamp for record in wire.read(topic)] == [appended_ms] * 2


def test_a_refused_first_batch_that_will_not_come_again_holds_up_no_other(wire):
    topic = wire.create(max_message_bytes=200)
    assert wire.produce(topic, batch(bytes(500), producer=(3, 0, 0)))["error_code"] == 10
    assert wire.append(topic, b"small", producer=(3, 0, 1)) == 0


def test_batches_behind_a_producers_refused_first_one_wait_for_it(wire):
    first, second = (batch(b"x", producer=(3, 0, sequence)) for sequence in range(2))
    assert wire.produce("late", first)["error_code"] == Code.UNKNOWN_TOPIC_OR_PARTITION
    wire.create("late")
    assert wire.produce("late", second)["error_code"] == Code.REQUEST_TIMED_OUT
    assert [wire.produce("late", each)["base_offset"] for each in (first, second)] == [0, 1]


def test_a_first_batch_that_the_node_was_not_ready_for_is_not_overtaken(
    ring, wire, monkeypatch
):
    def not_ready():
        raise NotReady("the node has lost its data and is being refilled; retry")

    topic = wire.create()
    first, second = (batch(b"x", producer=(3, 0, sequence)) for sequence in range(2))
    with monkeypatch.context() as patch:
        patch.setattr(broker_of(ring), "check_ring", not_ready)
        assert wire.produce(topic, first)["error_code"] == Code.REQUEST_TIMED_OUT
    assert wire.produce(topic, second)["error_code"] == Code.REQUEST_TIMED_OUT
    assert [wire.produce(topic, each)["base_offset"] for each in (first, second)] == [0, 1]


@pytest.mark.parametrize("first", [0, 2**31 - 2])
def test_batches_behind_a_failed_one_get_a_retriable_error(ring, wire, monkeypatch, first):
    def time_out(_key, _batch, done):
        done(NotReady("no leader"))

    topic = wire.create()
    sent = [batch(b"x", producer=(3, 0, (first + n) % 2**31)) for n in range(4)]
    assert wire.produce(topic, sent[0])["base_offset"] == 0
    for failed in (1, 2):
        with monkeypatch.context() as patch:
            patch.setattr(broker_of(ring).appends, "_execute", time_out)
            assert wire.produce(topic, sent[failed])["error_code"] == Code.REQUEST_TIMED_OUT
        behind = {wire.produce(topic, each)["error_code"] for each in sent[failed + 1 :]}
        assert behind == {Code.REQUEST_TIMED_OUT}
        assert wire.produce(topic, sent[failed])["base_offset"] == failed
    assert wire.produce(topic, sent[3])["base_offset"] == 3


def test_a_producer_that_gives_up_on_a_failed_batch_is_told_of_the_gap(ring, wire, monkeypatch):
    topic = wire.create()
    sent = [batch(b"x", producer=(3, 0, sequence)) for sequence in range(3)]
    wire.produce(topic, sent[0])
    with monkeypatch.context() as patch:
        patch.setattr(
            broker_of(ring).appends, "_execute", lambda *call: call[2](NotReady("no"))
        )
        wire.produce(topic, sent[1])
    codes = [wire.produce(topic, sent[2])["error_code"] for _ in range(2)]
    assert codes == [Code.REQUEST_TIMED_OUT, Code.OUT_OF_ORDER_SEQUENCE_NUMBER]


def test_a_damaged_or_oversized_batch_is_refused_and_nothing_is_stored(wire):
    topic, whole = wire.create(max_message_bytes=1_000), batch(b"value")
    sent = (whole[:-1] + b"?", whole[:-1], whole * 2, None, batch(bytes(1_000)))
    assert [wire.produce(topic, each)["error_code"] for each in sent] == [2, 87, 87, 87, 10]
    assert wire.bounds(topic) == (0, 0)


def test_a_fetch_waits_until_it_has_its_minimum_of_bytes(wire, other_wire):
    topic, one = wire.create(), batch(b"x")
    receive = other_wire.send_fetch(topic, 0, min_bytes=3 * len(one), max_wait_ms=600_000)
    for _ in range(3):
        wire.produce(topic, one)
    assert [record.offset for record in records_in(receive()["records"])] == [0, 1, 2]


def test_a_response_is_bounded_whatever_the_client_would_take(wire):
    topic = wire.create(partitions=20)
    for index in range(20):
        wire.append(topic, bytes(MIB - 100), index=index)
    partitions = [{"index": index, "max_bytes": 2**31 - 1} for index in range(20)]
    response = wire.ask(
        FETCH, max_bytes=2**31 - 1, topics=[{"name": topic, "partitions": partitions}]
    )
    answers = response["topics"][0]["partitions"]
    assert [each["high_watermark"] for each in answers] == [1] * 20
    assert MIB < sum(len(each["records"]) for each in answers) <= KAFKA_FETCH_BYTES_MAX
    wire.delete(topic)


def test_a_fetch_stops_reading_batches_that_do_not_fit(ring, wire, monkeypatch):
    topic, logs, sizes = wire.create(partitions=200), broker_of(ring).logs, []
    wire.append(topic, bytes(MIB - 100))
    read = logs.read

    async def measured_read(key, command):
        reply = await read(key[:-4] + bytes(4), command)  # Each log seems to hold that batch.
        sizes.append(len(reply.records))
        return reply

    monkeypatch.setattr(logs, "read", measured_read)
    partitions = [{"index": index, "max_bytes": MIB} for index in range(200)]
    asked = [{"name": topic, "partitions": partitions}]
    answers = wire.ask(FETCH, max_bytes=3 * MIB // 2, topics=asked)["topics"][0]["partitions"]
    assert [bool(each["records"]) for each in answers] == [True] + [False] * 199
    assert {each["high_watermark"] for each in answers} == {1}
    assert sum(sizes) <= 4 * KAFKA_FETCH_BYTES_MAX


@pytest.mark.parametrize("api", [FETCH, OFFSET_FOR_LEADER_EPOCH, DELETE_RECORDS])
def test_a_partition_that_a_request_repeats_is_served_once(wire, api):
    (topic,) = wire.ask(api, topics=on_partition(wire.create()) * 1_000)["topics"]
    assert [each["error_code"] for each in topic["partitions"]] == [0]


def waiting_watches(ring, node):
    by_key = list(broker_of(ring, node).news.watches._standing.values())
    return [watch for watches in by_key for watch in list(watches) if watch.poll]


def test_a_long_poll_ends_when_its_topic_is_deleted(ring, wire, other_wire):
    topic = wire.create()
    other_wire.describe(topic)
    receive = other_wire.send_fetch(topic, 0, max_wait_ms=600_000)
    wait_until(lambda: waiting_watches(ring, 2))
    wire.delete(topic)
    assert receive()["error_code"] == Code.UNKNOWN_TOPIC_OR_PARTITION


def test_a_long_poll_ends_with_its_connection(ring, wire):
    wire.send_fetch(wire.create(), 0, max_wait_ms=600_000)
    wait_until(lambda: waiting_watches(ring, 0))
    watches = waiting_watches(ring, 0)
    wire.close()
    wait_until(lambda: not any(watch.poll for watch in watches))


def test_a_node_that_missed_a_deletion_acknowledges_nothing_for_the_old_topic(
    ring, wire, other_wire
):
    topic = wire.create()
    other_wire.append(topic, b"old")
    cache = broker_of(ring, 2).topics._cache
    stale = cache[topic]
    wire.delete(topic)
    wire.create(topic)
    other_wire.describe(topic)
    cache[topic] = stale[0], ring.call(broker_of(ring, 2).backend.now_ns)
    answers = [other_wire.produce(topic, batch(b"new")) for _ in range(2)]
    acknowledged = [b"new" for each in answers if each["error_code"] == 0]
    assert acknowledged
    assert [record.value for record in wire.read(topic)] == acknowledged


def test_a_timeout_is_a_code_that_clients_retry_and_the_retry_is_taken_once(ring, wire):
    topic, sent = wire.create(), batch(b"x", producer=(4, 0, 0))
    wire.bounds(topic)
    ring.time_out_next(door="kafka", doing="write", after=True)
    assert wire.produce(topic, sent)["error_code"] == Code.REQUEST_TIMED_OUT
    assert wire.produce(topic, sent)["base_offset"] == 0
    ring.refuse_next(100, door="kafka", doing="read")
    assert wire.fetch(topic, 0)["error_code"] == Code.NOT_LEADER_OR_FOLLOWER
    assert wire.describe(topic)["error_code"] == 0  # The cache answers.
    assert wire.describe("unknown")["error_code"] == Code.LEADER_NOT_AVAILABLE
    ring.heal()
    assert wire.bounds(topic) == (0, 1)


def test_the_sweeper_finishes_a_deletion_that_failed_halfway(ring, wire):
    topic = wire.create()
    wire.append(topic, b"x")
    key = wire.describe(topic)["topic_id"] + bytes(4)
    ring.refuse_next(door="kafka", doing="write", key=key)
    with pytest.raises(KafkaError, match="the ring completes it by itself"):
        wire.delete(topic)
    assert wire.describe(topic)["error_code"] == Code.UNKNOWN_TOPIC_OR_PARTITION

    def code_of_log(node, done):
        broker = broker_of(ring)

        async def describe():
            done(await broker.logs.run(key, Describe()))

        Flow(broker.backend, describe)

    wait_until(lambda: ring.ask(0, code_of_log).code == Code.UNKNOWN_TOPIC_OR_PARTITION)


@pytest.mark.parametrize(
    "sent",
    [
        b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n",
        (KAFKA_FRAME_BYTES_MAX + 1).to_bytes(4),
        bytes(4),
        b"\0\0\0\x0a\x7f\0" + bytes(8),
        request_frame(METADATA, 99, {}),
        b"\0\0\0\x0e\0\3\0\1" + bytes(6) + b"\x7f\xff\xff\xff",
    ],
    ids=["HTTP", "too large", "empty", "unknown key", "unknown version", "wrong length"],
)
def test_what_is_no_request_closes_the_connection(wire, sent):
    wire.socket.sendall(sent)
    with pytest.raises(ConnectionError):
        wire.read_frame()


def test_the_log_says_once_why_a_client_is_cut_off(caplog):
    with LocalRing(1, durability="none") as lone:
        for _ in range(2):
            with Wire(lone.nodes[0].address("kafka")) as old:
                old.socket.sendall(request_frame(METADATA, 99, {}))
                with pytest.raises(ConnectionError):
                    old.read_frame()
        lines = [*caplog.messages, *lone.nodes[0].log_lines()]
    assert sum("Metadata (API 3) is offered in versions 0 to" in line for line in lines) == 1


def mutated_frame(chance, topic):
    """Return a request with values that may fit the topic, and often with damaged bytes."""

    def choose(field):
        if field.name == "records":
            whole = bytearray(batch((b"k", b"value"), attributes=chance.randrange(5)))
            whole[chance.randrange(21, len(whole))] = chance.randrange(256)
            return batches.build(batches.header_of(whole), bytes(whole[batches.HEADER_SIZE :]))
        if field.kind == "string":
            return chance.choice((topic, topic, topic, "", "retention.ms", "7", "é" * 300))
        if field.kind.startswith("int"):
            most = 2 ** (int(field.kind[3:]) - 1) - 1
            return chance.choice((0, 0, 0, 1, 2, -1, -1, -3, most, -most - 1))
        return None

    api = chance.choice(HANDLERS).api
    version = chance.choice(api.versions)
    request = draw_message(api.request.fields, version, chance, choose)
    frame = bytearray(request_frame(api, version, request))
    for _ in range(chance.choice((0, 0, 1, 3))):
        at = chance.randrange(4, len(frame))
        frame[at : at + chance.randrange(3)] = chance.choices(
            (0, 1, 127, 128, 255), k=chance.randrange(3)
        )
    return (len(frame) - 4).to_bytes(4) + frame[4:]


def test_mutated_frames_meet_no_bug_and_the_node_lives_on(ring, wire, caplog):
    chance, answered = Random(1), 0
    for number in range(MUTATED_FRAMES):
        if number % 100 == 0:
            topic = wire.create(cleanup_policy=chance.choice(("compact", "delete")))
        with (
            Wire(ring.nodes[0].address("kafka")) as victim,
            suppress(ConnectionError, TimeoutError),
        ):
            victim.socket.settimeout(0.1)  # It may be a long poll, or get no response.
            victim.socket.sendall(mutated_frame(chance, topic))
            answered += bool(victim.read_frame())
    assert wire.append(wire.create(), b"still here") == 0
    assert answered > MUTATED_FRAMES // 10
    assert [each.exc_info for each in caplog.records if each.levelno >= logging.ERROR] == []
    assert not [
        line for node in ring.nodes for line in node.log_lines() if "internal error" in line
    ]
