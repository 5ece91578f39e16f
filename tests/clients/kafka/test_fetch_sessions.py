"""Fetch sessions, and topics that requests name by their ids."""

from itertools import count

import pytest

from anel.doors.kafka import fetch_sessions
from anel.doors.kafka.apis.fetch import FETCH
from anel.doors.kafka.apis.produce import PRODUCE
from anel.doors.kafka.errors import Code
from anel.limits import MIB
from tests.kit.kafka import Wire, batch, first_partition, on_partition, records_in
from tests.process.kit.waiting import wait_until


class Session:
    """A consumer's end of a session, with topic ids."""

    def __init__(self, wire):
        self.wire, self.id, self.epoch = wire, 0, 0

    def send(self, *positions, version=18, **request):
        """Send topic, partition and offset of the partitions that are new or have moved."""
        topics = [
            on_partition(topic, index, fetch_offset=offset, max_bytes=MIB)[0]
            for topic, index, offset in positions
        ]
        request = {
            "max_bytes": MIB,
            "session_id": self.id,
            "session_epoch": self.epoch,
        } | request
        return self.wire.send(FETCH, version, topics=topics, **request)

    def receive(self, receive):
        """Return the session's error, or for each partition its error or its values."""
        response = receive()
        if code := response["session_error_code"]:
            return code
        self.id, self.epoch = response["new_session_id"], self.epoch + 1
        return {
            (topic["name"], each["index"]): each["error_code"]
            or [record.value for record in records_in(each["records"])]
            for topic in response["topics"]
            for each in topic["partitions"]
        }

    def fetch(self, *positions, **request):
        return self.receive(self.send(*positions, **request))


@pytest.fixture
def name(wire):
    return wire.create(partitions=3)


@pytest.fixture
def topic(wire, name):
    return wire.describe(name)["topic_id"]


@pytest.fixture
def session(other_wire, topic):
    opened = Session(other_wire)
    assert len(opened.fetch(*((topic, index, 0) for index in range(3)))) == 3
    assert opened.id
    return opened


def sessions_of(ring, node):
    return ring.nodes[node].server.listeners["kafka"].door.shared.fetch_sessions


def test_a_response_names_only_the_partitions_with_news(wire, name, topic, session):
    assert session.fetch() == {}
    receive = session.send(min_bytes=1, max_wait_ms=600_000)
    wire.append(name, b"a", index=1)
    assert session.receive(receive) == {(topic, 1): [b"a"]}
    assert session.fetch() == {(topic, 1): [b"a"]}  # The consumer has not moved on.
    assert session.fetch((topic, 1, 1)) == {}
    wire.delete_records(name, 1, index=1)
    assert [session.fetch() for _ in range(2)] == [{(topic, 1): []}, {}]


def test_partitions_are_added_and_forgotten_and_errors_repeated(wire, name, topic, session):
    wire.append(name, b"a", index=2)
    forgotten = [{"name": topic, "partitions": [2]}]
    assert session.fetch((topic, 7, 0), forgotten_topics=forgotten) == {(topic, 7): 3}
    assert session.fetch((topic, 2, 0)) == {(topic, 7): 3, (topic, 2): [b"a"]}


def test_partitions_take_turns_when_a_response_has_room_for_one(wire, name, topic, session):
    other = wire.describe(other_name := wire.create())["topic_id"]
    session.fetch((other, 0, 0))
    for each, index in ((name, 0), (name, 1), (other_name, 0)):
        wire.append(each, b"x", index=index)
    served = [at for _ in range(6) for at, found in session.fetch(max_bytes=1).items() if found]
    assert served == [(topic, 0), (topic, 1), (other, 0)] * 2


def test_only_logs_with_news_are_read_until_the_others_are_due(
    ring, wire, name, topic, session, monkeypatch
):
    broker, read = ring.nodes[2].server.listeners["kafka"].door.shared, []
    known_end = broker.logs.known_end
    monkeypatch.setattr(
        broker.logs,
        "known_end",
        lambda key, *rest: read.append(key[-1]) or known_end(key, *rest),
    )
    for constant in ("_QUIET_NS_EACH", "_QUIET_NS_MAX"):
        monkeypatch.setattr(fetch_sessions, constant, 1 << 60)
    offsets = count()

    def reads_one_log():  # Subscribing at the other nodes counts as news of all three.
        read.clear()
        receive = session.send((topic, 1, next(offsets)), min_bytes=1, max_wait_ms=600_000)
        wire.append(name, b"a", index=1)
        assert session.receive(receive) == {(topic, 1): [b"a"]}
        return set(read) == {1}

    wait_until(reads_one_log)
    receive = session.send((topic, 1, next(offsets)), min_bytes=1, max_wait_ms=600_000)
    wire.append(name, b"b", index=0)
    assert session.receive(receive) == {(topic, 0): [b"b"]}
    session.fetch((topic, 0, 1))
    monkeypatch.setattr(broker.news.watches, "invalidate", lambda _: None)  # News is lost.
    wire.append(name, b"c", index=2)
    monkeypatch.setattr(fetch_sessions, "_QUIET_NS_MAX", 100_000_000)
    wait_until(lambda: session.fetch(min_bytes=1, max_wait_ms=10) == {(topic, 2): [b"c"]})


