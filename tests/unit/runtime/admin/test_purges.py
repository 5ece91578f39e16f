"""Under test: what a dead node does to disk space, and what operators are told until it is back."""

import re
from dataclasses import replace
from functools import partial

import pytest

from anel.cli.admin.purges import reclaim_outcome
from anel.limits import DISK_HEADROOM_BYTES, MIB
from anel.node import disk_space, passing
from anel.node.health import disk_trend
from anel.repair.garbage import Estimate, Garbage, GarbageScan
from anel.runtime.admin.readiness import Readiness
from tests.simulation.scenarios.test_passed_nodes import give_groups
from tests.unit.node.test_disk_space import PLENTY, SHORT, batch_writer
from tests.unit.runtime.admin.test_healing import AFTER_S, HealingRing

DEAD = 2
PLAIN = "deleted data of plain tables (CQL, multi-value maps) waits for node 2"


class Ring(HealingRing):
    """Three nodes, whose disks have `free_bytes` left."""

    def __init__(self, **settings):
        super().__init__(3)
        self.free_bytes = PLENTY
        self.cql = batch_writer(self)
        self.add(3)
        for node in map(self.node, range(3)):
            node.settings = replace(node.settings, **settings)
            node.store.free_bytes = lambda: self.free_bytes
            node.disk_space.start()

    def waste(self, partition=0):
        """Leave two megabytes of garbage in a plain table."""
        insert = f"INSERT INTO storm.t (p, c, a) VALUES ({partition}, %d, '{'x' * 250_000}')"
        for text in (
            *(insert % c for c in range(8)),
            f"DELETE FROM storm.t WHERE p = {partition}",
        ):
            self.outcome(partial(self.cql.run, self.ring.machines[0], text))

    def passed(self):
        return self.node(0).ring.token_map.passed

    def pass_node(self):
        self.kill(DEAD)
        self.node(0).disk_space.reclaim()
        self.until(
            lambda: self.node(0).serial_purging.rounds and self.node(1).serial_purging.rounds
        )


def test_plain_garbage_waits_and_gets_no_node_passed(shown):
    ring = Ring()
    ring.waste()
    ring.free_bytes = SHORT
    ring.until(ring.node(0).disk_space.wanted_purge)
    ring.kill(DEAD)
    assert not ring.world.run(1_500 * AFTER_S, ring.passed)
    text = shown(ring)
    assert "if space is needed, the others purge deleted data without node 2" in text
    assert f"{PLAIN}: about 1.9 MiB on node" in text
    assert "is full in" not in text
    assert ring.measured("anel_purge_waiting_bytes")[""] == pytest.approx(2e6, rel=0.05)
    assert ring.measured("anel_disk_reclaimable_bytes")[""] < MIB
    ring.ring.start(DEAD)
    ring.node(0).purging.settle_us = 0
    ring.until(lambda: ring.node(0).purging.removed_bytes > MIB)


def with_serial_garbage(monkeypatch, garbage, free_bytes=PLENTY, used_bytes=90 * MIB):
    """Return a ring that asks for a purge because of some garbage, and then loses a node."""

    async def estimate(*_, **__):
        return Estimate(serial=garbage)

    monkeypatch.setattr(GarbageScan, "estimate", estimate)
    monkeypatch.setattr(disk_space, "_SCAN_MS", 3_000)
    ring = Ring(heal_after_s=3)
    ring.free_bytes = free_bytes
    for node in map(ring.node, range(3)):
        node.store.disk_bytes = lambda: used_bytes
    ring.until(ring.node(0).disk_space.wanted_purge)
    ring.kill(DEAD)
    return ring


@pytest.mark.parametrize(
    ("garbage", "free_bytes", "is_passed"),
    [
        (Garbage(20_000, 20_000), PLENTY, False),
        (Garbage(20_000, 20_000), SHORT, False),
        (Garbage(20_000, 40 * MIB), PLENTY, False),
        (Garbage(20_000, 40 * MIB), SHORT, True),
        (Garbage(20_000, 70 * MIB), PLENTY, True),
    ],
)
def test_a_first_day_mark_needs_garbage_that_threatens_a_disk_or_outweighs_the_rest(
    monkeypatch, garbage, free_bytes, is_passed
):
    ring = with_serial_garbage(monkeypatch, garbage, free_bytes)
    assert bool(ring.world.run(15_000, ring.passed)) == is_passed


def test_frequent_purges_get_a_node_passed_only_after_its_first_day(shown, monkeypatch):
    monkeypatch.setattr(passing, "GRACE_S", 40)
    ring = Ring(heal_after_s=3)
    ring.node(0).purging.interval_s = 1
    ring.kill(DEAD)
    assert not ring.world.run(30_000, ring.passed)
    assert "in a node's first day away, that happens only if" in shown(ring)
    ring.until(ring.passed)


