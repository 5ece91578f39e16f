"""Counters in a ring whose nodes lose their disks one at a time, and prune all the while.

A storm of clients, each of which adds one to a counter or reads it, at any node. Messages are
late by up to seconds, nodes are killed, cut off, and lose everything they had on disk, with
never two at once. A counter tells exactly what went wrong: two additions with one answer, or an
answer below one that was given before.
"""

from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from random import Random

import pytest

from anel.data import row
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import ROW
from anel.errors import AnelError, OutcomeUnknown
from anel.internode.messages import MessageType
from anel.node.node import Node
from anel.paxos import unpruned
from anel.programs.program import Language, Moment, Outcome, Program
from anel.rounds import pruning
from anel.simulation.ring import Machine, Parts, SimulatedRing, table_of
from anel.simulation.world import CALM, MS, Weather, World, uncollected

SUFFIX = ROW + b"n"
CLIENTS = 8
KEYS = tuple(b"%d" % k for k in range(12))
STORM_MS = 12_000
CALM_MS = 60_000
NODES = 3


@dataclass(slots=True)
class Call:
    """One call of a client; times in nanoseconds."""

    key: bytes
    adds: bool
    began: int
    ended: int = 0
    answer: int | None = None
    is_unknown: bool = False


def prune_soon(patch: pytest.MonkeyPatch) -> None:
    """Shorten the delays of pruning, so that it overlaps with Paxos rounds in a short run."""
    for module in (unpruned, pruning):
        patch.setattr(module, "CALM_MS", 60)
        patch.setattr(module, "LATER_MS", 120)
    patch.setattr(pruning, "IDLE_MS", 30)


