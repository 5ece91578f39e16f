"""The waiting room: who left is forgotten, and then nothing is left to do."""

from anel.doors.kit.watches import Watches
from tests.unit.doors.resp.fake_node import FakeConnection


def test_a_room_that_was_left_rings_no_more() -> None:
    client = FakeConnection()
    assert isinstance(client.door.watches, Watches)
    client.send(b"BLPOP k 0")
    client.session.closed()
    for _ in range(2):
        timers = client.node.timers[:]
        client.node.timers.clear()
        for ring in timers:
            ring()
        client.node.settle()
    assert not client.node.timers
