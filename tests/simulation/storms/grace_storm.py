"""A storm with purges on a table that keeps its deletions, and with writes that arrive late.

Clients set all timestamps, and none is late by as much as the table's grace. Each deletion that
covers a write is then still kept when that write arrives. So the greatest timestamp must win in
every read, whatever has been purged in between, and also after the deletion itself has gone.
"""

from dataclasses import replace
from random import Random

from anel.doors.cql.call import Outcome
from anel.errors import AnelError
from anel.repair.purging import Phase
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.ring import Machine
from anel.simulation.script import (
    Fault,
    Kind,
    Script,
    Step,
    draw_script,
    with_changes,
    with_purges,
)
from anel.simulation.scripted import DDL_MS_MAX, ScriptedCqlPurges
from anel.simulation.storms.purge_storm import PURGED_MS_MAX
from anel.simulation.workloads.cql_clients import NO_GRACE, PARTITIONS, Extent

DURATION_MS = 45_000
GRACES_S = (20, 30, 3_600)  # The short ones end during the storm.
SKEW_S = 5  # More than two clocks of a storm ever differ by.
BUSY_LATE_US = 10_000_000  # The most by which a statement on the busy rows is late.
LONG_TTL_S = 60  # Such a late write would outlast the deletion that hides it.
FAULTS_MAX = 8  # With more, few purges would end during the storm.
CHANGES_MAX = 2
DELETIONS = (
    "DELETE FROM storm.t WHERE p = %d",
    "DELETE FROM storm.t WHERE p = %d AND c >= 0",
    "DELETE FROM storm.t WHERE p = %d AND c = 0",
    "DELETE a FROM storm.t WHERE p = %d AND c = 0",
)


def draw_grace_script(seed: int) -> Script:
    """Draw a short run. Of every three, one changes the ring, and one refills a node."""
    random = Random(seed ^ 0x62ACE)
    script = draw_script(
        seed,
        cql=True,
        nodes=random.choice((3, 3, 4, 5)),
        duration_ms=DURATION_MS,
        faults=tuple(random.sample(list(Fault), 2)),
    )
    script = replace(with_purges(script), sites=1)
    clients = [step for step in script.steps if step.kind is Kind.CLIENT]
    faults = [step for step in script.steps if step.kind is not Kind.CLIENT]
    steps = clients + random.sample(faults, min(len(faults), FAULTS_MAX))
    if seed % 3 == 1:
        at_ms = random.uniform(0.2, 0.7) * DURATION_MS
        steps.append(Step(at_ms, Kind.ROTTEN_LOG, 1 << 40, random.randrange(3), ms=400))
    script = replace(script, steps=tuple(steps))
    if seed % 3 == 2:
        script = with_changes(script)
        changes = [step for step in script.steps if step.number >> 32 in (2, 3)]
        dropped = random.sample(changes, max(0, len(changes) - CHANGES_MAX))
        steps = [step for step in script.steps if step not in dropped]
    steps.sort(key=lambda step: (step.at_ms, step.number))
    # With the clients' timestamps, the nodes' clocks do not decide what a range covers.
    options = replace(script.options, range_delete=0.1, expiring=0.3)
    return replace(script, steps=tuple(steps), options=options)


