"""The walk looks at every state once, a slice at a time, and removes the void ones."""

from anel.limits import PAXOS_STATES_AT_ONCE
from anel.paxos.ballot import ballot_at
from anel.paxos.messages import Ask
from anel.paxos.state_store import STATE
from tests.unit.coordinator.cluster import START_US, Node, node_id
from tests.unit.paxos.toy import cluster, prefix

COUNT = 2 * PAXOS_STATES_AT_ONCE + 10


def promising() -> Node:
    """Make a node that promised something in many partitions, and was started again."""
    made = cluster()
    node = made.nodes[0]
    for k in range(COUNT):
        ballot = ballot_at(START_US + k * 1_000, node_id(7))
        ask = Ask(1, ballot, prefix(made, b"key%d" % k))
        node.acceptor.prepare(ask, lambda _: None)
    node.use(node.store.reopen())
    return node


def test_all_states_are_counted_and_noted_slice_by_slice() -> None:
    node = promising()
    walk = node.pruning.walk
    slices = 1
    while walk.go_on():
        slices += 1
        assert node.acceptor.held <= COUNT
    assert slices == 4  # The last one finds nothing more.
    assert node.acceptor.held == len(node.acceptor.unpruned) == COUNT
    assert not walk.go_on()


def test_only_the_states_of_the_emptied_table_are_looked_at() -> None:
    node = promising()
    walk = node.pruning.walk
    walk.schema_changed()
    while walk.go_on():
        pass
    table = prefix(node.cluster)[:16]
    node.schema.truncated(table, START_US + 9_500)
    walk.schema_changed()
    assert walk.go_on()
    while walk.go_on():
        pass
    assert node.acceptor.held == COUNT - 10
    assert len(node.store.metas(STATE, STATE, 1 << 30)) == COUNT - 10
    walk.schema_changed()
    assert not walk.go_on()


def test_a_table_never_heard_of_is_not_a_dropped_one() -> None:
    node = promising()
    table = prefix(node.cluster)[:16]
    node.schema.unheard.append(table)
    del node.schema.tables[table]
    while node.pruning.walk.go_on():
        pass
    assert len(node.store.metas(STATE, STATE, 1 << 30)) == COUNT
