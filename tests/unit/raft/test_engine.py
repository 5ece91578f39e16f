"""The Raft groups as the engine of programs."""

from anel.data.consistency import ConsistencyLevel
from anel.data.token import prefix_of
from anel.raft.engine import RaftEngine
from anel.simulation.ring import table_of
from tests.kit.ring import WAIT_MS, WholeRing


def test_a_scan_waits_for_its_groups_and_learns_the_replicas() -> None:
    town = WholeRing(3)
    node = town.node(0)
    assert isinstance(node.programs.engine, RaftEngine)
    table, outcomes = table_of(node), []
    extent = table.id, prefix_of(table.id, 0, b"")
    assert node.programs.before_page(table, extent, ConsistencyLevel.QUORUM, outcomes.append)
    assert town.world.run(WAIT_MS, lambda: bool(outcomes))
    town.world.run(500)
    assert [sorted(replicas) for replicas in outcomes] == [sorted(town.ids)]


def test_a_scan_of_an_empty_range_does_not_wait() -> None:
    node = WholeRing(3).node(0)
    table, outcomes = table_of(node), []
    extent = table.id, table.id + bytes(8)
    assert not node.programs.before_page(table, extent, ConsistencyLevel.ALL, outcomes.append)
    assert outcomes == []