class GraceStorm(ScriptedCqlPurges):
    """One run. Besides the usual busy rows it has *graves*: rows that get only late writes.

    Attributes:
        late_writes: How many writes came after a purge had passed the deletion of their grave.
    """

    quiet_ms = 1_000

    def __init__(self, seed: int) -> None:
        super().__init__(draw_grace_script(seed))
        self.grace_s = Random(seed ^ 0x7135).choice(GRACES_S)
        self.late_writes = 0
        self._graves: dict[int, int] = {}  # By partition, the timestamp of its deletion.
        self._timestamp = 0
        self.cql.timestamps = lambda: self._timestamp

    def _created(self) -> list[str]:
        keyspace, table, *others = super()._created()
        options = f"WITH gc_grace_seconds = {self.grace_s}"
        return [keyspace, table.replace(NO_GRACE, options), *others]

    def _change(self, machine: Machine) -> None:
        random = self._random
        self._timestamp = self.ring.now_ms() * 1000 + random.randrange(1000)
        draw, graves = random.random(), self._young_graves()
        if draw < 0.2:
            self._dig(machine)
        elif draw < 0.6 and graves:
            self._write_late(machine, min(random.choice(graves), random.choice(graves)))
        else:
            self._timestamp -= random.choice((0, random.randrange(BUSY_LATE_US)))
            super()._change(machine)

    def _young_graves(self) -> list[int]:
        earliest_us = self.ring.now_ms() * 1000 - (self.grace_s - SKEW_S) * 1_000_000
        return [p for p, timestamp in self._graves.items() if timestamp > earliest_us]

    def _dig(self, machine: Machine) -> None:
        p = PARTITIONS + len(self._graves)
        self._graves[p] = self._timestamp
        if self._random.random() < 0.2:  # An expired cell hides older writes too.
            self._set(machine, p, ttl_s=1)
        else:
            self.cql.write(machine, self._random.choice(DELETIONS) % p, {f"{p}/0/a": None})

    def _write_late(self, machine: Machine, p: int) -> None:
        self._timestamp = self._graves[p] - self._random.randint(1, 1000)
        self.late_writes += self._graves[p] <= self._purged_to()
        self._set(machine, p, ttl_s=self._random.choice((0, LONG_TTL_S)))

    def _set(self, machine: Machine, p: int, ttl_s: int) -> None:
        value = self.cql.new_value()
        text = f"UPDATE storm.t USING TTL {ttl_s} SET a = '{value}' WHERE p = {p} AND c = 0"
        self.cql.write(machine, text, {f"{p}/0/a": value}, ttl_s=ttl_s)

    def _purged_to(self) -> int:
        nodes = [machine.node for machine in self.ring.living()]
        return max(node.replica.bounds.dropped_to for node in nodes if node is not None)

    def look(self, machine: Machine) -> None:
        if self._graves and self._random.random() < 0.5:
            p = self._random.choice(list(self._graves))
            self.cql.read(machine, f"WHERE p = {p} AND c = 0", Extent([(p, 0)]))
        else:
            super().look(machine)

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        """After one more purge, write once more into each grave whose grace has not ended."""
        complaints = self._purge_once()
        for p in self._young_graves():
            self._write_late(self._random.choice(self.ring.living()), p)
        complaints += super().judge_history(HistoryChecker(self.cql.history))
        return complaints + self._end_grace()

    def _judge_cells(
        self, checker: HistoryChecker, held: dict[bytes, bytes | None]
    ) -> list[str]:
        return checker.by_timestamp(held, self.ring.now_ms())

    def _purge_once(self) -> list[str]:
        """Run purges until one has passed all writes, and let the last one end."""
        now_us = self.ring.now_ms() * 1000
        nodes = [machine.node for machine in self.ring.living() if machine.node is not None]

        def has_begun() -> bool:
            return all(node.purging.progress.instant > now_us for node in nodes)

        def has_ended() -> bool:
            return all(node.purging.progress.phase == Phase.DROPPED for node in nodes)

        self._let_purge(1)
        is_done = self.world.run(PURGED_MS_MAX, self._now_and_then(has_begun))
        self._let_purge(0)
        is_done = is_done and self.world.run(PURGED_MS_MAX, self._now_and_then(has_ended))
        return [] if is_done else ["no purge ended after the liveness phase"]

    def _end_grace(self) -> list[str]:
        """Lower a grace that would outlast the run, since in the end nothing deleted may be left."""
        if self.grace_s < max(GRACES_S):
            return []
        answers: list[Outcome] = []
        text = "ALTER TABLE storm.t WITH gc_grace_seconds = 0"
        self.cql.run(self.ring.living()[0], text, answers.append)
        self.world.run(DDL_MS_MAX, lambda: bool(answers))
        return (
            [f"{text}: {answers}"] if not answers or isinstance(answers[0], AnelError) else []
        )
