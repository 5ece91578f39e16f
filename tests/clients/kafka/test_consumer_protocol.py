"""The consumer protocol of KIP-848: its requests, and real consumers while processes are killed.

Java's client takes part only with ANEL_JAVA=1.
"""

import os
import signal
import subprocess
import sys
from contextlib import ExitStack, closing
from itertools import combinations, count
from pathlib import Path

import confluent_kafka
import pytest
from confluent_kafka.admin import AdminClient

from anel.doors.kafka.apis.topics import CREATE_PARTITIONS
from anel.doors.kafka.errors import Code
from anel.doors.kafka.groups import apis
from tests.kit.kafka import TIMEOUT_S, Wire, checked, with_retries
from tests.kit.kafka_groups import Consumer, Member, Producer
from tests.process.kit.evidence import by_length, tell
from tests.process.kit.kills import kill_and_return
from tests.process.kit.live_ring import AS_USERS_HAVE_THEM, all_are_up, started
from tests.process.kit.waiting import wait_until

MEMBER = Path(__file__).parent / "members" / "python_member.py"
PARTITIONS = 6


def test_a_pattern_follows_topics_that_come_grow_and_go(wire, other_wire):
    member = Consumer(wire, "pattern", "a").join(topic_pattern=r"logs-\d+")

    def wait_for(share):
        wait_until(lambda: member.beat() and member.shares() == {"a": share})

    for name in ("logs-1", "logs-2", "logs-x"):
        other_wire.create(name)
    wait_for({"logs-1": [0], "logs-2": [0]})
    other_wire.delete("logs-1")
    other_wire.ask(CREATE_PARTITIONS, topics=[{"name": "logs-2", "count": 2}])
    wait_for({"logs-2": [0, 1]})
    assert member.owned[0]["topic_id"] == wire.describe("logs-2")["topic_id"]


@pytest.mark.parametrize(
    ("fault", "code"),
    [
        ({"member_id": " "}, Code.INVALID_REQUEST),
        ({"member_id": "m" * 250}, Code.INVALID_REQUEST),
        ({"group_id": ""}, Code.INVALID_REQUEST),
        ({"member_epoch": -2}, Code.INVALID_REQUEST),
        ({"owned": None}, Code.INVALID_REQUEST),
        ({"topic_names": None}, Code.INVALID_REQUEST),
        ({"rebalance_timeout_ms": -1}, Code.INVALID_REQUEST),
        ({"assignor": "sticky"}, Code.UNSUPPORTED_ASSIGNOR),
        ({"topic_pattern": "(?=a)"}, Code.INVALID_REGULAR_EXPRESSION),
        ({"member_epoch": 1}, Code.GROUP_ID_NOT_FOUND),
    ],
)
def test_a_faulty_heartbeat_is_told_why_and_creates_no_group(wire, fault, code):
    member = Consumer(wire, "faulty", "a")
    join = {"member_epoch": 0, "topic_names": ["any"], "rebalance_timeout_ms": 1_000}
    response = member.beat(**join | fault)
    assert (response["error_code"], bool(response["error_message"])) == (code, True)
    assert member.describe()["error_code"] == Code.GROUP_ID_NOT_FOUND


def test_ten_thousand_partitions_are_shared_by_programs_that_pause(wire):
    topic = wire.create(partitions=10_000)
    members = [Consumer(wire, topic, name).join(topic) for name in "ab"]
    for member in members * 2:
        checked(member.beat())
    assert [len(each[topic]) for each in members[0].shares().values()] == [5_000, 5_000]


