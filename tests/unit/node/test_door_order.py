"""The messages of doors keep their order across the two lanes of a link."""

from random import Random

from anel.internode.messages import MessageType, pack_control
from anel.limits import MIB
from anel.node.door_order import DoorOrder
from anel.simulation.world import Weather
from tests.unit.node.test_door_calls import Choir


def on_thin_links():
    choir = Choir()
    choir.town.world.weather = Weather(delay_ms_min=15, delay_ms_max=15)
    choir.town.world.bulk_bytes_per_s = 2 * MIB
    return choir


def test_small_and_large_messages_arrive_in_the_order_in_which_they_were_sent():
    choir, random = on_thin_links(), Random(1)
    sent = [b"%d." % n + bytes(random.choice((0, 0, 0, MIB))) for n in range(40)]
    for message in sent:
        choir.nodes[0].door_calls.tell("echo", message, [choir.nodes[1].settings.node])
        choir.town.world.run(random.choice((0, 10, 400)))
    assert choir.town.world.run(30_000, lambda: len(choir.heard) == len(sent))
    assert [each[:3] for each in choir.heard] == [each[:3] for each in sent]


def test_what_is_held_for_a_peer_is_dropped_when_it_dies():
    choir = on_thin_links()
    node, peer = choir.nodes[0], choir.nodes[1].settings.node
    order = DoorOrder(node.env, node.requests)
    large = pack_control(MessageType.DOOR, 0, ("echo", bytes(MIB)))
    assert order.send(peer, large)
    choir.town.ring.crash(1)
    choir.town.world.run(1)
    assert not order.detours
    assert not order.send(peer, large)
    assert not order.detours


def test_a_fence_whose_answer_is_lost_is_sent_again():
    choir = on_thin_links()
    sender, peer = (choir.nodes[at].settings.node for at in (0, 1))
    choir.town.world.cut(peer, sender)
    choir.nodes[0].door_calls.tell("echo", bytes(MIB), [peer])
    choir.town.world.run(100)
    choir.town.world.heal()
    assert choir.town.world.run(3_000, lambda: bool(choir.heard))
