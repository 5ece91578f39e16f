"""The debt gauge: what is not everywhere yet, and how long it will take."""

import pytest

from anel.repair.batch_log import BatchLog, pack_batch
from anel.repair.debt import Debt, DebtGauge
from anel.repair.hint_replay import HintReplay
from anel.repair.hint_store import HintStore
from tests.kit.nodes import node_id
from tests.unit.repair.ring import RepairRing
from tests.unit.repair.rows import put

SECOND = 1000


class Owing:
    """A node of a ring, with hints, batches and a gauge."""

    def __init__(self) -> None:
        self.ring = RepairRing(2)
        node = self.node = self.ring.nodes[0]
        self.hints = HintStore(node.env, node.store, generation=1)
        self.hints.load()
        self.batches = BatchLog(node.env, node.store)
        self.replay = HintReplay(node.services, self.hints)
        self.gauge = DebtGauge(
            node.env,
            node.store,
            node.membership,
            hints=self.hints,
            replay=self.replay,
            batches=self.batches,
            repair=node.anti_entropy,
            group_lacks=list,
            bytes_per_s=1_000,
        )

    def hint(self, count: int) -> None:
        for k in range(count):
            mutation = put(b"key%d" % k, b"v", k + 1)
            self.hints.keep(node_id(1), mutation, for_any=False, done=None)


def test_nothing_is_owed_at_first() -> None:
    assert Owing().gauge.now() == Debt(0, 0, 0.0, ())


def test_hints_batches_and_differing_leaves_add_up() -> None:
    owing = Owing()
    owing.hint(3)
    owing.batches.keep(b"b" * 24, pack_batch([put(b"x", b"v", 1)]), lambda _: None)
    owing.node.anti_entropy.differing[node_id(1)] = 4
    debt = owing.gauge.now()
    assert debt.writes == 8
    assert debt.size_bytes >= owing.hints.size_bytes + owing.batches.size_bytes
    assert debt.heal_s == pytest.approx(2 + debt.size_bytes / 1_000)  # Nothing was mended yet.


def test_who_is_away_is_named_and_the_rate_of_late_tells_the_time() -> None:
    owing = Owing()
    owing.node.membership.dead.append(node_id(1))
    owing.hint(50)
    assert owing.gauge.now().waits_for == (node_id(1),)
    owing.node.membership.dead.clear()
    owing.ring.run(SECOND)
    owing.gauge.beat()
    owing.replay.replayed += 10
    owing.ring.run(SECOND)
    owing.gauge.beat()
    assert owing.gauge.now().heal_s == pytest.approx(2 + 50 / 10, rel=0.01)
    owing.ring.run(SECOND)
    owing.gauge.beat()  # A pause says nothing about the rate.
    assert owing.gauge.now().heal_s == pytest.approx(2 + 50 / 10, rel=0.01)


def test_the_size_of_what_is_only_counted_is_reckoned_from_the_rows_that_are_here() -> None:
    owing = Owing()
    owing.node.anti_entropy.differing[node_id(1)] = 2
    assert owing.gauge.now().size_bytes == 0
    for k in range(50):
        owing.node.store.apply(put(b"key%02d" % k, b"v" * 100, k + 1))
    assert 2 * 100 < owing.gauge.now().size_bytes < 2 * 250
