"""Partitions that some replica lacks commits of: who lacks them, how many were mended."""

from anel.paxos.lagging import Lagging
from tests.kit.nodes import node_id
from tests.unit.paxos.toy import cluster


def lagging(*, remembered: int = 0, unpruned: int = 0) -> Lagging:
    acceptor = cluster().nodes[0].acceptor
    acceptor.unpruned.count_max = 4
    for k in range(remembered):
        acceptor.unpruned.note(b"p%d" % k)
    acceptor.states.unpruned = unpruned
    return Lagging(acceptor)


def test_a_partition_counts_once_and_is_mended_once() -> None:
    found = lagging()
    found.note(b"a", (node_id(1),))
    found.note(b"a", (node_id(2),))
    found.note(b"b", (node_id(2), node_id(3)))
    assert (len(found), found.targets()) == (2, {node_id(2): 2, node_id(3): 1})
    found.forget(b"a")
    found.forget(b"a")
    assert (len(found), found.healed) == (1, 1)


def test_partitions_that_are_not_remembered_are_taken_to_be_like_the_others() -> None:
    found = lagging(remembered=4, unpruned=1_000)
    found.note(b"p0", (node_id(1),))
    assert len(found) == 250
    found.note(b"p1", (node_id(1),))
    assert (len(found), found.targets()) == (500, {node_id(1): 500})


def test_no_more_are_kept_than_may_be_remembered() -> None:
    found = lagging()
    for k in range(9):
        found.note(b"p%d" % k, (node_id(1),))
    assert len(found) == 4
