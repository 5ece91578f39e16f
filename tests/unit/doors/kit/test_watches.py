"""Long polls: one that has ended is forgotten, and one that times out has missed no write."""

import pytest

from anel.doors.kit.polls.watches import LongPoll, Watches
from anel.internode.messages import MessageType
from tests.kit.links import of_kind
from tests.kit.redis_doors import Doors
from tests.unit.doors.resp.fake_node import FakeConnection


def test_a_room_that_was_left_rings_no_more() -> None:
    client = FakeConnection()
    assert isinstance(client.door.watches, Watches)
    client.node.settle()
    client.node.timers.clear()  # Those of the door's start.
    client.send(b"BLPOP k 0")
    client.session.closed()
    for _ in range(2):
        timers = client.node.timers[:]
        client.node.timers.clear()
        for ring in timers:
            ring()
        client.node.settle()
    assert not client.node.timers


@pytest.mark.parametrize(("later", "left"), [(b"SET other v", 0), (b"BLPOP other 0", 1)])
def test_an_expired_subscription_is_forgotten(later: bytes, left: int) -> None:
    client = FakeConnection()
    watches = client.door.watches
    client.send(b"BLPOP k 0")
    client.session.closed()
    assert len(watches.subscribers) == 1
    in_an_hour_ms = client.node.now_ms() + 3_600_000
    client.node.now_ms = lambda: in_an_hour_ms
    FakeConnection(door=client.door).send(later)
    client.node.settle()
    assert len(watches.subscribers) == left


@pytest.mark.parametrize(
    ("wait", "write", "found"),
    [
        ("BLPOP k 3", "RPUSH k job", ["k", "job"]),
        ("XREAD BLOCK 3000 STREAMS k $", "XADD k 1 f v", [["k", [["1-0", ["f", "v"]]]]]),
    ],
)
def test_a_write_whose_node_dies_before_it_notifies_is_found_at_the_timeout(wait, write, found):
    ring = Doors()
    waiting = ring.begin(1, wait)
    ring.loses = of_kind(MessageType.DOOR, source=2)
    ring.ask(2, write)
    ring.stop(2)
    assert waiting.reply() == found


@pytest.mark.parametrize("is_one_dead", [False, True])
def test_a_wait_that_has_lost_no_peer_times_out_without_another_attempt(is_one_dead):
    ring, attempts, ends = Doors(), [], []
    if is_one_dead:
        ring.stop(2)
        assert ring.world.run(60_000, lambda: bool(ring.doors[1].backend.dead_nodes))

    def attempt(done):
        attempts.append(None)
        done(None)

    LongPoll(ring.doors[1].watches, [b"k"], attempt, ends.append, timeout_ms=3_000).start()
    ring.world.run(2_000)
    attempts.clear()
    assert ring.world.run(2_000, lambda: bool(ends))
    assert (attempts, ends) == ([], [None])
