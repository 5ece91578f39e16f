"""A fetch session watches its logs between requests, and a message costs no work for idle ones."""

import weakref
from functools import partial

import pytest

from anel.doors.kafka import fetch_sessions
from anel.doors.kafka.apis.fetch import FETCH
from anel.doors.kafka.apis.produce import PRODUCE
from anel.doors.kafka.apis.topics import CREATE_TOPICS, DELETE_TOPICS
from anel.flow import Signal
from anel.limits import MIB
from anel.simulation.workloads.client_flows import Try
from anel.simulation.workloads.kafka_wire import Wire, _Connection, _open, error_in
from bench.counting import Lines
from tests.kit.groups import GroupRing
from tests.kit.kafka import batch, on_partition, records_in

pytestmark = pytest.mark.sim
IMPLICIT = -1


class Consumer(Wire):
    """Keeps one connection to node 2, and reads a topic that is written through node 0."""

    def __init__(self, partitions, beside=None):
        self.town = town = beside.town if beside else GroupRing(7)
        super().__init__(town.ring)
        self.world, self._writer = town.world, Wire(town.ring)
        self._tries = [Try(town.indexes[0], 30_000)] * 5
        machine = town.ring.machines[town.indexes[2]]
        self.door = door = beside.door if beside else _open(machine, machine.env)
        self.sessions = door.shared.fetch_sessions
        self.watches = door.shared.news.watches
        self.connection = door.session(_Connection(lambda frame: self._answered.fire(frame)))
        self._session = {"session_id": 0, "session_epoch": 0}
        self.logs = door.shared.logs
        if not beside:
            self.create(partitions)

    async def _exchange(self, machine, frame, attempt):
        self._answered = Signal()
        self.connection.receive(frame)
        return await self._answered

    def write(self, api, version, **request):
        call = partial(self._writer.call, api, request, self._tries, [], version)
        assert not error_in(self._writer.wait(call)[-1])

    def create(self, partitions):
        topic = {
            "name": "work",
            "wanted_partitions": partitions,
            "wanted_replication_factor": -1,
        }
        self.write(CREATE_TOPICS, 5, topics=[topic])

    def produce(self, index):
        self.write(
            PRODUCE, 9, acks=-1, topics=on_partition("work", index, records=batch(b"job"))
        )

    def begin(self, offsets, wait_ms, **request):
        """Send a fetch; return the list that will take its response."""
        wanted = [
            {"index": n, "fetch_offset": at, "max_bytes": MIB} for n, at in offsets.items()
        ]
        request |= {"topics": [{"name": "work", "partitions": wanted}], "max_wait_ms": wait_ms}
        request = self._session | request | {"min_bytes": 1, "max_bytes": MIB}
        responses = []

        async def run():
            responses.extend(await self.call(FETCH, request, self._tries[:1], [], 12))
            self._session["session_id"] = responses[0]["new_session_id"]
            self._session["session_epoch"] += 1

        self.start(run)
        return responses

    def finish(self, responses, within_ms=1_000):
        """Return the partitions that have records."""
        assert self.world.run(within_ms, lambda: bool(responses))
        found = [each for topic in responses[0]["topics"] for each in topic["partitions"]]
        return [each["index"] for each in found if records_in(each["records"])]

    def fetch(self, offsets, **request):
        return self.finish(self.begin(offsets, 100, **request), 10_000)

    def settle(self, partitions):
        """Open a session, and wait out the first subscriptions and their leases."""
        self.fetch(dict.fromkeys(range(partitions), 0))
        self.world.run(70_000)
        assert self.fetch({}) == []

    def watched(self):
        return sorted(key[-1] for key in self.watches._standing)


@pytest.fixture(autouse=True)
def only_news_makes_a_log_due(monkeypatch):
    for constant in ("_QUIET_NS_EACH", "_QUIET_NS_MAX"):
        monkeypatch.setattr(fetch_sessions, constant, 1 << 60)


