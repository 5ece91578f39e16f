"""The waiting room: who left is forgotten, and then nothing is left to do."""

import pytest

from anel.doors.kit.watches import Watches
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
def test_a_lapsed_subscription_is_forgotten(later: bytes, left: int) -> None:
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
