"""Under test: anel.node.membership_check: a node asks at its start whether it is still in its ring."""

from functools import partial

from anel.internode.messages import REPLY, MessageType
from anel.node.node import BEAT_MS
from tests.kit.ring import WAIT_MS, WholeRing


def without_fourth_node() -> WholeRing:
    # With this seed the world itself loses no first reply.
    town = WholeRing(4, rows=1, seed=1)
    removed = town.node(3).settings.node
    town.ring.crash(3)
    assert town.world.run(WAIT_MS, lambda: not town.node(0).membership.is_alive(removed))
    town.ask(partial(town.node(0).change_requests.remove, removed))
    town.becomes(0, 1, 2)
    return town


def test_a_node_that_was_removed_while_it_was_away_hears_of_it_as_it_starts() -> None:
    town = without_fourth_node()
    town.ring.start(3)
    ring = town.node(3).ring
    assert town.world.run(BEAT_MS / 2, lambda: ring.has_left), "it waited for its beats"


def test_a_removed_node_whose_pulls_get_no_reply_still_hears_of_it() -> None:
    town = without_fourth_node()
    town.loses = lambda _, __, message: message[0] == MessageType.RING_PULL | REPLY
    town.ring.start(3)
    ring = town.node(3).ring
    assert town.world.run(3 * BEAT_MS, lambda: ring.has_left)


def test_a_node_whose_peers_are_all_down_serves_and_hears_of_them_later() -> None:
    town = WholeRing(3, rows=1)
    town.ring.crash_all()
    town.ring.start(0)
    node = town.node(0)
    assert town.world.run(BEAT_MS / 2, lambda: node.is_ready)
    town.world.run(10 * BEAT_MS)
    assert node.is_ready
    assert not node.ring.is_confirmed
    town.ring.start(1)
    assert town.world.run(BEAT_MS, lambda: node.ring.is_confirmed)
    assert not node.ring.has_left
