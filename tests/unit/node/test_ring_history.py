"""What a node remembers of its ring's releases."""

from anel.internode.messages import MessageType
from anel.node import node, own_states, ring_history
from anel.node.own_states import PREVIOUS_LEVEL, Feature
from anel.simulation.ring import SimulatedRing
from anel.simulation.world import World
from tests.kit.groups import GroupRing


def test_a_restarted_node_knows_the_features_of_a_member_that_stays_down():
    ring = GroupRing()
    for index in range(3):
        ring.stop(index)
    ring.start(0)
    assert ring.node(0).history.all_support(max(Feature))
    assert not ring.node(0).history.is_upgraded


def test_an_old_member_turns_a_feature_off():
    ring = GroupRing()
    ring.node(1).membership.update(level=PREVIOUS_LEVEL)
    assert ring.world.run(5_000, lambda: not ring.node(0).history.all_support(max(Feature)))
    assert not ring.node(0).history.is_upgraded


def test_asking_for_a_feature_does_not_go_through_the_members_again(monkeypatch):
    history = GroupRing().node(0).history
    assert history.all_support(max(Feature))
    monkeypatch.delattr(ring_history.RingHistory, "update")
    assert history.all_support(max(Feature))


def test_a_folder_of_an_earlier_release_marks_the_whole_ring_as_upgraded():
    ring = GroupRing()
    ring.node(0).store.put_meta(ring_history._NAME, None)
    ring.world.run(100)
    ring.stop(0)
    ring.start(0)
    assert ring.world.run(30_000, lambda: ring.node(2).history.is_upgraded)
    assert ring.node(0).history.all_support(max(Feature))


def joined(ring, rewrite=lambda message: message):
    """Return a new node at the moment when it begins to serve, before it has heard any gossip."""

    def transmit(source, peer, message):
        if message[0] != MessageType.GOSSIP:
            ring._transmit(source, peer, rewrite(message))

    ring.world.transmit = transmit
    machine = ring.ring.machines[ring.ring.add()]
    assert ring.world.run(30_000, lambda: machine.serves)
    return machine.node


def test_a_node_that_joins_a_new_ring_has_all_features_at_once():
    history = joined(GroupRing()).history
    assert history.all_support(max(Feature))
    assert not history.is_upgraded


def test_a_node_that_joins_during_an_upgrade_keeps_to_the_features_of_the_ring(monkeypatch):
    def states_of(*arguments):
        return own_states.states_of(*arguments) | {"level": PREVIOUS_LEVEL}

    monkeypatch.setattr(node, "states_of", states_of)
    ring = GroupRing()
    ring.world.run(3_000)
    new = joined(ring)
    assert not new.history.all_support(max(Feature))
    assert not new.history.is_upgraded


def test_a_founder_outgrows_0_7_only_when_it_has_heard_all_members_and_then_for_good():
    world = World(7)
    ring = SimulatedRing(world, 2, replication=2)
    ring.start(0)
    world.run(3_000)
    first = ring.machines[0]
    assert first.node.history.all_support(max(Feature))  # It assumes so.
    assert not first.node.history.allows_new_forms()
    assert not first.node.history.has_outgrown("0.7.0")
    ring.start(1)
    assert world.run(10_000, first.node.history.allows_new_forms)
    ring.machines[1].node.membership.update(level=PREVIOUS_LEVEL)
    world.run(5_000)
    ring.crash(0)
    ring.start(0)
    assert [first.node.history.has_outgrown(it) for it in ("0.7.0", "0.8.0")] == [True, False]
