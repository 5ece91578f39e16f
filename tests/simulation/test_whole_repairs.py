"""A replica that anti-entropy brings up to date shows no part of a batch to a weak read."""

from functools import partial

import pytest

from anel.data import row
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import encode, prefix_of_key
from anel.flow import Flow
from anel.internode.messages import MessageType
from anel.repair import difference, exchange
from anel.repair.exchange import Exchange, Totals, Way
from anel.repair.partial_repairs import MARK_S
from anel.storage.summary import after, leaf_of
from tests.simulation.test_grace import Case

pytestmark = pytest.mark.sim

ROWS, PAGE_BYTES = 100, 500
READS = (
    "SELECT c FROM k.t WHERE p = 50",
    "SELECT c FROM k.t",
    "SELECT c FROM k.t WHERE p = 50 AND v = 'new'",
)
WAYS = pytest.mark.parametrize("way", [Way.HERE, Way.THERE])


class Lacking(Case):
    """Node 0 lacks a batch of many pages, and only the test starts a repair."""

    def __init__(self, monkeypatch, rows=ROWS, page_bytes=PAGE_BYTES):
        super().__init__(grace_s=None)
        monkeypatch.setattr(difference, "RANGE_BYTES_MAX", page_bytes)
        self.ask("TRUNCATE k.t")
        self.ask("CREATE INDEX ON k.t (v)")
        for node in self.nodes:
            node.anti_entropy.stop()
        self.ask(f"UPDATE k.t SET v = 'new' WHERE p = 50 AND c IN {tuple(range(rows))}")
        self.store = self.nodes[0].store
        self.records = self.store.page(self.table, after(self.table), rows, 1 << 20).records
        self.leaf = leaf_of(self.records[0][0])
        while self.count_stored():
            self.store.remove(self.table, self.leaf, self.leaf)
        self.world.run(1_000)
        assert self.count_stored() == 0

    def count_stored(self):
        return self.store.summary(self.table).rows

    def repair(self, way):
        here, there = self.nodes[:2] if way is Way.HERE else self.nodes[1::-1]
        services = here.purging._services
        table = services.tables.get(self.table)
        it = Exchange(services, Totals(), peer=there.settings.node, table=table, way=way)
        return Flow(services.env, lambda: it.reconcile((self.leaf, self.leaf)))

    def count(self, text, level=ConsistencyLevel.ONE):
        return self.ask(text, 0, level).rows_count


@WAYS
def test_a_difference_of_many_pages_is_written_at_once(monkeypatch, way):
    case = Lacking(monkeypatch)
    case.repair(way)
    assert case.world.run(10_000, case.count_stored)
    assert case.count_stored() == ROWS


@WAYS
def test_thousands_of_rows_are_not_merged_in_one_turn_of_the_loop(monkeypatch, way):
    case = Lacking(monkeypatch, rows=3_000, page_bytes=difference.RANGE_BYTES_MAX)
    case.repair(way)
    assert case.world.run(10_000, case.count_stored)
    assert 1_000 <= case.count_stored() < 1_500
    assert case.count(READS[0]) == 3_000
    assert case.world.run(10_000, lambda: case.count_stored() == 3_000)


def repaired_in_part(monkeypatch, way):
    case = Lacking(monkeypatch)
    monkeypatch.setattr(exchange, "WHOLE_RECORDS_MAX", ROWS // 4)
    flow = case.repair(way)
    assert case.world.run(10_000, case.count_stored)
    flow.close()
    return case


@WAYS
def test_weak_reads_avoid_a_replica_that_has_a_part_of_a_larger_difference(monkeypatch, way):
    case = repaired_in_part(monkeypatch, way)
    assert [case.count(text) for text in READS] == [ROWS] * len(READS)
    assert case.count_stored() < ROWS


@pytest.mark.parametrize(("alive", "level"), [(1, "ONE"), (2, "QUORUM"), (3, "ALL")])
def test_a_replica_in_repair_answers_the_reads_that_need_it(monkeypatch, alive, level):
    case = repaired_in_part(monkeypatch, Way.HERE)
    for machine in case.ring.machines[alive:]:
        case.ring.crash(machine.index)
    expected = ROWS if alive > 1 else case.count_stored()
    assert case.count(READS[0], ConsistencyLevel[level]) == expected


def test_a_replica_in_repair_answers_a_weak_read_while_the_others_are_silent(monkeypatch):
    case = repaired_in_part(monkeypatch, Way.HERE)
    own, *others = (node.settings.node for node in case.nodes)
    for other in others:
        case.world.cut(other, own)
    assert [case.count(text) for text in READS[::2]] == [case.count_stored()] * 2


def test_a_mark_needs_a_change_and_expires(monkeypatch):
    case = Lacking(monkeypatch)
    marks, (key, value) = case.nodes[0].replica.partial_repairs, case.records[0]
    prefix = prefix_of_key(key)
    mutation = encode(row.stamp_of(value), prefix, [(key[len(prefix) :], value)])
    for is_new in (True, False):
        with marks.marking(case.store, mutation, is_partial=True):
            case.store.apply(mutation)
        assert marks.has_any([key]) is is_new
        case.world.run(MARK_S * 1_000)


def test_weak_reads_of_a_serial_table_avoid_a_follower_that_is_catching_up():
    case = Case(grace_s=None)
    case.ask("CREATE TABLE k.s (p int, c int, v int, PRIMARY KEY (p, c)) WITH serial = true")
    case.ask("INSERT INTO k.s (p, c) VALUES (1, 0)")
    table = case.nodes[0].schema.table("k", "s").id
    key = case.nodes[0].store.page(table, after(table), 1, 1).records[0][0]
    follower = next(it for it in case.nodes if it.groups.owner_of(key).lead is None)
    index, own = case.nodes.index(follower), follower.settings.node
    for node in case.nodes:
        node.anti_entropy.stop()
        node.env.send = partial(_unless_entry_for, own, node.env.send)
    case.ask("UPDATE k.s SET v = 1 WHERE p = 1 AND c IN (1, 2)", level=ConsistencyLevel.QUORUM)
    case.world.run(1_000)
    source = next(it for it in case.nodes if it is not follower)
    key, value = source.store.page(table, after(table), 3, 1 << 20).records[-1]
    prefix = prefix_of_key(key)
    follower.store.apply_with(prefix, [(key[len(prefix) :], value)], ())  # As a snapshot does.
    assert follower.store.summary(table).rows == 2
    for text in ("SELECT c FROM k.s WHERE p = 1", "SELECT c FROM k.s"):
        assert case.ask(text, index, ConsistencyLevel.ONE).rows_count == 3


def _unless_entry_for(node, send, peer, message):
    return (peer == node and message[0] == MessageType.GROUP_APPEND) or send(peer, message)
