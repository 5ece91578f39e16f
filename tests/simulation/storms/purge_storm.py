"""A storm with many deletions, frequent purges and lost disks."""

from dataclasses import replace
from random import Random

from anel.data.consistency import ConsistencyLevel
from anel.node.node import Node
from anel.simulation.ring import Parts
from anel.simulation.storm import Options, Verdict, draw_options
from anel.simulation.storms.purge_storm import PURGED_MS_MAX, Purged

DISK_LOSS = 0.01  # Chance per operation, while all nodes are up and none is recovering.


def draw_purge_options(seed: int) -> Options:
    """Draw the options of a run that is longer than usual, because a purge takes seconds."""
    random = Random(seed ^ 0x9069E)
    options = draw_options(seed)
    late = random.choice((0.01, 0.05))
    return replace(
        options,
        operations=random.choice((200, 300)),
        level=ConsistencyLevel.QUORUM,
        keys=random.choice((30, 60)),
        weather=replace(
            options.weather,
            drop=random.choice((0.02, 0.1)),
            late=late,
            late_ms_max=random.choice((3e3, 1.5e4)),
        ),
        crash=random.choice((0.0, 0.005, 0.02)),
        restart=0.2,
        power_cut=0.0,
        cut=random.choice((0.0, 0.01, 0.02)),
        down_max=1,
        delete=random.choice((0.3, 0.5)),
        range_delete=0.15 if options.shared and not options.skew_ms else 0.0,
        expiring=random.choice((0.0, 0.2)),
        ties=False,
        anti_entropy=True,
    )


class PurgeStorm(Purged):
    """A run with purges and without ring changes."""

    step_ms_max = 300.0
    # Run anti-entropy only for purges, so that missed writes stay missing longer.
    is_lazy = False

    def __init__(
        self, seed: int, *, parts: Parts | None = None, options: Options | None = None
    ) -> None:
        def prepare(node: Node) -> None:
            node.anti_entropy.only_sweeps = self.is_lazy

        super().__init__(seed, options=options or draw_purge_options(seed), parts=parts)
        self.ring.preparations.append(prepare)
        self.is_lazy = seed % 3 > 0
        self.loses_disks = seed % 4 == 0
        if self.is_lazy:
            self.ring.hints_bytes_max = 0  # Disable hints too.

    def _trouble(self) -> None:
        super()._trouble()
        is_whole = len(self.ring.living()) == len(self.ring.machines) and not any(
            machine.store.recovering for machine in self.ring.machines
        )
        if self.loses_disks and is_whole and self._random.random() < DISK_LOSS:
            self.ring.lose_disk(self._random.randrange(len(self.ring.machines)))

    def _play_liveness_phase(self) -> float:
        self.is_lazy = False
        for machine in self.ring.machines:
            if machine.node is not None:
                machine.node.anti_entropy.only_sweeps = False
        return super()._play_liveness_phase()


class MissedDeletion(PurgeStorm):
    """The schedule of about one seed in a hundred, played on purpose and judged like a storm.

    A replica misses some deletions, and only the purge's own comparison can bring them.
    """

    def __init__(self) -> None:
        super().__init__(1, options=replace(draw_purge_options(1), nodes=3, replication=3))
        assert self.is_lazy

    def run(self) -> Verdict:
        ring, world = self.ring, self.world
        ring.start_all()
        self._begin()
        self._write_each(ConsistencyLevel.ALL, delete=False)
        ring.crash(2)
        self._write_each(ConsistencyLevel.QUORUM, delete=True)
        world.run(5_000)  # The coordinator gives up on the third replica.
        deleted_us = ring.now_ms() * 1000
        ring.start(2)
        bounds = [machine.node.replica.bounds for machine in ring.machines if machine.node]
        assert world.run(
            PURGED_MS_MAX, lambda: all(it.dropped_to > deleted_us for it in bounds)
        )
        return self._judge(self._play_liveness_phase())

    def _write_each(self, level: ConsistencyLevel, *, delete: bool) -> None:
        for key in self.keys[:3]:
            self.clients.write(self.ring.machines[0], key, level, delete=delete)
        self.world.run(500)
