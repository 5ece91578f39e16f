"""A long run of conditional writes, checked for linearizability.

    ScriptedConditional   plays a script of `conditional_script.py`
    any_scripted          sets up the run that fits a script's type

After the faults have stopped and the ring has had time to heal, every partition is read,
written and read again through different nodes. All these requests must succeed, and the
replicas must then hold what was read last. The requests are part of the history, so a lost
acknowledged write is found even if no client read it before.

Source: Herlihy and Wing, "Linearizability" (TOPLAS 1990); CORRECTNESS 15 to 19.
"""

from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Unpack

from anel.doors.resp.layout import lasting_head_of, prefix_of_tag, suffix_of
from anel.doors.resp.protocol.reply import OK
from anel.errors import StorageError
from anel.raft.leading.lead_losses import LeadLosses
from anel.ring.ring_view import RingView
from anel.simulation.checkers import linearizability
from anel.simulation.checkers.conditional_judging import simplified
from anel.simulation.checkers.conservation import unconserved
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.checkers.sequential import Outcome, Put
from anel.simulation.ring import Machine, Parts, table_of, view_of
from anel.simulation.script import Kind, Script, Step
from anel.simulation.scripted import DDL_MS_MAX, Progress, Scripted, Setup, scripted
from anel.simulation.storm import LONGEST_WAIT_MS, SCANS_MS_MAX, Verdict
from anel.simulation.storms.bucket_storm import BucketStorm
from anel.simulation.storms.conditional_script import ConditionalScript
from anel.simulation.storms.purge_storm import Purged
from anel.simulation.storms.service_storm import ServiceScript
from anel.simulation.storms.services import SERVICES
from anel.simulation.workloads.conditional_actions import bulk
from anel.simulation.workloads.conditional_clients import (
    COLLECTIONS,
    TABLES,
    ConditionalClients,
    Partition,
    Request,
    Result,
    Workload,
)
from anel.simulation.workloads.conditional_collections import GROUP
from anel.simulation.workloads.conditional_wishes import (
    action_of,
    looking,
    transaction_of,
    writing,
)
from anel.simulation.workloads.redis_logs import open_scripts
from anel.simulation.world import MS

STEPS_MAX = 10_000  # Per partition; takes two seconds. A few hundred steps are usual.
ANSWER_MS_MAX = 10_000  # For each of the final requests, without faults.
SETUP_TRIES = 5
FORGIVING_MS = (100, 500, 1_000)  # After each probe of a stall.
CLOCKS_MS = 3_000  # Long enough to catch up with a clock that was two seconds ahead.
COMMITS_MS = 2_000  # The last commits have arrived by then.
REPAIR_MS_MAX = 8_000  # By then, repair has reached the replicas that lag.


@dataclass(slots=True)
class ConditionalVerdict(Verdict):
    """A verdict with counters.

    Attributes:
        counts: The requests by result, and the partitions on which the checker gave up.
    """

    counts: dict[str, int] = field(default_factory=dict)


