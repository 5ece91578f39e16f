"""A proposer cut off from all others: who asks next is answered within a second."""

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import TOKEN_BIAS
from anel.errors import AnelError
from anel.node.node import Node
from anel.programs.program import Language, Program
from anel.simulation.ring import Parts, SimulatedRing, table_of
from anel.simulation.world import MS, World
from tests.unit.paxos.toy import SUFFIX, evaluate

WITHIN_MS = 1_000
EVERY_MS = 20


def taught(node: Node) -> None:
    node.programs.register_evaluator(Language.RESP, evaluate)


def ask(node: Node, prefix: bytes, answers: list[bytes | AnelError]) -> None:
    serial, quorum = ConsistencyLevel.SERIAL, ConsistencyLevel.QUORUM
    program = Program(Language.RESP, prefix, (SUFFIX,), b"incr", writes=True)
    node.programs.run(table_of(node), program, serial, quorum, answers.append)


@pytest.mark.parametrize("seed", range(3))
def test_it_goes_on_within_a_second_when_the_proposer_is_isolated(seed: int) -> None:
    world = World(seed)
    ring = SimulatedRing(world, 5, parts=Parts(prepare=taught), agreement="rounds")
    ring.start_all()
    nodes = [machine.node for machine in ring.machines if machine.node is not None]
    prefix = ring.prefix(table_of(nodes[0]), b"cart")
    before: list[bytes | AnelError] = []
    ask(nodes[0], prefix, before)
    assert world.run(1_000, lambda: bool(before))
    assert before == [b"1"]
    token = int.from_bytes(prefix[16:24], "big") - TOKEN_BIAS
    keyspace = nodes[0].schema.keyspace(table_of(nodes[0]).keyspace)
    assert keyspace is not None
    proposer = nodes[0].ring.replicas(token, keyspace.replication)[0]
    for node in nodes:
        if node.settings.node != proposer:
            world.cut(node.settings.node, proposer)
            world.cut(proposer, node.settings.node)
    others = [node for node in nodes if node.settings.node != proposer]
    cut_ns = world.now_ns
    after: list[bytes | AnelError] = []
    turn = 0
    while not any(isinstance(answer, bytes) for answer in after):
        ask(others[turn % len(others)], prefix, after)
        turn += 1
        world.run(EVERY_MS, lambda: any(isinstance(answer, bytes) for answer in after))
        assert world.now_ns - cut_ns < WITHIN_MS * MS
