"""An I/O error costs a store only if it lasts, and the other replicas can refill it (rule 6)."""

import pytest

from anel.errors import AnelError, CorruptData
from anel.node.health import verdict
from anel.simulation.ring import suffix_of
from anel.storage.integrity import triage
from anel.storage.integrity.triage import LASTING_NS
from anel.storage.summary import after
from tests.kit.ring import QUORUM, WAIT_MS, WholeRing, hold_up_changes
from tests.kit.shop import Shop

LONG_MS = LASTING_NS // 1_000_000 + 20_000


def key_in(town, key=b"k0"):
    ring = town.ring
    return ring.prefix(ring.plain_table(ring.living()[0].node), key) + suffix_of(key)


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


@pytest.mark.parametrize("change", ["join", "leave"])
def test_a_ring_change_and_a_node_with_a_bad_sector_do_not_wait_for_each_other(
    change, monkeypatch
):
    monkeypatch.setattr(triage, "LASTING_NS", 8 * 10**9)
    town = WholeRing(3 if change == "join" else 4, rows=4)
    for key in town.keys:
        town.node(1).store.break_sector(key_in(town, key))
    if change == "join":
        town.ring.add()
        town.becomes(0, 1, 2, 3)
    else:
        town.leave(1)
        town.becomes(0, 2, 3)
    assert town.has_all()


def test_a_store_is_kept_while_a_change_makes_it_the_only_copy(monkeypatch):
    monkeypatch.setattr(triage, "LASTING_NS", 3 * 10**9)
    hold_up_changes(monkeypatch)
    town = WholeRing(2, replication=2, rows=1)
    town.leave(0)
    assert town.world.run(WAIT_MS, lambda: town.node(1).ring.view.change is not None)
    meet_bad_sector(town, 1)
    assert town.world.run(WAIT_MS, lambda: town.ring.machines[1].store.triage.is_lasting)
    town.world.run(3_000)
    assert flawed(town) == [1]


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
        node.purging.settle_us = 0
        node.disk_space.reclaim()
    assert keeps_running(town)
    assert "keeps its store" in getattr(node, job).last_error
    town.write(b"another")


class LoneShop(Shop):
    """One node, with a table `g.x` of one row."""

    def __init__(self):
        super().__init__(1)
        self.node = self.ring.machines[0].node
        self.ask(
            "CREATE KEYSPACE g WITH replication = "
            "{'class': 'SimpleStrategy', 'replication_factor': 1}"
        )
        self.ask("CREATE TABLE g.x (k int PRIMARY KEY, v int, e vector<float, 2>)")
        self.ask("INSERT INTO g.x (k, v, e) VALUES (1, 1, [1, 1])")
        table = self.node.schema.table("g", "x").id
        ((self.key, _),) = self.node.store.page(table, after(table), 9, 999).records

    def keeps_running(self):
        self.world.run(12_000)
        return self.ring.machines[0].node is self.node


VECTOR_INDEX = "CREATE INDEX ON g.x (e) USING 'sai'"
VIEW = (
    "CREATE MATERIALIZED VIEW g.y AS SELECT k, v FROM g.x WHERE k IS NOT NULL AND v IS NOT NULL "
    "PRIMARY KEY (v, k)"
)


@pytest.mark.parametrize(
    ("before", "statement"),
    [
        ("", "UPDATE g.x SET v = 2 WHERE k = 1"),
        ("", "SELECT * FROM system.size_estimates"),
        (VIEW, "SELECT * FROM g.y WHERE v = 1"),
    ],
    ids=["write", "estimate", "view"],
)
def test_a_bad_sector_costs_a_lone_node_only_the_statement_that_meets_it(before, statement):
    shop = LoneShop()
    if before:
        shop.ask(before)
        shop.world.run(1_000)
    shop.node.store.break_sector(shop.key)
    answers = shop.begin(statement)
    assert shop.keeps_running()
    assert isinstance(answers[0], AnelError)
    shop.ask("INSERT INTO g.x (k, v) VALUES (2, 2)")


def test_a_vector_index_gives_no_answer_without_an_unreadable_row_and_then_goes_on():
    shop, search = LoneShop(), "SELECT k FROM g.x ORDER BY e ANN OF [1, 0] LIMIT 1"
    shop.ask(VECTOR_INDEX)
    shop.world.run(1_000)
    shop.ask("INSERT INTO g.x (k, e) VALUES (2, [1, 2])")
    assert shop.numbers_in(search) == [1]
    shop.ask("UPDATE g.x SET e = [0, 1] WHERE k = 1")
    shop.node.store.break_sector(shop.key)
    answers = shop.begin(search)
    assert shop.keeps_running()
    assert isinstance(answers[0], AnelError)
    shop.node.store._faults.bad_sectors.clear()
    assert shop.keeps_running()
    assert shop.numbers_in(search) == [2]


def test_a_lone_node_with_a_bad_sector_goes_on_while_another_tries_to_copy_its_rows():
    town = WholeRing(1, replication=1, rows=8)
    machine, node = town.ring.machines[0], town.node(0)
    for key in town.keys:
        node.store.break_sector(key_in(town, key))
    town.ring.add()
    town.world.run(15_000)
    assert node.store.triage.unreadable
    assert machine.node is node
    assert node.ring.view.change


def test_both_stores_are_lost_if_nobody_asks_for_the_other_replicas(monkeypatch):
    monkeypatch.setattr(verdict, "can_be_refilled", lambda *_: True)
    town = WholeRing(rows=5)
    meet_bad_sector(town, 0, 2)
    assert town.world.run(LONG_MS, lambda: not flawed(town))
