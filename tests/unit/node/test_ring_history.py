"""What a node remembers of its ring's releases."""

from anel.node import own_states, ring_history
from anel.node.own_states import Feature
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
    ring.node(1).membership.update(level=own_states.Feature.GROUPS)
    assert ring.world.run(5_000, lambda: not ring.node(0).history.all_support(Feature.DYNAMODB))
    assert ring.node(0).history.is_upgraded


def test_a_folder_of_an_earlier_release_marks_the_whole_ring_as_upgraded():
    ring = GroupRing()
    ring.node(0).store.put_meta(ring_history._NAME, None)
    ring.world.run(100)
    ring.stop(0)
    ring.start(0)
    assert ring.world.run(30_000, lambda: ring.node(2).history.is_upgraded)
    assert ring.node(0).history.all_support(max(Feature))
