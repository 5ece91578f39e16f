"""Plays a script step by step, lets the ring recover, and checks it like any storm.

    scripted       sets up a script's run, with plain or CQL clients
    verdict        the checks of a storm, and also: all ring views are equal, all nodes see
                   each other as alive, no message was malformed, and every request ended

Source: FoundationDB's and TigerBeetle's simulators for the method.
"""

import traceback
from collections.abc import Callable
from functools import partial
from pathlib import PurePath
from random import Random
from typing import TypedDict

from anel.data.consistency import ConsistencyLevel
from anel.errors import AnelError, DiskFailed, StorageError, Unconfirmed
from anel.ring.ring_view import Location, RingView
from anel.simulation.checkers.promises import Promises
from anel.simulation.ring import PLAIN, Machine, Parts, SimulatedRing, view_of
from anel.simulation.script import CHANGES, WAN_MS, Kind, Script, Step
from anel.simulation.storm import Storm, Verdict
from anel.simulation.storms.cql_storm import CqlStorm
from anel.simulation.storms.purge_storm import Purged
from anel.simulation.workloads.changing import Changing
from anel.simulation.world import MS, NO_FAULTS, uncollected

DDL_MS_MAX = 20_000
RETRY_MS = 1_000
RESTART_MS = 50
# Between sites 162 ms apart, about three ranges move per second.
CHANGING_LIVENESS_MS_MAX = 900_000
QUIET_MS = 15_000  # Longer than the timeout of any request.
type Progress = Callable[[float], None]


class Setup(TypedDict, total=False):
    """The arguments of `Scripted` besides its script."""

    parts: Parts | None
    progress: Progress | None
    ring: SimulatedRing | None