def test_the_status_names_a_new_keyspace_that_stops_the_purge_until_it_is_dropped(shown):
    ring = Ring(heal_after_s=3)
    ring.pass_node()
    give_groups(ring, "pair", 2)
    node = ring.node(0)
    node.disk_space.reclaim()
    ring.until(lambda: "Raft groups" in node.serial_purging.waiting_for)
    assert node.passing.purgeable() is disk_space.Purgeable.NONE
    ring.until(node.group_watch.unserved)
    assert "keyspace pair have no majority without node 2: start that node, or" in shown(ring)
    ring.outcome(partial(node.schema.change, "drop", lambda it, _: it.drop_keyspace("pair")))
    ring.until(lambda: node.serial_purging.rounds == 2)
    assert node.passing.purgeable() is disk_space.Purgeable.SERIAL


def test_an_order_ends_with_one_serial_purge_and_a_compaction(shown):
    ring = Ring()
    ring.waste()
    ring.free_bytes = SHORT
    compactions = []
    ring.pass_node()
    ring.node(0).store.compact = lambda: compactions.append(True)
    ring.world.run(20_000)
    assert len(compactions) == 1
    assert (
        ring.measured("anel_purge_rounds_total")
        == ring.measured("anel_nodes_passed")
        == {"": 1}
    )
    assert ring.measured("anel_serial_purged_to_seconds")[""] > 0
    assert ring.measured("anel_purged_to_seconds") == {"": 0}
    text = shown(ring)
    assert "dead (passed)" in text
    assert "node 2 is passed" in text
    assert "deleted rows of plain tables cannot be purged without it" in text


def test_the_forecast_does_not_count_waiting_garbage_as_free(shown, monkeypatch):
    monkeypatch.setattr(disk_trend, "_SEEN_S_MIN", 15)
    monkeypatch.setattr(disk_trend, "_REACH", 100)
    ring = Ring()
    ring.kill(DEAD)
    ring.free_bytes = SHORT
    for partition in range(4):
        ring.waste(partition)
        ring.free_bytes -= 2_000_000
        ring.world.run(6_000)
    seconds = int(
        re.search(r"At the present pace, node \d is full in (\d+) sec", shown(ring))[1]
    )
    assert seconds == pytest.approx((ring.free_bytes - DISK_HEADROOM_BYTES) * 6 / 2e6, rel=0.4)


def test_the_disk_of_a_dead_node_is_not_shown(shown):
    ring = Ring()
    ring.world.run(3_000)
    ring.kill(DEAD)
    text = shown(ring)
    assert "which has the least" in text
    assert "on node 2, which has the least" not in text


def test_no_level_is_said_to_work_plainly_while_disks_are_full(shown):
    ring = Ring()
    ring.free_bytes = DISK_HEADROOM_BYTES - MIB
    ring.until(lambda: len(ring.node(0).replica.room.full) == 3)
    assert "ALL; only reads and deletions, since disks are full" in shown(ring)


def test_the_status_says_why_a_node_is_not_passed(shown):
    ring = Ring(pass_dead_nodes=False)
    ring.kill(DEAD)
    text = shown(ring)
    assert "cannot be purged without node 2: the setting `pass_dead_nodes` is off" in text
    assert "deleted data waits for node 2" in text


def test_an_order_names_the_dead_node_and_says_when_it_is_passed(gathered):
    ring = Ring()
    assert reclaim_outcome(gathered(ring))["waits_for"] == []
    ring.kill(DEAD)
    ring.node(0).disk_space.reclaim()
    text = reclaim_outcome(gathered(ring))["text"]
    assert "the purge of all tables waits for node 2" in text
    assert re.search(r"in \d+ seconds, the others purge deleted data without node 2", text)


def test_a_returned_node_is_not_ready_until_it_has_its_serial_rows(shown):
    ring = Ring()
    ring.pass_node()
    ring.ring.start(DEAD)
    node = ring.node(DEAD)
    readiness = Readiness(node, lambda: True)
    node.passed_node._next_step = lambda *_: "no live, undamaged node has them"
    ring.until(lambda: "keeps its" in ring.node(0).health.findings()[0].text)
    assert "keeps its outdated serial rows: no live, undamaged node" in readiness.lacks()
    text = shown(ring)
    assert "node 2 was passed, and keeps its outdated serial rows: no live, undamaged" in text
    assert "recover-lost-nodes.md" in text
    works = {each.name: each.levels["ALL"] for each in ring.status(0).keyspaces}
    assert (works["storm"], works["redis"]) == (1, 0)

    node.groups.is_in_place = lambda: False
    del node.passed_node._next_step
    ring.until(lambda: "copying its serial" in ring.node(0).health.findings()[0].text)
    assert "copying" in readiness.lacks()
    assert not ring.status(0).nodes[DEAD].in_sync
    del node.groups.is_in_place
    ring.until(lambda: not readiness.lacks())
    assert not node.replica.bounds.lacks_serial
    ring.until(
        lambda: not ring.node(0).health.findings() and not ring.node(1).health.findings()
    )
    assert "is well" in (text := shown(ring))
    assert "passed" not in text