def test_a_transaction_takes_offsets_of_a_former_epoch_if_the_partition_has_not_moved(wire):
    topic = wire.create()
    member, producer = Consumer(wire, topic, "a").join(topic), Producer(wire, topic).init()
    former = dict(member.who)
    Consumer(wire, topic, "b").join(topic)
    checked(member.beat())
    checked(producer.commit_offset(member, topic, 1))
    member.who = former
    checked(producer.commit_offset(member, topic, 2))
    member.who = former | {"generation_id": former["generation_id"] + 9}
    assert producer.commit_offset(member, topic, 3)["error_code"] == Code.ILLEGAL_GENERATION
    checked(producer.end(commits=True))
    asked = {"group_id": topic, "member_id": "a", "member_epoch": former["generation_id"]}
    (fetched,) = wire.ask(apis.OFFSET_FETCH, 9, groups=[asked])["groups"]
    assert fetched["error_code"] == Code.STALE_MEMBER_EPOCH
    assert member.committed(topic)["committed_offset"] == 2


def test_librdkafkas_admin_tells_the_two_types_of_groups_apart(wire, bootstrap):
    topic, types = wire.create(partitions=2), confluent_kafka.ConsumerGroupType
    Consumer(wire, "new", "a").join(topic, assignor="range")
    checked(Member(wire, "old").commit(topic, 0))
    admin = AdminClient({"bootstrap.servers": bootstrap})
    for kind, wanted in ((types.CONSUMER, "new"), (types.CLASSIC, "old")):
        listed = admin.list_consumer_groups(types={kind}).result(TIMEOUT_S).valid
        assert {each.group_id for each in listed} & {"new", "old"} == {wanted}
        described = admin.describe_consumer_groups([wanted])[wanted].result(TIMEOUT_S)
        assert described.type == kind
        for member in described.members:
            assert len(member.target_assignment.topic_partitions) == 2
    (missing,) = wire.ask(apis.DESCRIBE_GROUPS, 6, groups=["new"])["groups"]
    assert (missing["error_code"], missing["group_state"]) == (Code.GROUP_ID_NOT_FOUND, "Dead")