def evaluate(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Run `add` or `get` on a counter."""
    live = row.live(row.decode(rows.get(SUFFIX, b"")), moment.now_ms)
    cell = live.cells.get((b"value", b""))
    before = 0 if cell is None else int(cell.value)
    if payload == b"get":
        return Outcome(b"%d" % before)
    after = b"%d" % (before + 1)
    record = row.encode([row.cell(b"value", after, moment.timestamp)])
    return Outcome(after, ((SUFFIX, record),))


@dataclass
class AcceptorStorm:
    """One storm.

    Attributes:
        losses: How many disks were lost.
        pruned: How many states were pruned, as the nodes know that lived to the end.
    """

    seed: int
    prepare: Callable[[Node], None] = lambda _: None
    calls: list[Call] = field(default_factory=list)
    complaints: list[str] = field(default_factory=list)
    losses: int = 0
    pruned: int = 0

    def __post_init__(self) -> None:
        self.random = Random(self.seed)
        self.world = World(self.seed)
        self.ring = SimulatedRing(
            self.world, NODES, parts=Parts(prepare=self._prepare), agreement="rounds"
        )
        self._is_storm = True
        self._is_losing = False

    def _prepare(self, node: Node) -> None:
        if self.seed % 2:  # What was chosen stays accepted: the rows do not have it.
            node.handlers[MessageType.PAXOS_COMMIT] = lambda *_: None
        node.programs.register_evaluator(Language.RESP, evaluate)
        self.prepare(node)

    def play(self) -> list[str]:
        """Play it; tell what went wrong."""
        with uncollected():
            self.ring.start_all()
            for _ in range(CLIENTS):
                self._call_soon()
            self._trouble_soon()
            self._change_weather()
            self.world.run(STORM_MS)
            self._calm()
        for machine in self.ring.machines:
            assert machine.node is not None
            machine.node.stop()
        return self.complaints + judged(self.calls)

    def _calm(self) -> None:
        self._is_storm = False
        self.world.heal()
        self.world.weather = CALM
        for machine in self.ring.machines:
            self.ring.skew(machine.index, 0)
            if machine.node is None:
                self.ring.start(machine.index)
        if not self.world.run(CALM_MS, self._is_healed):
            self.complaints.append("not healed: " + ", ".join(map(_said, self.ring.machines)))
        for key in KEYS:
            for machine in self.ring.machines:
                self._call(machine, key, adds=False)
        self.world.run(10_000)
        self.pruned = sum(
            machine.node.acceptor.pruned
            for machine in self.ring.machines
            if machine.node is not None
        )

    def _is_healed(self) -> bool:
        return all(
            machine.serves
            and machine.node is not None
            and not machine.store.recovering
            and not machine.node.acceptor.has_lost
            for machine in self.ring.machines
        )

    # ------------------------------------------------------------------ clients

    def _call_soon(self) -> None:
        self.world.schedule(int(self.random.random() ** 3 * 60 * MS), self._call_somewhere)

    def _call_somewhere(self) -> None:
        living = self.ring.living()
        if not self._is_storm:
            return
        if not living:
            self._call_soon()
            return
        adds = self.random.random() < 0.8
        self._call(self.random.choice(living), self.random.choice(KEYS), adds=adds)

    def _call(self, machine: Machine, key: bytes, *, adds: bool) -> None:
        node = machine.node
        assert node is not None
        table = table_of(node)
        call = Call(key, adds, self.world.now_ns)
        self.calls.append(call)

        def done(answer: bytes | AnelError) -> None:
            call.ended = self.world.now_ns
            if isinstance(answer, bytes):
                call.answer = int(answer)
            else:
                call.is_unknown = isinstance(answer, OutcomeUnknown)
            self._call_soon()

        program = Program(
            Language.RESP,
            self.ring.prefix(table, key),
            (SUFFIX,),
            b"add" if adds else b"get",
            adds,
        )
        node.programs.run(
            table, program, ConsistencyLevel.SERIAL, ConsistencyLevel.QUORUM, done
        )
        # The client of a node that dies is never answered: another takes its place.
        self.world.schedule(4_000 * MS, lambda: None if call.ended else self._call_soon())

    # ------------------------------------------------------------------ trouble

    def _change_weather(self) -> None:
        if self._is_storm:
            late_ms = self.random.choice((5.0, 100.0, 3_000.0))
            late = self.random.choice((0.0, 0.05, 0.2))
            drop = self.random.choice((0.0, 0.01, 0.04))
            self.world.weather = Weather(drop=drop, late=late, late_ms_max=late_ms)
            self.world.schedule(700 * MS, self._change_weather)

    def _trouble_soon(self) -> None:
        if self._is_storm:
            self.world.schedule(int(self.random.random() * 600 * MS), self._trouble)

    def _trouble(self) -> None:
        if not self._is_storm:
            return
        machine, second, third = self.random.sample(self.ring.machines, 3)
        what = self.random.random()
        if self._is_losing or not self._is_healed():
            pass  # A refill needs all others.
        elif what < 0.6:
            self._lose(machine, second, third)
        elif what < 0.75:
            self._kill(machine, int(self.random.random() * 300))
        elif what < 0.9:
            self._part(machine, second, 400)
        else:
            self.ring.skew(machine.index, self.random.randint(-200_000, 200_000))
        self._trouble_soon()

    def _part(self, machine: Machine, other: Machine, duration_ms: int) -> None:
        """Cut a link, or hold all that is sent over it, for a while."""
        one, two = machine.settings.node, other.settings.node
        if self.random.random() < 0.5:
            self.world.clog(one, two, self.world.now_ns + duration_ms * MS)
            return
        for ends in ((one, two), (two, one)):
            self.world.cut(*ends)
            mend = partial(self.world.cut, *ends, cut=False)
            self.world.schedule(duration_ms * MS, mend)

    def _lose(self, machine: Machine, second: Machine, third: Machine) -> None:
        """Let a machine lose its disk, after times that only a second one shared with it.

        Later that one is out of reach, and what it alone remembers counts.
        """
        self.losses += 1
        self._is_losing = True
        self._part(third, machine, 300)
        self._part(third, second, 300)

        def strike() -> None:
            machine.store.rot_log()
            self._kill(machine, int(self.random.random() * 50))
            self._when_healed(part)

        def part() -> None:
            self._is_losing = False
            self._part(second, machine, 1_000)
            self._part(second, third, 1_000)

        self.world.schedule(300 * MS, strike)

    def _when_healed(self, then: Callable[[], None]) -> None:
        if self._is_healed():
            then()
        elif self._is_storm:
            self.world.schedule(20 * MS, lambda: self._when_healed(then))

    def _kill(self, machine: Machine, after_ms: int) -> None:
        self.ring.crash(machine.index)
        start = self.ring.start
        self.world.schedule(
            after_ms * MS,
            lambda: start(machine.index) if machine.node is None else None,
        )


def judged(calls: list[Call]) -> list[str]:
    """Tell what no counter could have answered."""
    complaints = []
    for key in KEYS:
        known = [call for call in calls if call.key == key and call.answer is not None]
        begun = sum(call.key == key and call.adds for call in calls)
        added = Counter(call.answer for call in known if call.adds)
        complaints += [
            f"{key!r}: {n} was answered {c} times" for n, c in added.items() if c > 1
        ]
        known.sort(key=lambda call: call.ended)
        for call in known:
            earlier = [each for each in known if each.ended < call.began]
            least = max((each.answer or 0 for each in earlier), default=0) + call.adds
            assert call.answer is not None
            if not least <= call.answer <= begun:
                before = least - call.adds
                complaints.append(
                    f"{key!r}: {call.answer} was answered, though {before} was before"
                )
    return complaints


def _said(machine: Machine) -> str:
    waits = "" if machine.node is None else machine.node.refill.waiting_for
    return f"node {machine.index} serves: {machine.serves}, waits for: {waits!r}"