class Scripted(Storm):
    """One run of a script.

    Args:
        progress: Called periodically with the fraction of the storm that has been played.
        ring: Another storm's ring, on which this run only supplies clients and their checker.

    Attributes:
        played: Descriptions of the faults and ring changes, each with its virtual time in ns.
        began_ns: When the storm began.
        liveness_ns: When the storm ended; 0 until then.
    """

    quiet_ms = QUIET_MS

    def __init__(
        self,
        script: Script,
        *,
        parts: Parts | None = None,
        progress: Progress | None = None,
        ring: SimulatedRing | None = None,
    ) -> None:
        self.script = script
        super().__init__(script.seed, options=script.options, parts=parts, ring=ring)
        self.played: list[tuple[int, str]] = []
        self._progress = progress or (lambda _: None)
        self.began_ns = 0
        self.liveness_ns = 0
        self.ring.routing = script.routing
        self._changing = Changing(
            self.ring,
            script.options.replication,
            script.locations(),
            # At LOCAL_QUORUM, a datacenter's only replica may hold the only copy of a write.
            may_lose=script.options.level is ConsistencyLevel.QUORUM
            and script.options.replication >= 3
            and not script.is_placed,
        )
        self._held_until_ns = 0  # Clogged links hold messages until this time.
        self._trouble_of: dict[Kind, Callable[[Step], None]] = {
            Kind.WEATHER: self._change_weather,
            Kind.CUT: self._cut_both_ways,
            Kind.CUT_ONE_WAY: self._cut_one_way,
            Kind.CUT_LINK: self._cut_both_ways,
            Kind.CUT_LINK_ONE_WAY: self._cut_one_way,
            Kind.CLOG: self._clog,
            Kind.CRASH: self._kill,
            Kind.POWER_CUT: self._cut_power,
            Kind.SLOW_NODE: self._slow_node,
            Kind.STALL: self._stall,
            Kind.SLOW_SYNC: self._slow_sync,
            Kind.FAILED_SYNC: self._fail_sync,
            Kind.FULL_DISK: self._fill_disk,
            Kind.ROT: self._rot,
            Kind.ROTTEN_LOG: self._rot_log,
            Kind.BAD_SECTOR: self._rot,
            Kind.READ_GLITCH: self._glitch,
            Kind.READ_OUTAGE: self._fail_reads,
            Kind.CLOCK_JUMP: self._jump,
            Kind.CLOCK_STEP: self._step_clocks,
        }

    def _ring_view(self) -> RingView | None:
        return view_of(self.world, self.options.nodes, locations=self._locations())

    def _locations(self) -> list[Location]:
        """Assign locations round-robin, so that every datacenter gets a node."""
        places = self.script.locations()
        return [places[index % len(places)] for index in range(self.options.nodes)]

    def run(self) -> Verdict:
        """Play the script and the liveness phase, then check. A node's exception is a complaint."""
        with uncollected():
            try:
                return self._run()
            except Exception as error:  # noqa: BLE001 - whatever it is, the run has found it.
                return self._broken_off(error)

    def _broken_off(self, error: Exception) -> Verdict:
        frame = traceback.extract_tb(error.__traceback__)[-1]
        place = PurePath(frame.filename).parts[-3:]  # The same wherever Anel is installed.
        where = f"{'/'.join(place)}:{frame.lineno}, {frame.name}"
        history = self.clients.history
        return Verdict(
            seed=self.seed,
            options=self.options,
            complaints=[f"the run crashed: {type(error).__name__}: {error} ({where})"],
            digest=self.world.digest,
            acknowledged=history.acknowledged(),
            reads=len(history.reads),
            refused=history.unavailable + history.timeouts,
            healed_ms=0.0,
        )

    def _run(self) -> Verdict:
        options, ring, world = self.options, self.ring, self.world
        nodes = [machine.settings.node for machine in ring.machines]
        if self.script.sites > 1:
            sites = {node: index % self.script.sites for index, node in enumerate(nodes)}
            world.place(sites, WAN_MS)
        skew_us = options.skew_ms * 1000
        for machine in ring.machines:
            ring.skew(machine.index, self._random.randint(-skew_us // 2, skew_us // 2))
        ring.start_all()
        self._begin()
        if self.script.first_copy:
            self._use_first_copy()
        world.weather = options.weather
        self.began_ns = world.now_ns
        if self.script.changes:
            self.liveness_ms_max = CHANGING_LIVENESS_MS_MAX
            self._changing.start()
            self.clients.promises = Promises(self.ring)
        for step in self.script.steps:
            world.run(step.at_ms - (world.now_ns - self.began_ns) / MS)
            self._progress(step.at_ms / self.script.duration_ms)
            self._play(step)
        world.run(self.script.duration_ms - (world.now_ns - self.began_ns) / MS)
        healed_ms = self._play_liveness_phase()
        return self._judge(healed_ms)

    def _use_first_copy(self) -> None:
        answers: list[AnelError | None] = []
        node = self.ring.machines[0].node
        assert node is not None
        node.schema.alter_keyspace(PLAIN, first_copy=True, done=answers.append)
        assert self.world.run(DDL_MS_MAX, lambda: bool(answers) and self.ring.has_one_schema())
        # The answer is Unconfirmed if a node was not known yet; all nodes have the change by
        # now.
        assert answers == [None] or isinstance(answers[0], Unconfirmed)

    # ------------------------------------------------------------------ steps

    def _play(self, step: Step) -> None:
        self._random = Random(self.script.seed << 34 ^ step.number)
        if step.kind is Kind.CLIENT:
            try:
                self._client()
            except StorageError as error:  # The door would close the connection.
                self.played.append((self.world.now_ns, f"a client is refused: {error}"))
            return
        if step.kind in (*CHANGES, Kind.SHRINK):
            told = self._changing.play(step, self._random)
            self.played.append((self.world.now_ns, told))
            return
        if step.kind is Kind.PLACE:
            told = self._changing.place(self._random)
            self.played.append((self.world.now_ns, told))
            return
        self.played.append((self.world.now_ns, str(step)))
        self._trouble_of[step.kind](step)

    def _later(self, ms: float, what: Callable[[], None]) -> None:
        def still() -> None:
            if self._is_storm:
                what()

        self.world.schedule(int(ms * MS), still)

    def _change_weather(self, step: Step) -> None:
        assert step.weather is not None
        self.world.weather = weather = step.weather

        def clear() -> None:
            if self.world.weather is weather:
                self.world.weather = self.options.weather

        self._later(step.ms, clear)

    def _links(self, step: Step) -> list[tuple[int, int]]:
        return [(step.node, other) for other in step.others]

    def _cut_links(
        self, links: list[tuple[int, int]], ms: int, *, may_relay: bool = False
    ) -> None:
        nodes = [machine.settings.node for machine in self.ring.machines]
        cut = self.world.cut_link if may_relay else self.world.cut
        for source, destination in links:
            cut(nodes[source], nodes[destination])

        def mend() -> None:
            for source, destination in links:
                cut(nodes[source], nodes[destination], cut=False)

        self._later(ms, mend)

    def _cut_one_way(self, step: Step) -> None:
        self._cut_links(
            self._links(step), step.ms, may_relay=step.kind is Kind.CUT_LINK_ONE_WAY
        )

    def _cut_both_ways(self, step: Step) -> None:
        links = self._links(step)
        links += [(other, node) for node, other in links]
        self._cut_links(links, step.ms, may_relay=step.kind is Kind.CUT_LINK)

    def _clog(self, step: Step) -> None:
        nodes = [machine.settings.node for machine in self.ring.machines]
        until_ns = self.world.now_ns + step.ms * MS
        self._held_until_ns = max(self._held_until_ns, until_ns)
        for source, destination in self._links(step):
            self.world.clog(nodes[source], nodes[destination], until_ns)

    def _start_after(self, machine: Machine, ms: float) -> None:
        def start() -> None:
            if (
                machine.node is not None
                or machine.is_gone
                or machine.index in self._changing.doomed
            ):
                return
            try:
                self.ring.start(machine.index)
            except StorageError:  # The disk is full; an operator would try again later.
                self.ring.crash(machine.index)
                self._start_after(machine, RETRY_MS)
            else:
                self.played.append((self.world.now_ns, f"node {machine.index} starts"))

        self._later(ms, start)

    def _kill(self, step: Step) -> None:
        self.ring.crash(step.node)
        self._start_after(self.ring.machines[step.node], step.ms)

    def _cut_power(self, step: Step) -> None:
        self.ring.crash_all()
        for machine in self.ring.machines:
            self._start_after(machine, self._random.random() * step.ms)

    def _slow_node(self, step: Step) -> None:
        env = self.ring.machines[step.node].env
        if env is not None:
            env.slow(int(step.amount * MS))
            self._later(step.ms, lambda: env.slow(0))

    def _stall(self, step: Step) -> None:
        env = self.ring.machines[step.node].env
        if env is not None:
            env.stall(step.ms * MS)

    def _slow_sync(self, step: Step) -> None:
        machine = self.ring.machines[step.node]
        machine.sync_ms = step.amount

        def mend() -> None:
            machine.sync_ms = 0.0

        self._later(step.ms, mend)

    def _fail_sync(self, step: Step) -> None:
        machine = self.ring.machines[step.node]
        machine.store.fail_syncs = DiskFailed("simulated fsync failure")
        # The next fsync fails soon or never, because a crash replaces the store.
        self._start_after(machine, 1_000 + step.ms)

    def _fill_disk(self, step: Step) -> None:
        machine = self.ring.machines[step.node]
        store = machine.store
        store.is_full = True

        def mend() -> None:
            store.is_full = False
            if machine.store is store and store.has_refused:
                self.ring.crash(step.node)  # As an operator would, after freeing space.
                self._start_after(machine, RESTART_MS)

        self._later(step.ms, mend)
        self._start_after(machine, step.ms)

    def _may_lose(self, step: Step) -> bool:
        """Return whether another disk may be damaged; only one can be refilled at a time.

        The ring's log must also keep a majority of its voters, or it stops permanently. A voter
        that lost its disk counts again once a node other than the step's target knows that it
        may vote.
        """
        may = not self.ring.lost_voters(self.ring.machines[step.node]) and not any(
            machine.store.recovering or machine.store.is_rotten
            for machine in self.ring.machines
        )
        if not may:
            self.played.append(
                (self.world.now_ns, "skipped, because another disk is being refilled")
            )
        may = may and self.ring.machines[step.node].node is not None
        may = may and not self._changing.needs_every_voter
        self.ring.has_lost_a_disk = self.ring.has_lost_a_disk or may
        return may

    def _rot(self, step: Step) -> None:
        if self._may_lose(step):
            store = self.ring.machines[step.node].store
            store.rot_some(self._random, is_unreadable=step.kind is Kind.BAD_SECTOR)

    def _glitch(self, step: Step) -> None:
        self.ring.has_unreadable_only_copy = self.ring.replication == 1
        store = self.ring.machines[step.node].store
        store.glitch(int(step.amount), has_bad_bytes=self._random.random() < 0.5)

    def _fail_reads(self, step: Step) -> None:
        self.ring.has_unreadable_only_copy = self.ring.replication == 1
        machines = [self.ring.machines[index] for index in (step.node, *step.others)]

        def switch(*, is_down: bool) -> None:
            for machine in machines:
                machine.store.fail_reads(is_down=is_down)

        switch(is_down=True)
        self._later(step.ms, partial(switch, is_down=False))

    def _rot_log(self, step: Step) -> None:
        if self._may_lose(step):
            self.ring.machines[step.node].store.rot_log()
            self._kill(step)

    def _jump(self, step: Step) -> None:
        self.ring.skew(step.node, step.ms * 1000)

    def _step_clocks(self, step: Step) -> None:
        machines = self.ring.machines if step.others else [self.ring.machines[step.node]]
        for machine in machines:
            self.ring.skew(machine.index, int(step.amount) * 1000)
            # Each clock is corrected at a different time.
            ms = step.ms * self._random.uniform(1, 1.5)
            self._later(ms, partial(self.ring.skew, machine.index, 0))

    # -------------------------------------------------------- the liveness phase

    def _play_liveness_phase(self) -> float:
        world, ring = self.world, self.ring
        self._is_storm = False
        self.liveness_ns = world.now_ns
        world.heal()
        world.weather = NO_FAULTS
        for machine in ring.present:
            machine.sync_ms = 0.0
            machine.store.is_full = False
            machine.store.fail_syncs = None
            machine.store.fail_reads(is_down=False)
            if machine.store.has_refused:
                ring.crash(machine.index)  # The liveness phase starts it again.
            if machine.env is not None:
                machine.env.slow(0)
            if machine.store.is_rotten:  # A scrub would find the damage eventually; do it now.
                machine.store.rot_log()
        return super()._play_liveness_phase()

    def _may_start(self, machine: Machine) -> bool:
        return machine.index not in self._changing.doomed

    def _is_healed(self) -> bool:
        if not self._is_at_rest():
            return False
        # A held message may be half of a batch, whose arrival would start a replay.
        is_delivered = self.world.now_ns > self._held_until_ns
        is_changed = self._changing.is_done and not self.ring.lost_voters()
        is_tidy = is_changed and not self._has_unowned_rows()
        return is_delivered and is_tidy and super()._is_healed() and not self._disagreements()

    def _has_unowned_rows(self) -> bool:
        """Return whether a node still has rows of ranges that it lost in a ring change."""
        nodes = [machine.node for machine in self.ring.present if machine.node is not None]
        return self.script.changes and not all(node.unowned_rows.is_clean for node in nodes)

    def _disagreements(self) -> list[str]:
        """Return complaints about nodes that are unhealthy or have a wrong view of the ring."""
        machines = [machine for machine in self.ring.present if machine.node is not None]
        nodes = [machine.node for machine in machines if machine.node is not None]
        complaints = []
        for machine, node in zip(machines, nodes, strict=True):
            if machine.env is not None and machine.env.busy_until_ns > self.world.now_ns:
                complaints.append(f"node {node.settings.node!r} stands still")
            if not (node.ring.is_formed and nodes[0].ring.is_formed):
                complaints.append("a node has no ring")
            elif node.ring.view.change is not None:
                complaints.append(f"the ring is still changing: {node.ring.view.change.what}")
            elif node.ring.view != nodes[0].ring.view:
                complaints.append(f"node {node.settings.node!r} has another view of the ring")
            if len(node.membership.live_peers()) != len(self.ring.present) - 1:
                complaints.append(f"node {node.settings.node!r} considers live nodes dead")
            if node.store.recovering:
                complaints.append(f"node {node.settings.node!r} is still being refilled")
            if machine.store.must_restart or machine.store.triage.unreadable:
                complaints.append(f"node {node.settings.node!r} runs on a damaged disk")
        return complaints

    def _judge(self, healed_ms: float) -> Verdict:
        verdict = super()._judge(healed_ms)
        self.world.run(self.quiet_ms)
        verdict.complaints += self._disagreements()
        verdict.complaints += self.ring.violations
        for machine in self.ring.present:
            node = machine.node
            if node is not None and node.malformed:
                verdict.complaints.append(
                    f"node {machine.index} dropped {node.malformed} malformed messages"
                )
        verdict.digest = self.world.digest
        return verdict


class ScriptedCql(Scripted, CqlStorm):
    """A scripted run with CQL clients; at LOCAL_QUORUM they all use one datacenter."""

    def _coordinators(self) -> list[Machine]:
        living = super()._coordinators()
        if self.options.level is not ConsistencyLevel.LOCAL_QUORUM:
            return living
        local = self.ring.machines[0].settings.location.datacenter
        return [each for each in living if each.settings.location.datacenter == local]


class ScriptedPurges(Purged, Scripted):
    """A scripted run with purges."""


class ScriptedCqlPurges(Purged, ScriptedCql):
    """A scripted run with CQL clients and purges."""


def scripted(
    script: Script, *, parts: Parts | None = None, progress: Progress | None = None
) -> Scripted:
    """Set up a script's run with the clients that it needs. See `Scripted` for arguments."""
    kinds = (ScriptedPurges, ScriptedCqlPurges) if script.purges else (Scripted, ScriptedCql)
    return kinds[script.cql](script, parts=parts, progress=progress)


def play_script(script: Script, *, parts: Parts | None = None) -> Verdict:
    return scripted(script, parts=parts).run()
