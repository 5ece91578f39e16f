"""Where Redis is in one group, all subscribers hear messages and keyspace events in one order."""

from collections import Counter
from io import BytesIO
from itertools import combinations, count
from random import Random

import pytest

from anel.doors.resp.pubsub import delivery, expiries, sequencer
from anel.doors.resp.pubsub.relay import Relay
from anel.doors.resp.pubsub.results import ResultSender
from anel.doors.resp.pubsub.sequencer import Sequencer
from anel.internode.messages import REPLY, MessageType
from anel.simulation.workloads.redis_logs import ANNOUNCE, parse
from anel.simulation.world import MS, Weather
from tests.kit.redis_doors import Doors
from tests.simulation.seeds import seeds


class Audience(Doors):
    """A ring with Redis in one group, which node 0 leads, and a subscriber at each node."""

    def __init__(self, seed=7, *, nodes=3, classes="EA", **ring):
        ring = {"group_layout": "per-set", "bundles": True, "redis_groups": "one"} | ring
        super().__init__(seed, ring={"nodes": nodes, **ring}, notify_keyspace_events=classes)
        self.doors += map(self._open, range(3, nodes))
        self.world.weather = Weather(delay_ms_min=1)  # Links keep their order.
        self.world.run(5)
        self._subscribers, self._heard = [], []
        for node in range(nodes):
            self.subscribe(node)

    def subscribe(self, node):
        """Add a subscriber to everything, and return its number."""
        self._subscribers.append(subscriber := self.connect(node))
        self._heard.append([])
        self.ask(subscriber, "PSUBSCRIBE *", "SSUBSCRIBE shard")
        return len(self._heard) - 1

    def heard(self):
        """List for each subscriber the names of events or channels, with their keys or texts."""
        for subscriber, heard in zip(self._subscribers, self._heard, strict=True):
            source = BytesIO(data := subscriber.take())
            while source.tell() < len(data):
                *_, channel, text = parse(source)
                heard.append(f"{channel.rpartition(':')[2]} {text}")
        return self._heard

    def stall(self, node, duration_ms):
        """Hold the messages from and to a node, as if its process were stopped."""
        until_ns = self.world.now_ns + duration_ms * MS
        for other in self.ids:
            self.world.clog(self.ids[node], other, until_ns)
            self.world.clog(other, self.ids[node], until_ns)


