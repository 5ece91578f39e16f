"""The acceptor states of tables follow their rows when a ring without Raft groups changes."""

from anel.flow import Flow
from anel.internode.messages import MessageType
from anel.limits import PAXOS_STATES_AT_ONCE
from anel.paxos.acceptor_state import AcceptorState
from anel.paxos.ballot import ballot_at
from anel.paxos.state_store import STATE
from tests.unit.coordinator.cluster import SERIAL_TABLE, START_US, node_id, value_of
from tests.unit.paxos.toy import SUFFIX, cluster, prefix, restart, run

TABLE = SERIAL_TABLE.id
EVERYTHING = TABLE, TABLE + b"\xff" * 9
OLD, NEW = 0, 1


def fetch(made):
    """Fetch all of the table's states from the old replica."""
    node, found = made.nodes[NEW], []

    async def fetching():
        found.append(await node.acceptor_move.fetch(node_id(OLD), *EVERYTHING))

    Flow(node.env, fetching)
    made.advance(10_000)
    return found[0]


def counted_twice():
    """Two increments, which the new replica missed. The second is accepted and not committed."""
    made = cluster()
    made.nodes[OLD].mute(MessageType.PAXOS_COMMIT)
    for kind in (MessageType.PAXOS_PREPARE, MessageType.PAXOS_ACCEPT, MessageType.PAXOS_COMMIT):
        made.nodes[NEW].mute(kind)
    made.dead = [NEW]
    made.nodes[2].proposers.pass_on = made.nodes[2].proposers.propose
    for _ in range(2):
        run(made, 2, b"incr", table=TABLE)
        made.run()
    return made, prefix(made, table=TABLE)


def test_a_new_replica_takes_over_what_was_committed_and_what_was_only_accepted():
    made, partition = counted_twice()
    node, theirs = made.nodes[NEW], made.nodes[OLD].acceptor.state(partition)
    assert theirs.accepted > theirs.committed
    node.acceptor_move.take_over(fetch(made))
    assert node.acceptor.state(partition) == theirs
    assert list(node.acceptor.pending) == [partition]
    assert value_of(node.store.get(partition + SUFFIX)) == b"1"


def test_a_pruned_state_comes_with_the_floor_that_replaces_its_promise():
    made = cluster()
    partition, old, new = prefix(made, table=TABLE), made.nodes[OLD], made.nodes[NEW]
    chosen, floor, guard = (ballot_at(START_US + k * 1_000, old.id) for k in (1, 2, 3))
    pruned = AcceptorState(committed=chosen, ledger={old.id: chosen})
    old.acceptor.take_over(partition, pruned, None)
    old.acceptor.take_floor(floor)
    old.acceptor.raise_guard(guard)
    new.acceptor_move.take_over(fetch(made))
    restart(new, new.store.reopen(sync=new.disk.sync))
    assert new.acceptor.state(partition) == pruned
    assert (new.acceptor.floor, new.acceptor.guard) == (floor, guard)


def test_a_value_from_before_a_truncation_does_not_come_back():
    made, partition = counted_twice()
    states, node = fetch(made), made.nodes[NEW]
    node.schema.truncated(TABLE, node.clock.now())
    node.acceptor_move.take_over(states)
    assert node.acceptor.state(partition) == AcceptorState()
    assert node.store.get(partition + SUFFIX) is None


def test_the_states_of_a_dropped_table_are_not_taken_over():
    made, _ = counted_twice()
    states, node = fetch(made), made.nodes[NEW]
    del node.schema.tables[TABLE]
    node.acceptor_move.take_over(states)
    assert not node.acceptor.has_table_states()


def test_nothing_is_fetched_from_a_replica_that_is_being_refilled():
    made, _ = counted_twice()
    made.nodes[OLD].store.recovering = True
    assert fetch(made) is None


def test_an_old_replica_deletes_the_tables_states_in_slices_and_keeps_those_of_the_log():
    made = cluster()
    node = made.nodes[OLD]
    run(made, OLD, b"incr")
    made.run()
    for number in range(PAXOS_STATES_AT_ONCE + 1):
        state = AcceptorState(ballot_at(START_US, node.id))
        node.acceptor.take_over(prefix(made, b"%d" % number, table=TABLE), state, None)
    assert node.acceptor.has_table_states()
    assert [node.acceptor_move.remove(*EVERYTHING) for _ in range(2)] == [True, False]
    assert not node.acceptor.has_table_states()
    assert len(node.store.metas(STATE, STATE, 10)) == node.acceptor.held == 1