def test_without_a_session_idle_partitions_are_answered_and_not_read(
    ring, wire, other_wire, name, topic, monkeypatch
):
    logs, read = ring.nodes[2].server.listeners["kafka"].door.shared.logs, []
    known_end = logs.known_end
    monkeypatch.setattr(
        logs, "known_end", lambda key, *rest: read.append(key[-1]) or known_end(key, *rest)
    )
    for constant in ("_QUIET_NS_EACH", "_QUIET_NS_MAX"):
        monkeypatch.setattr(fetch_sessions, constant, 1 << 60)

    def fetch(offsets, **request):
        read.clear()
        positions = ((topic, *each) for each in offsets.items())
        request |= {"session_epoch": -1, "min_bytes": 1, "max_wait_ms": 10}
        found = Session(other_wire).fetch(*positions, **request)
        assert [index for _, index in found] == list(offsets)
        return list(found.values())

    wait_until(lambda: fetch({0: 0, 1: 0, 2: 0}) == [[], [], []] and not read)
    wire.append(name, b"a", index=1)
    wait_until(lambda: fetch({2: 0, 0: 0, 1: 0}) == [[], [], [b"a"]] and set(read) == {1})
    assert fetch({0: 0, 1: 1}) == [[], []]
    assert fetch({0: 0, 1: 0}) == [[], [b"a"]]  # The consumer has gone back.
    assert (fetch({0: 0}, isolation_level=1), set(read)) == ([[]], {0})
    assert Session(other_wire).fetch(session_epoch=1) == Code.FETCH_SESSION_ID_NOT_FOUND
    wire.delete(name)
    wait_until(lambda: fetch({0: 0}, isolation_level=1) == [Code.UNKNOWN_TOPIC_ID])


def test_a_request_that_does_not_continue_its_session_is_refused(wire, session):
    assert session.fetch(session_epoch=5) == Code.INVALID_FETCH_SESSION_EPOCH
    assert session.fetch(version=12) == Code.FETCH_SESSION_TOPIC_ID_ERROR
    stranger = Session(wire)
    assert stranger.fetch(session_id=session.id, session_epoch=1) == 70
    assert session.fetch() == {}
    session_id = session.id
    session.fetch(session_epoch=-1)
    assert (session.id, session.fetch(session_id=session_id)) == (0, 70)


def test_sessions_are_bounded_and_end_with_their_connections(ring, topic, monkeypatch):
    monkeypatch.setattr(fetch_sessions, "KAFKA_SESSION_PARTITIONS_MAX", 2)
    address, both = ring.nodes[1].address("kafka"), [(topic, 0, 0), (topic, 1, 0)]
    with Wire(address) as first_wire, Wire(address) as second_wire:
        first, second = Session(first_wire), Session(second_wire)
        assert first.fetch(*both) == second.fetch(*both)
        assert (bool(first.id), second.id) == (True, 0)
        assert first.fetch((topic, 2, 0)) == Code.FETCH_SESSION_ID_NOT_FOUND
        second.fetch(*both, session_epoch=0)
        assert sessions_of(ring, 1).partitions == 2
    wait_until(lambda: sessions_of(ring, 1).partitions == 0)


def test_an_id_never_reaches_a_later_topic_of_the_same_name(wire, other_wire, name, topic):
    def produce(topic_id):
        topics = on_partition(topic_id, records=batch(b"x"))
        return first_partition(other_wire.ask(PRODUCE, 13, acks=-1, topics=topics))[
            "error_code"
        ]

    assert produce(topic) == Code.NONE
    wire.delete(name), wire.create(name)
    wait_until(lambda: produce(topic) == Code.UNKNOWN_TOPIC_ID)
    assert Session(other_wire).fetch((topic, 0, 0)) == {(topic, 0): Code.UNKNOWN_TOPIC_ID}
    assert produce(wire.describe(name)["topic_id"]) == Code.NONE
    assert wire.bounds(name) == (0, 1)