def test_a_message_costs_the_same_beside_many_idle_partitions():
    def least_lines(partitions):
        consumer = Consumer(partitions)
        consumer.settle(partitions)
        counts = [Lines() for _ in range(5)]
        for offset, lines in enumerate(counts):
            with lines.counting(by_function=True):
                waiting = consumer.begin({0: offset}, 20_000)
                consumer.world.run(20)
                consumer.produce(0)
                assert consumer.finish(waiting) == [0]
        return min(
            sum(
                count for code, count in each.by_function.items() if "doors" in code.co_filename
            )
            for each in counts
        )

    assert least_lines(200) < least_lines(2) + 100


def test_a_write_between_two_fetches_is_found_also_if_its_notification_is_lost():
    consumer = Consumer(3)
    consumer.produce(2)  # Opens the writer's door, which broadcasts in its first seconds.
    consumer.settle(2)
    consumer.produce(0)
    assert consumer.fetch({}) == [0]
    consumer.watches._calls.functions["written"] = lambda *_: None
    consumer.produce(1)
    assert consumer.finish(consumer.begin({0: 1}, 20_000), 6_000) == [1]


@pytest.mark.parametrize("is_implicit", [False, True])
def test_idle_consumers_share_their_rereads_and_all_find_an_unannounced_batch(
    is_implicit, monkeypatch
):
    monkeypatch.setattr(fetch_sessions, "_QUIET_NS_MAX", 1_500_000_000)
    first = Consumer(20)
    consumers = [first, *(Consumer(20, first) for _ in range(3))]
    offsets = dict.fromkeys(range(20), 0)

    def fetch_in_turn(named):
        options = {"session_epoch": IMPLICIT} if is_implicit else {}
        return [it.fetch(offsets if is_implicit else named, **options) for it in consumers]

    for _ in range(2):
        fetch_in_turn(offsets)
    first.watches.wake = lambda _: None  # All news is lost.
    looked, known_end = [], first.logs.known_end
    first.logs.known_end = lambda *asked: looked.append(asked) or known_end(*asked)
    first.world.run(1_500)
    assert fetch_in_turn({}) == [[]] * 4
    assert len(looked) == 20 + 3  # Each consumer checks its permission on one partition.
    first.produce(7)
    first.world.run(1_100)
    assert fetch_in_turn({}) == [[7]] * 4


def test_a_session_follows_a_topic_that_is_created_again():
    consumer = Consumer(1)
    consumer.settle(1)
    consumer.write(DELETE_TOPICS, 5, topics=["work"])
    consumer.create(1)
    assert consumer.fetch({}) == consumer.fetch({}) == []
    waiting = consumer.begin({}, 20_000)
    consumer.world.run(100)
    consumer.produce(0)
    assert (consumer.finish(waiting), consumer.watched()) == ([0], [0])


def test_only_the_logs_of_a_kept_session_stay_watched(monkeypatch):
    consumer = Consumer(4)
    consumer.fetch({0: 0, 1: 0})
    consumer.fetch({2: 0}, forgotten_topics=[{"name": "work", "partitions": [0]}])
    assert consumer.watched() == [1, 2]
    for offsets in ({0: 0, 3: 0}, {3: 0}):
        consumer.fetch(offsets, session_epoch=IMPLICIT)
        assert consumer.watched() == list(offsets)
    monkeypatch.setattr(fetch_sessions, "KAFKA_SESSION_PARTITIONS_MAX", 2)
    consumer.fetch({0: 0, 3: 0}, session_epoch=IMPLICIT)
    assert consumer.watched() == []


def test_a_replaced_session_is_freed_without_a_collection():
    consumer = Consumer(1)
    consumer.fetch({0: 0})
    (session,) = map(weakref.ref, consumer.sessions._sessions.values())
    consumer.fetch({0: 0}, session_epoch=0)
    assert session() is None


@pytest.mark.parametrize("after_ms", [0, 500], ids=["during_the_lookup", "during_the_wait"])
def test_a_closed_connection_leaves_no_log_watched(after_ms):
    consumer = Consumer(2)
    consumer.begin({0: 0, 1: 0}, 20_000)
    assert consumer.world.run(100, lambda: not consumer.connection.is_idle)
    consumer.world.run(after_ms)
    assert bool(consumer.watched()) == bool(after_ms)
    consumer.connection.closed()
    consumer.world.run(1_000)
    assert consumer.watched() == []
