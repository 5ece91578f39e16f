"""An I/O error costs a store only if it lasts, and the other replicas can refill it (rule 6)."""

import pytest

from anel.errors import CorruptData
from anel.node.health import verdict
from anel.simulation.ring import suffix_of
from anel.storage.integrity.triage import LASTING_NS
from tests.kit.ring import QUORUM, WAIT_MS, WholeRing

LONG_MS = LASTING_NS // 1_000_000 + 20_000


def key_in(town):
    ring = town.ring
    return ring.prefix(ring.plain_table(ring.living()[0].node), town.keys[0]) + suffix_of(
        town.keys[0]
    )


def meet_bad_sector(town, *indexes):
    for index in indexes:
        store, key = town.ring.machines[index].store, key_in(town)
        assert store.get(key)
        store.break_sector(key)
        with pytest.raises(CorruptData, match="keeps its store"):
            store.get(key)


def flawed(town):
    return [machine.index for machine in town.ring.machines if machine.store.has_flaw]


def problems(town, index):
    return [finding.text for finding in town.node(index).health.findings()]


def test_a_lasting_error_costs_the_store_of_one_node_and_the_others_refill_it():
    town = WholeRing(rows=5)
    meet_bad_sector(town, 1)
    town.world.run(LONG_MS - 30_000)
    assert flawed(town) == [1]
    assert any("fails reads" in text for text in problems(town, 0))
    assert town.world.run(WAIT_MS, lambda: not flawed(town))
    assert town.world.run(WAIT_MS, lambda: not town.ring.machines[1].store.recovering)
    assert town.ring.machines[1].store.get(key_in(town))


def a_second_bad_disk(town):
    meet_bad_sector(town, 0)


def a_dead_node(town):
    town.ring.crash(0)


@pytest.mark.parametrize("trouble", [a_second_bad_disk, a_dead_node])
def test_a_store_is_kept_while_another_replica_is_not_whole(trouble):
    town = WholeRing(rows=5)
    trouble(town)
    meet_bad_sector(town, 2)
    before = flawed(town)
    town.world.run(LONG_MS)
    assert flawed(town) == before


@pytest.mark.parametrize("nodes", [1, 2])
def test_the_only_copy_is_kept_and_its_other_rows_are_served(nodes):
    town = WholeRing(nodes, replication=1, rows=5)
    stores = [machine.store for machine in town.ring.machines]
    (index,) = [at for at, store in enumerate(stores) if store.get(key_in(town))]
    meet_bad_sector(town, index)
    town.world.run(LONG_MS)
    assert flawed(town) == [index]
    machine = town.ring.machines[index]
    generation = machine.generation
    town.clients.read(machine, town.keys[0], QUORUM)
    town.world.run(5_000)
    town.write(b"another", through=index)
    assert machine.generation == generation


def keeps_running(town):
    machine = town.ring.machines[0]
    generation = machine.generation
    town.world.run(70_000)
    return machine.generation == generation


@pytest.mark.parametrize("job", ["disk_space", "purging"])
def test_a_lone_node_goes_on_when_the_removal_of_deleted_data_meets_a_bad_sector(job):
    town = WholeRing(1, replication=1, rows=1)
    node = town.node(0)
    town.clients.write(town.ring.machines[0], town.keys[0], delete=True)
    town.world.run(1_000)
    node.store.break_sector(key_in(town))
    node.store.free_bytes = lambda: 1 << 40
    if job == "disk_space":
        node.disk_space.start()
    else:
        node.purging.calm_us = 0
        node.disk_space.reclaim()
    assert keeps_running(town)
    assert "keeps its store" in getattr(node, job).last_error
    town.write(b"another")


def test_both_stores_are_lost_if_nobody_asks_for_the_other_replicas(monkeypatch):
    monkeypatch.setattr(verdict, "can_be_refilled", lambda *_: True)
    town = WholeRing(rows=5)
    meet_bad_sector(town, 0, 2)
    assert town.world.run(LONG_MS, lambda: not flawed(town))