class ScriptedConditional(Scripted):
    """A run of conditional writes. The arguments are those of `Scripted`.

    Attributes:
        asked: The clients and their history.
        partitions: The partitions that the clients contend for.
    """

    def __init__(self, script: ConditionalScript, **setup: Unpack[Setup]) -> None:
        super().__init__(script, **setup)
        self._undecided = 0
        self.ring.preparations.append(open_scripts)
        self.asked = ConditionalClients(self.ring)
        self.partitions = script.partitions
        self._home_chance = script.home
        self._trouble_of[Kind.PROBE] = self._probe

    def _ring_view(self) -> RingView:
        # One token per node: there are few partitions, and more ranges would only add
        # anti-entropy work.
        return view_of(self.world, self.options.nodes, 1, locations=self._locations())

    def _begin(self) -> None:
        if any(partition.workload in TABLES for partition in self.partitions):
            self.ring.complaints += self.asked.cql.create(DDL_MS_MAX)
        for partition in self.partitions:
            if partition.workload is Workload.STREAM:
                self._make_stream(partition)

    def _make_stream(self, partition: Partition) -> None:
        """Create a Redis stream and its consumer group.

        This retries, because the first Raft election takes seconds between distant sites.
        """
        make = [b"XGROUP", b"CREATE", partition.tag, GROUP, b"0", b"MKSTREAM"]
        replies: list[bytes] = []
        for _ in range(SETUP_TRIES):
            replies = []
            self.asked.door.run(self.ring.machines[0], make, replies.append)
            self.world.run(DDL_MS_MAX, partial(bool, replies))
            if replies and replies[0].startswith((OK, b"-BUSYGROUP")):
                return
        self.ring.complaints.append(f"{make}: {replies}")

    # ------------------------------------------------------------------ the storm

    def _client(self) -> None:
        living = self.ring.living()
        if not living:
            return
        random = self._random
        partition = random.choice(self.partitions)
        machine = random.choice(living)
        if random.random() < self._home_chance:
            machine = self._home(partition, living)
        if partition.workload is Workload.GROUP:
            change = transaction_of(random, self.asked)
            if random.random() < 0.2:
                self.asked.watch_and(machine, partition, change)
            else:
                self.asked.ask(machine, partition, change)
            return
        action = action_of(random, self.asked, partition)
        is_cql = partition.workload in TABLES
        if isinstance(action, Put) and not is_cql and random.random() < 0.3:
            self.asked.watch_and(machine, partition, action)
        else:
            self.asked.ask(machine, partition, action)

    def _probe(self, step: Step) -> None:
        """Write the first partition through one node, and read it through another."""
        partition, machines = self.partitions[0], self.ring.machines
        for machine, action in (
            (machines[step.others[0]], writing(self.asked, partition)),
            (machines[step.node], looking(partition)),
        ):
            if machine.serves:
                with suppress(StorageError):  # The door would close the connection.
                    self.asked.ask(machine, partition, action)
        for delay_ms in FORGIVING_MS:
            self._later(delay_ms, self._forgive)

    def _forgive(self) -> None:
        """Make a stalled leader eligible again at once, as if its stalls were minutes apart."""
        for machine in self.ring.living():
            if machine.node is not None:
                machine.node.groups.lead_losses = LeadLosses()
                machine.node.requests.round_trips.by_peer.clear()

    def _home(self, partition: Partition, living: list[Machine]) -> Machine:
        return next((m for m in self.ring.replicas(partition.tag) if m in living), living[0])

    # ------------------------------------------------------------------ afterwards

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        complaints = list(self.asked.complaints)
        if len(self.ring.living()) == len(self.ring.present):
            complaints += self._last_requests()
        for partition in self.partitions:
            complaints += self._judge_partition(partition)
        return complaints

    def _judge_partition(self, partition: Partition) -> list[str]:
        history = simplified(self.asked.operations(partition))
        if partition.workload in COLLECTIONS and (complaints := unconserved(history)):
            return [f"key {partition.tag!r}: {complaint}" for complaint in complaints]
        judged = linearizability.check(history, initial=partition.initial, steps_max=STEPS_MAX)
        # Too many unknown outcomes; count it as undecided.
        if judged.outcome is Outcome.GAVE_UP:
            self._undecided += 1
            return []
        return judged.complaints

    def _last_requests(self) -> list[str]:
        """Read, write and read every partition, through different nodes."""
        self.asked.is_open = False
        self.world.run(CLOCKS_MS)  # Peers reject frames from a clock that is too far ahead.
        self.world.run(LONGEST_WAIT_MS, lambda: not self._unanswered())
        complaints = [
            f"key {r.partition.tag!r}: {r.action} through node {r.through} was never answered"
            for r in self._unanswered()
        ]
        machines = self.ring.present
        now: list[Request] = []
        for turn in range(3):
            now = []
            for index, partition in enumerate(self.partitions):
                machine = machines[(index + 2 * turn) % len(machines)]
                action = looking(partition) if turn != 1 else writing(self.asked, partition)
                now.append(self.asked.ask(machine, partition, action))
            # A scan reads range after range, possibly each from a distant site.
            has_scans = any(self.asked.is_scan(request) for request in now)
            wait_ms = SCANS_MS_MAX if has_scans else ANSWER_MS_MAX
            self.world.run(wait_ms, lambda: not self._unanswered())
            complaints += [
                f"key {r.partition.tag!r}: after the liveness phase, {r.action} through node "
                f"{r.through}: {'answered late' if r.result is Result.ANSWER else r.result.value}"
                for r in now
                if r.result is not Result.ANSWER
                or (r.ended - r.began > ANSWER_MS_MAX * MS and not self.asked.is_scan(r))
            ]
        if not complaints:
            self.world.run(COMMITS_MS)
            self.world.run(REPAIR_MS_MAX, lambda: not self._rows(now))
            complaints = self._rows(now)
        return complaints

    def _unanswered(self) -> list[Request]:
        """List the unanswered requests whose coordinator has not crashed since."""
        machines = self.ring.machines
        return [
            r
            for r in self.asked.requests
            if r.result is Result.NOTHING
            and r.generation == machines[r.through].generation
            and not machines[r.through].is_gone
        ]

    def _rows(self, reads: list[Request]) -> list[str]:
        """Compare what all replicas' stores hold with what was read last."""
        complaints = []
        for read in reads:
            partition = read.partition
            if partition.workload in TABLES or partition.workload in COLLECTIONS:
                # These rows have another layout, and no answer reveals a counter's value.
                continue
            for machine in self.ring.replicas(partition.tag):
                held = _held(machine, partition)
                if held != read.answer:
                    complaints.append(
                        f"key {partition.tag!r}: {read.answer!r} was read, and node "
                        f"{machine.index} holds {held!r}"
                    )
        return complaints

    def _judge(self, healed_ms: float) -> Verdict:
        return self._counted(super()._judge(healed_ms))

    def _broken_off(self, error: Exception) -> Verdict:
        return self._counted(super()._broken_off(error))

    def counts(self) -> dict[str, int]:
        return {
            "writes": self.asked.count(Result.ANSWER, writes=True),
            "reads": self.asked.count(Result.ANSWER, writes=False),
            "refused": self.asked.count(Result.REFUSED),
            "undecided": self._undecided,
        }

    def _counted(self, verdict: Verdict) -> ConditionalVerdict:
        asked = self.asked
        counts = {result.value: asked.count(result) for result in Result}
        counts["undecided"] = self._undecided
        return ConditionalVerdict(
            verdict.seed,
            verdict.options,
            verdict.complaints,
            verdict.digest,
            acknowledged=asked.count(Result.ANSWER, writes=True),
            reads=asked.count(Result.ANSWER, writes=False),
            refused=asked.count(Result.REFUSED),
            healed_ms=verdict.healed_ms,
            counts=counts,
        )


