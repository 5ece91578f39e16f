"""Storms of conditional writes on the Raft groups of a ring."""

import logging
from collections.abc import Iterator

import pytest

from anel.raft import local_reads
from anel.raft.messages import ReadPoint
from anel.simulation.script import Fault, with_changes
from anel.simulation.storms.conditional_script import draw_conditional_script
from anel.simulation.storms.conditional_storm import any_scripted
from tests.simulation.seeds import seeds

SEEDS = 2
REGRESSIONS = {
    131: "a lost acknowledgement was asked for by nobody",
    806: "nor was one whose node answers later than the next beat",
}


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def complaints(seed: int, *, cql: bool = False) -> list[str]:
    script = draw_conditional_script(seed, cql=cql)
    return any_scripted(script).run().complaints


@pytest.mark.parametrize("seed", sorted(REGRESSIONS))
def test_what_a_seed_once_found_stays_mended(seed: int) -> None:
    assert complaints(seed) == [], REGRESSIONS[seed]


def test_a_quorum_that_needs_a_damaged_disk_is_a_read_failure_at_any_node() -> None:
    faults = (Fault.CRASHES, Fault.DISK)
    script = draw_conditional_script(570, cql=True, nodes=4, duration_ms=4_500, faults=faults)
    assert any_scripted(script).run().complaints == []


@pytest.mark.parametrize(("seed", "nodes", "cql"), [(8642, 3, False), (8646, 5, True)])
def test_storms_of_lost_disks_that_once_complained(seed: int, nodes: int, cql: bool) -> None:
    faults = (Fault.CRASHES, Fault.DISK)
    script = draw_conditional_script(
        seed, cql=cql, nodes=nodes, duration_ms=4_500, faults=faults
    )
    assert any_scripted(script).run().complaints == []


@pytest.mark.parametrize("seed", [5333, 13241], ids=["answers late", "is deposed too soon"])
def test_a_far_leader_comes_to_serve(seed: int) -> None:
    script = draw_conditional_script(seed, cql=True, nodes=4, duration_ms=4_500)
    assert any_scripted(with_changes(script)).run().complaints == []


@pytest.mark.parametrize("seed", seeds(SEEDS))
def test_storms_are_linearizable(seed: int) -> None:
    assert complaints(seed) == []


@pytest.mark.parametrize("seed", seeds(SEEDS))
def test_statements_of_cql_are_linearizable(seed: int) -> None:
    assert complaints(seed, cql=True) == []


def test_a_replica_that_reads_without_asking_its_leader_is_caught(monkeypatch) -> None:
    def ask(reads, member, requests):
        host = reads._host
        point = ReadPoint(1, 1 << 62, host.env.wall_us() // 1000, False, host.schema_digest())
        reads._asked[member] = local_reads._Batch(requests, None, 0, 0, 0, True, point)
        host.batch.wake()

    monkeypatch.setattr(local_reads.LocalReads, "_ask", ask)
    assert any(complaints(seed) for seed in range(20))
