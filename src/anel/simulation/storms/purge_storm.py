"""Storms with many deletions and frequent purges: deleted data must never come back.

Purges pause until the checks after the liveness phase are done, because a purge would repair the
differences that the checks look for. Afterwards, all deleted data must disappear from every
disk.
"""

from typing import Any

from anel.data import mutation
from anel.data.purging import is_purgeable
from anel.node.node import Node
from anel.repair.purging import Phase
from anel.simulation.ring import Machine
from anel.simulation.storm import Storm, Verdict

PURGED_MS_MAX = 120_000
STUCK = "deleted rows were not purged"


class Purged(Storm):
    """A mixin that runs purges back to back. List it before the storm's other base class.

    Attributes:
        rounds: The greatest number of purges that any node has run.
        removed: The number of records that all nodes together have purged.
    """

    def __init__(self, *args: Any, **named: Any) -> None:
        def prepare(node: Node) -> None:
            node.purging.settle_us = 0

        super().__init__(*args, **named)
        self.ring.preparations.append(prepare)
        self.ring.purge_interval_s = 1
        self.rounds = 0
        self.removed = 0

    def _play_liveness_phase(self) -> float:
        self._let_purge(0)
        return super()._play_liveness_phase()

    def _judge(self, healed_ms: float) -> Verdict:
        verdict = super()._judge(healed_ms)
        self._let_purge(1)
        is_gone = self._now_and_then(lambda: not self._left())
        if not self.world.run(PURGED_MS_MAX, is_gone) and (left := self._left()):
            verdict.complaints.append(f"{STUCK}: {left[:5]}")
        for machine in self.ring.living():
            assert machine.node is not None
            self.rounds = max(self.rounds, machine.node.purging.rounds)
            self.removed += machine.node.purging.removed
        return verdict

    def _serves_nobody(self) -> bool:
        # A purge that began in the storm has yet to compare each table with every peer.
        nodes = [machine.node for machine in self.ring.living() if machine.node is not None]
        has_swept = all(node.purging.progress.phase >= Phase.SYNCED for node in nodes)
        return has_swept and super()._serves_nobody()

    def _let_purge(self, interval_s: int) -> None:
        self.ring.purge_interval_s = interval_s
        for machine in self.ring.living():
            assert machine.node is not None
            machine.node.purging.interval_s = interval_s

    def _purged_tables(self, machine: Machine) -> list[bytes]:
        """List the tables in which nothing purgeable may be left at the end."""
        return list(machine.store.tables())

    def _left(self) -> list[str]:
        """List the purgeable records that machines still hold."""
        left = []
        for machine in self.ring.present:
            for table in self._purged_tables(machine):
                page = machine.store.page(table, table + b"\xff" * 9, 1 << 30, 1 << 30)
                for key, value in page.records:
                    head = mutation.PREFIX_HEAD_SIZE + (key[24] << 8 | key[25])
                    if key[head] < mutation.FIRST_ROW_KIND or is_purgeable(value):
                        left.append(f"node {machine.index} {key[head:]!r}")
        return left