class Fleet:
    """The processes of one group, each of which reports its partitions and its records."""

    def __init__(self, stack, up, folder):
        self._stack, self._folder, self._numbers = stack, folder, count()
        self._addresses = [("127.0.0.1", up.port(node, "kafka")) for node in range(3)]
        self._bootstrap = ",".join("{}:{}".format(*each) for each in self._addresses)
        self.topic = self.ask(lambda wire: wire.create(partitions=PARTITIONS))
        settings = {"bootstrap.servers": self._bootstrap, "enable.idempotence": True}
        self._producer = confluent_kafka.Producer(settings | {"log_level": 0})
        stack.enter_context(closing(self._producer))
        self.running, self.sent = {}, 0

    def ask(self, request):
        with Wire(self._addresses[0]) as wire:
            return with_retries(lambda: request(wire))

    def start(self, program, action):
        name = f"{action}-{next(self._numbers)}"
        with (self._folder / f"{name}.txt").open("w") as output:
            command = [*program, action, self._bootstrap, self.topic]
            self.running[name] = self._stack.enter_context(
                subprocess.Popen(command, stdout=output)
            )
        self._stack.callback(self.running[name].kill)
        return name

    def stop(self, name, how=signal.SIGTERM):
        process = self.running.pop(name)
        process.send_signal(how)
        assert process.wait(TIMEOUT_S) == (0 if how == signal.SIGTERM else -how)

    def settle(self, *, without=None):
        """Produce until the members have equal shares, and have read everything."""

        def is_shared():
            assert all(process.poll() is None for process in self.running.values())
            self._producer.produce(
                self.topic, b"%d" % self.sent, partition=self.sent % PARTITIONS
            )
            self.sent += 1
            shares = [self.held(name) for name in self.running if name != without]
            is_even = all(len(each) == PARTITIONS // len(shares) for each in shares)
            return is_even and len(set().union(*shares)) == PARTITIONS

        wait_until(
            is_shared, within_ms=180_000, showing=lambda: list(map(self.held, self.running))
        )
        assert self._producer.flush(TIMEOUT_S) == 0
        wait_until(lambda: len(set(self.read())) == self.sent)

    def events(self, name):
        lines = (self._folder / f"{name}.txt").read_text().split("\n")[:-1]
        return [(kind, *map(int, numbers)) for kind, *numbers in map(str.split, lines)]

    def held(self, name):
        last = {number: kind for kind, number, _ in self.events(name) if kind != "read"}
        return {number for number, kind in last.items() if kind == "assigned"}

    def read(self):
        return [
            n for name in self._names() for kind, n, _ in self.events(name) if kind == "read"
        ]

    def tenures(self):
        """Yield each partition with the times of its assignment and its orderly revocation."""
        for name in self._names():
            since = {}
            for kind, number, time_ns in self.events(name):
                if kind == "assigned":
                    since[number] = time_ns
                elif kind == "revoked" and number in since:
                    yield number, since.pop(number), time_ns

    def _names(self):
        return [path.stem for path in self._folder.glob("*.txt")]


@pytest.mark.parametrize(
    "client", ["confluent-kafka", *["java"] * bool(os.environ.get("ANEL_JAVA"))]
)
def test_a_group_migrates_both_ways_and_skips_nothing_while_processes_are_killed(
    client, request, tmp_path
):
    program = request.getfixturevalue("java_program") if client == "java" else None
    program = [*(program or [sys.executable, MEMBER]), client]
    variables = AS_USERS_HAVE_THEM | {
        "ANEL_KAFKA_CONSUMER_HEARTBEAT_INTERVAL_MS": "200",
        "ANEL_KAFKA_CONSUMER_SESSION_TIMEOUT_MS": str(by_length(6_000, 15_000)),
    }
    with started(tmp_path / "data", 3, variables=variables) as up, ExitStack() as stack:
        wait_until(lambda: all_are_up(up))
        fleet = Fleet(stack, up, tmp_path)

        def described():
            return fleet.ask(lambda wire: Consumer(wire, fleet.topic, "").describe())

        def classic_state():
            return fleet.ask(lambda wire: Member(wire, fleet.topic).describe())["group_state"]

        classic = fleet.start(program, "watch-classic")
        fleet.settle()
        named, matched = fleet.start(program, "watch"), fleet.start(program, "watch-pattern")
        fleet.settle()
        members = wait_until(lambda: described()["members"])
        assert sorted(each["member_type"] for each in members) == [0, 1, 1]

        rounds = by_length(1, 6)
        for number in range(rounds):
            request = {"key": fleet.topic}
            found = fleet.ask(lambda wire, r=request: wire.ask(apis.FIND_COORDINATOR, 3, **r))
            fleet.stop(named, signal.SIGKILL)
            named = fleet.start(program, "watch")
            kill_and_return(up, (found["node_id"] + number) % 3, by_command=False)
            fleet.settle()

        # A member that stands still is expelled, and commits nothing in its former name.
        old = wait_until(lambda: [m for m in described()["members"] if m["topic_pattern"]])[0]
        fleet.running[matched].send_signal(signal.SIGSTOP)
        fleet.settle(without=matched)
        with Wire(("127.0.0.1", up.port(0, "kafka"))) as wire:
            zombie = Consumer(wire, fleet.topic, old["member_id"])
            zombie.who["generation_id"] = old["member_epoch"]
            wait_until(
                lambda: zombie.commit(fleet.topic, 0)["error_code"] == Code.UNKNOWN_MEMBER_ID
            )
        fleet.running[matched].send_signal(signal.SIGCONT)
        fleet.settle()

        for name in (named, matched):
            fleet.stop(name)
        fleet.settle()
        wait_until(lambda: classic_state() == "Stable")
        fleet.stop(classic)

    read, tenures = fleet.read(), list(fleet.tenures())
    tell(
        f"{client}: {rounds} kills of a node and a member, {fleet.sent} records, "
        f"{len(read) - fleet.sent} read again, {len(tenures)} partitions handed over"
    )
    assert set(read) == set(range(fleet.sent))
    for one, other in combinations(sorted(tenures), 2):
        assert one[0] != other[0] or one[2] <= other[1]
