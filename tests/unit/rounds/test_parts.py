"""When a node of a ring that uses Raft loads the Paxos rounds for tables after all."""

from anel.data.token import prefix_of
from anel.internode.messages import MessageType, pack_control
from anel.paxos.acceptor_state import AcceptorState
from anel.paxos.ballot import ballot_at
from anel.paxos.upkeep_messages import Tops
from anel.rounds.parts import RoundsParts
from anel.simulation.ring import table_of
from tests.kit.ring import WAIT_MS, WholeRing


def test_a_message_of_theirs_loads_them() -> None:
    town = WholeRing(2, agreement="groups")
    node = town.node(0)
    assert node.loaded_rounds is None
    node.receive(town.ids[1], pack_control(MessageType.PAXOS_TOPS, 1, Tops(1, [])))
    assert isinstance(node.loaded_rounds, RoundsParts)
    assert node.malformed == 0


def test_states_that_are_left_in_the_store_are_deleted_at_the_next_ring_change() -> None:
    town = WholeRing(3, agreement="groups")
    node = town.node(0)
    state = AcceptorState(promised=ballot_at(1, town.ids[1]))
    node.acceptor.take_over(prefix_of(table_of(node).id, 1, b"key"), state, None)
    assert node.acceptor.has_table_states()
    town.ring.add()
    assert town.world.run(WAIT_MS, lambda: not node.acceptor.has_table_states())
    assert town.node(1).loaded_rounds is None
