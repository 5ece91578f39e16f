"""The runner refuses a request that no group could serve, before it sends anything."""

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import prefix_of
from anel.errors import InvalidRequest, NotSupported, Overloaded
from anel.node.node import Node
from anel.programs.program import Language, Program
from anel.simulation.ring import suffix_of, table_of
from tests.kit.ring import WholeRing

SERIAL, QUORUM = ConsistencyLevel.SERIAL, ConsistencyLevel.QUORUM
SUFFIX = suffix_of(b"cart")


@pytest.fixture
def node() -> Node:
    return WholeRing(3, rows=0).node(0)


def refusal(node: Node, level: ConsistencyLevel = SERIAL, rows: int = 1) -> object:
    """Run a program, and return the answer that it gets at once."""
    table = table_of(node)
    prefix = prefix_of(table.id, 0, b"cart")
    program = Program(Language.CQL, prefix, (SUFFIX,) * rows, b"", writes=True)
    answers: list[object] = []
    node.programs.run(table, program, level, QUORUM, answers.append)
    (answer,) = answers
    return answer


def test_requests_out_of_bounds_are_refused(node: Node) -> None:
    assert isinstance(refusal(node, QUORUM), InvalidRequest)
    assert isinstance(refusal(node, rows=5_000), InvalidRequest)
    node.coordinator.services.permits.limit = 0
    assert isinstance(refusal(node), Overloaded)


def test_a_language_that_a_node_does_not_know_is_refused_at_once(node: Node) -> None:
    del node.programs._evaluators[Language.CQL]
    refused = refusal(node)
    assert isinstance(refused, NotSupported)
    assert "CQL" in str(refused)
