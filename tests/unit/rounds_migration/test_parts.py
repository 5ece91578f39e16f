"""When a node of a ring with Raft groups loads the migration from Paxos rounds."""

import subprocess
import sys

import pytest

from anel.data.token import prefix_of
from anel.internode.messages import MessageType, pack_control
from anel.paxos.acceptor_state import AcceptorState
from anel.paxos.ballot import ballot_at
from anel.rounds_migration.takeover import AskRounds
from anel.simulation.ring import table_of
from tests.kit.ring import WAIT_MS, WholeRing


def test_a_server_is_imported_without_it():
    code = "import sys; sys.modules['anel.rounds_migration'] = None; import anel.runtime.server"
    subprocess.run([sys.executable, "-c", code], check=True)


def test_neither_a_join_nor_a_lost_disk_loads_it():
    town = WholeRing(3, rows=8)
    town.ring.add()
    town.becomes(0, 1, 2, 3)
    town.ring.lose_disk(1)
    assert town.world.run(WAIT_MS, lambda: not town.ring.machines[1].store.recovering)
    assert all(town.node(index).migration is None for index in range(4))


def test_its_message_loads_it():
    town = WholeRing(2, rows=0)
    node = town.node(0)
    question = AskRounds(node.ring.epoch, table_of(node).id, (), [])
    node.receive(town.ids[1], pack_control(MessageType.GROUP_ROUNDS, 1, question))
    assert node.migration is not None
    assert node.malformed == 0


@pytest.mark.parametrize("is_dropped", [False, True])
def test_states_that_are_left_in_the_store_are_deleted_at_the_next_ring_change(is_dropped):
    town = WholeRing(3, rows=0)
    node = town.node(0)
    state = AcceptorState(promised=ballot_at(1, town.ids[1]))
    table = b"\xee" * 16 if is_dropped else table_of(node).id
    node.acceptor.take_over(prefix_of(table, 1, b"key"), state, None)
    assert node.acceptor.has_table_states()
    town.ring.add()
    assert town.world.run(WAIT_MS, lambda: not node.acceptor.has_table_states())
    assert town.node(1).migration is None