class Storm:
    """Clients of five nodes write and publish, while the leader is deposed, stalled or killed."""

    def __init__(self, seed):
        self.ring, self.random = Audience(seed, nodes=5), Random(seed)
        self.numbers = count()
        self.sent = []  # Each pipeline, with what it makes subscribers hear, in order.
        self.keys = []
        self.listening = dict(enumerate(range(5)))  # By node, the subscriber that began first.
        self.up = list(range(5))

    def play(self):
        for trouble in self.random.choices([self.depose, self.stall, self.kill], k=3):
            self.work(8)
            if leaders := self.ring.leaders():
                trouble(leaders[-1])
        self.work(4)
        self.ring.world.run(3_000)
        return list(self.complaints())

    def depose(self, leader):
        self.ring.campaign((leader + self.random.randint(1, 2)) % 3)

    def stall(self, leader):
        self.ring.stall(leader, duration_ms := self.random.randint(200, 1_600))
        self.work(6)
        self.work(8, apart_ms=duration_ms // 4)
        self.ring.world.run(duration_ms)

    def kill(self, leader):
        self.ring.stop(leader)
        self.up.remove(leader)
        self.listening.pop(leader, None)
        self.work(4)
        self.work(6, apart_ms=200)
        self.ring.start(leader)
        self.ring.subscribe(leader)
        self.up.append(leader)

    def work(self, rounds, apart_ms=6):
        world, random = self.ring.world, self.random
        for _ in range(rounds):
            self.keys.append(key := f"k{(n := next(self.numbers))}")
            self.send([f"SET {key} v", f"PUBLISH news {n}a"], [f"set {key}", f"news {n}a"])
            self.send([f"DEL {key}"], [])
            self.send(*random.choice(self.choices(n)))
            world.clog(
                *random.sample(self.ring.ids, 2), world.now_ns + random.randint(0, 40) * MS
            )
            world.run(random.randint(0, apart_ms))

    def choices(self, n):
        publish, heard = (
            [f"PUBLISH news {n}b", f"SPUBLISH shard {n}"],
            [f"news {n}b", f"shard {n}"],
        )
        return [
            (publish, heard),
            (["MULTI", f"SADD s{n} v", *publish, "EXEC"], [f"sadd s{n}", *heard]),
            ([["EVAL", ANNOUNCE, 1, f"c{n}", f"script{n}"]], [f"incrby c{n}", f"script{n} 1"]),
            (
                [f"SET m{n} v", f"MOVE m{n} 1"],
                [f"set m{n}", f"move_from m{n}", f"move_to m{n}"],
            ),
            ([f"SET e{n} v PX 2", f"APPEND e{n} v"], [f"set e{n}", f"append e{n}"]),
        ]

    def send(self, commands, heard):
        self.sent.append((self.ring.pipe(self.random.choice(self.up), *commands), heard))

    def complaints(self):
        heard = self.ring.heard()
        for each in heard:
            yield from (f"{what} is repeated" for what, n in Counter(each).items() if n > 1)
        for one, other in combinations(heard, 2):
            common = set(one) & set(other)
            if [it for it in one if it in common] != [it for it in other if it in common]:
                yield "two subscribers disagree on the order"
        values = self.ring.ask(self.up[0], ["MGET", *self.keys])
        for each in (heard[number] for number in self.listening.values()):
            for pending, expected in self.sent:
                is_done = pending.is_answered and "Error" not in repr(pending.replies())
                if is_done and [it for it in each if it in expected] != expected:
                    yield f"{expected} is lost or out of order"
            last = {key: event for event, key in map(str.split, each)}
            for key, value in zip(self.keys, values, strict=True):
                if (last.get(key) == "set") != (value is not None):
                    yield f"the last event of {key} is wrong"


@pytest.mark.sim
@pytest.mark.parametrize("seed", seeds(6))
def test_subscribers_of_five_nodes_hear_one_order_through_elections(seed):
    assert Storm(seed).play() == []


@pytest.mark.sim
@pytest.mark.parametrize(
    ("owner", "name", "bug"),
    [
        (Relay, "is_needed", False),
        (Relay, "is_leader", False),
        (Sequencer, "_admits", lambda *_: True),
        (Sequencer, "_receive_missed", lambda *_: None),
        (ResultSender, "on_elected", lambda *_: None),
    ],
    ids=["no relay", "no events", "no fence", "no missed news", "no inherited results"],
)
def test_the_storm_catches(monkeypatch, owner, name, bug):
    monkeypatch.setattr(owner, name, bug)
    assert any(Storm(seed).play() for seed in range(40))


def test_a_key_has_its_events_in_the_order_of_its_writes():
    ring = Audience()
    ring.world.clog(ring.ids[1], ring.ids[2], ring.world.now_ns + 50 * MS)
    ring.ask(1, "SET k v")
    ring.ask(0, "DEL k")
    ring.world.run(60)
    assert ring.heard() == [["set k", "del k"]] * 3


def test_an_event_keeps_its_place_if_later_news_was_heard_and_two_leaders_did_not_send_it():
    ring = Audience(nodes=5)
    ring.ask(3, "PUBLISH news 0")
    ring.loses = lambda _, to, message: to == 0 and message[0] != MessageType.DOOR | REPLY
    ring.begin(0, "SADD k v", settle_ms=10)  # The followers log it, but their answers are lost.
    ring.ask(0, "PUBLISH news 1")
    ring.stop(0)
    ring.loses = lambda source, _, message: source == 1 and message[0] == MessageType.DOOR
    ring.elect(1)
    ring.world.run(150)
    ring.stop(1)
    ring.start(0)
    ring.elect(2)
    ring.ask(2, "SREM k v")
    ring.world.run(600)
    assert ring.heard()[2:] == [["news 0", "news 1", "sadd k", "srem k", "del k"]] * 3


def test_subscribers_of_a_restarted_ring_hear_no_message_from_before_it_stopped():
    ring = Audience()
    for number in range(20):
        ring.ask(1, "MULTI", "SET k v", f"PUBLISH news {number}", "EXEC")
    for node in range(3):
        ring.stop(node, unsynced_stays=False)
    ring.world.run(60_000)
    ring.loses = lambda _, __, message: message[0] == MessageType.GROUP_VOTE
    for node in range(3):
        ring.start(node)
        ring.subscribe(node)
    ring.heal()
    ring.ask(1, "MULTI", "GET k", "SET k v", "PUBLISH news new", "EXEC")
    ring.world.run(100)
    assert ring.heard()[3:] == [["set k", "news new"]] * 3


def test_a_leader_that_has_just_started_sends_what_it_inherits_to_older_subscribers():
    ring = Audience()
    ring.loses = lambda _, to, __: to == 0
    ring.begin(0, "SET k v", settle_ms=10)  # The followers log it, but their answers are lost.
    ring.stop(0)
    ring.stop(1)
    ring.world.run(3_000)
    ring.loses = lambda _, __, message: message[0] == MessageType.GROUP_VOTE
    ring.start(1)
    assert ring.world.run(5_000, lambda: ring.doors[1].events.subscribed_since > 0)
    ring.loses = lambda source, _, message: (source, message[0]) == (2, MessageType.GROUP_VOTE)
    assert ring.ask(1, "GET k") == "v"
    ring.world.run(600)
    assert (ring.leaders(), ring.heard()[2]) == ([1], ["set k"])


def test_large_messages_share_their_round_trips_and_keep_their_order():
    ring, texts = Audience(), [f"{number:0100000}" for number in range(20)]
    ring.world.weather = Weather(delay_ms_min=25, delay_ms_max=25)
    pending = ring.pipe(1, *(["PUBLISH", "news", each] for each in texts))
    assert pending.reply(within_ms=600) == "3"
    assert ring.heard() == [[f"news {each}" for each in texts]] * 3


def test_publish_logs_nothing_and_counts_the_subscribers_of_all_nodes():
    ring = Audience(nodes=5)
    last = ring.member(0).log.last
    assert [ring.ask(node, "PUBLISH news 1") for node in range(5)] == ["5"] * 5
    assert ring.pipe(4, "SPUBLISH shard 1", "SPUBLISH other 1").replies() == ["5", "0"]
    assert ring.member(0).log.last == last


def test_a_message_whose_answer_is_lost_is_heard_once_and_counted():
    ring = Audience()
    ring.loses = lambda source, _, message: source == 0 and b"relay" in message
    pending = ring.begin(1, "PUBLISH news 1")
    assert not pending.is_answered
    ring.heal()
    assert pending.reply() == "3"
    assert ring.heard() == [["news 1"]] * 3


@pytest.mark.parametrize("lost_ms", [100, 8_000])
@pytest.mark.parametrize(
    ("command", "heard"), [("PUBLISH news 1", "news 1"), ("SET k v", "set k")]
)
def test_a_retry_is_not_heard_again_after_more_news_than_nodes_remember(
    monkeypatch, command, heard, lost_ms
):
    monkeypatch.setattr(sequencer, "_IDS_REMEMBERED", 2)
    ring, later = Audience(), [f"news later{number}" for number in range(3)]
    ring.loses = lambda source, to, message: (
        (source, to) == (0, 1)
        and (b"relay" in message or message[0] == MessageType.GROUP_RESPONSE)
    )
    pending = ring.begin(1, command)
    for each in later:
        ring.ask(0, f"PUBLISH {each}")
    ring.world.run(lost_ms)
    ring.heal()
    assert pending.reply() in ("3", "OK")
    ring.world.run(100)
    assert ring.heard() == [[heard, *later]] * 3


def test_a_node_without_a_leader_still_publishes():
    ring = Audience(nodes=5)
    ring.stop(0)
    ring.stop(1)
    assert ring.ask(2, "PUBLISH news 1") == "3"
    assert ring.begin(2, "PUBLISH news 2", settle_ms=0).reply(within_ms=100) == "3"
    assert ring.heard()[2:] == [["news 1", "news 2"]] * 3


def test_a_transaction_with_locks_sends_its_events_before_those_of_the_next_write():
    ring = Audience(bundles=False)
    ring.ask(0, "RPUSH a v")
    ring.delays = lambda source, _, message: source == 1 and message[0] == MessageType.DOOR
    moved, deleted = ring.begin(1, "LMOVE a b LEFT LEFT"), ring.begin(2, "DEL b")
    ring.heal()
    ring.deliver()
    assert (moved.reply(), deleted.reply()) == ("v", "1")
    ring.world.run(5)
    assert ring.heard() == [["rpush a", "lpush b", "lpop a", "del a", "del b"]] * 3


def test_the_events_of_a_large_write_are_delivered_in_slices_that_nothing_overtakes(
    monkeypatch,
):
    monkeypatch.setattr(delivery, "_SLICE_ITEMS", 2)
    ring, keys = Audience(), [f"k{number}" for number in range(40)]
    assert ring.ask(1, "MSET " + " v ".join(keys) + " v", "PUBLISH news 1") == "3"
    ring.world.run(50)
    assert ring.heard() == [[*(f"set {key}" for key in keys), "news 1"]] * 3


@pytest.mark.parametrize("groups", ["one", "many"])
def test_a_key_that_is_written_just_after_its_expiry_has_its_expired_event(groups):
    ring = Audience(nodes=5, classes="Ex", redis_groups=groups)
    counts = [ring.ask(1, "MULTI", "INCR n", "PEXPIRE n 20 NX", "EXEC")[0] for _ in range(60)]
    ring.world.run(100)
    assert counts.count("1") > 5
    assert ring.heard() == [["expired n"] * counts.count("1")] * 5


def test_a_write_causes_no_event_for_an_expiry_that_was_told_or_came_before_the_subscriber(
    monkeypatch,
):
    monkeypatch.setattr(expiries, "_REPORTED_KEPT", 1)
    ring = Audience(classes="")
    ring.ask(0, "SET old v PX 1")
    ring.world.run(10)
    ring.ask(0, "CONFIG SET notify-keyspace-events Ex", "SET a v PX 50", "SET b v PX 100")
    ring.world.run(200)
    ring.ask(1, "SET old v", "SET a v", "SET b v")
    ring.world.run(10)
    assert ring.heard() == [["expired a", "expired b"]] * 3


def test_the_event_of_an_expiry_is_no_change_for_watch():
    ring = Audience(classes="Ex")
    ring.ask(0, "SET k v PX 50")
    ring.delays = lambda _, __, message: b"expired" in message
    ring.world.run(100)
    watcher = ring.begin(1, "WATCH k").client
    ring.heal()
    ring.deliver()
    ring.world.run(100)
    assert ring.heard() == [["expired k"]] * 3
    assert ring.ask(watcher, "MULTI", "SET k v", "EXEC") == ["OK"]


@pytest.mark.parametrize(
    "command", ["SET k v", "DEL k", "APPEND k v", ["SET", "\0\0\0\3" * 3, 1]]
)
def test_a_write_without_messages_waits_for_no_silent_follower(command):
    ring = Audience()
    ring.ask(1, "SET k v")
    ring.stall(2, 2_000)
    assert ring.begin(1, command).is_answered


def test_a_message_without_a_leaders_order_does_not_overtake_those_of_a_large_write(
    monkeypatch,
):
    monkeypatch.setattr(delivery, "_SLICE_ITEMS", 2)
    ring, texts = Audience(classes="", redis_groups="many", nodes=5), range(40)
    ring.ask(1, "MULTI", "SET k v", *(f"PUBLISH news {each}" for each in texts), "EXEC")
    ring.ask(1, "PUBLISH news last")
    ring.world.run(50)
    assert ring.heard() == [[*(f"news {each}" for each in texts), "news last"]] * 5