class ScriptedConditionalPurges(Purged, ScriptedConditional):
    """A run of conditional writes with purges."""


def any_scripted(
    script: Script, *, parts: Parts | None = None, progress: Progress | None = None
) -> Scripted:
    """Set up a script's run with the clients that it needs. See `Scripted` for arguments."""
    if isinstance(script, ConditionalScript):
        kind = ScriptedConditionalPurges if script.purges else ScriptedConditional
        return kind(script, parts=parts, progress=progress)
    if isinstance(script, ServiceScript):
        storms = SERVICES[script.service]
        storm = storms.with_purges if script.purges else storms.plain
        return storm(script, parts=parts, progress=progress)
    if script.buckets:
        return BucketStorm(script, parts=parts, progress=progress)
    return scripted(script, parts=parts, progress=progress)


def _held(machine: Machine, partition: Partition) -> object:
    """Return what a machine stores for a partition, in the form of a read's answer."""
    node = machine.node
    assert node is not None
    prefix = prefix_of_tag(table_of(node).id, partition.tag)
    heads = [
        lasting_head_of(machine.store.get(prefix + suffix_of(key)) or b"")
        for key in partition.keys
    ]
    held = [None if head is None else head.value for head in heads]
    if partition.workload is Workload.GROUP:
        return tuple(map(bulk, held))
    value = held[0]
    return int(value) if value is not None and partition.is_number else value
