"""A Chord ring in a storm: joins, leaves, deaths, loss and cuts; then a liveness phase."""

from itertools import pairwise
from random import Random

from anel.lab.chord.core import Settings
from anel.lab.chord.machine import ChordMachine
from anel.lab.experiments.chord.chord_world import ChordRing, contact_of, flaws
from anel.simulation.world import MS, NO_FAULTS, Weather, World

BRISK = Settings(
    bits=16,
    successors=4,
    period_min_ms=500,
    period_max_ms=1_500,
    timeout_ms=100,
    attempts=3,
    door_rounds=4,
)
SETTLE_ROUNDS = 60
RENEWED_MS = 5_000  # Two rounds, and time-outs.


def settle(ring: ChordRing) -> int:
    """Let the ring settle; how many seconds it took, SETTLE_ROUNDS when it did not."""
    for done in range(SETTLE_ROUNDS):
        if not flaws(ring):
            return done
        ring.world.run(1_000)
    return SETTLE_ROUNDS


class Storm:
    """One seed.

    Args:
        seed: Of all chance.
        drop: The chance that a message is lost, and that one comes twice.
        has_cuts: Single nodes are cut off, and the ring is cut in two.
        make: Another machine plants a bug.

    Attributes:
        wrong: What was not one ordered ring, on the way.
    """

    def __init__(
        self,
        seed: int,
        *,
        drop: float,
        has_cuts: bool = False,
        make: type[ChordMachine] = ChordMachine,
    ) -> None:
        self.world = World(seed)
        self.ring = ChordRing(self.world, BRISK, make)
        self.wrong: list[str] = []
        self._random = Random(seed)
        self._drop = drop
        self._has_cuts = has_cuts
        self._door = 0
        self._gone_ns: list[int] = []

    def play(self, steps: int) -> int:
        """Play so many steps, then the liveness phase; how long that took."""
        random, ring = self._random, self.ring
        nodes = random.sample(range(1 << 16), 12)
        self._door = nodes[0]
        ring.stand(nodes, doors=nodes[:1])
        self.world.weather = Weather(
            delay_ms_min=1, delay_ms_max=20, drop=self._drop, duplicate=self._drop
        )
        for _ in range(steps):
            self._disturb()
            self.world.run(random.randint(20, 900))
            self.wrong += one_ordered_ring(ring)
        self.world.heal()
        self.world.weather = NO_FAULTS
        return settle(ring)

    def _disturb(self) -> None:
        random, members = self._random, list(self.ring.members())
        if self._has_cuts:
            self._cut_or_heal(members)
        dice = random.random()
        if dice < 0.5 or len(members) < 8:
            new = random.getrandbits(16)
            if new not in self.ring.machines:
                self.ring.join(new, [self._door, *random.sample(members, 2)])
            return
        who = random.choice(members)
        if who == self._door or not self._may_go():
            return
        if dice < 0.7:
            self.ring.leave(who)
        else:
            self.ring.kill(who)

    def _may_go(self) -> bool:
        """Tell whether fewer went than a successor list is long, since lists were last renewed.

        That is what the rules may count on: where all successors of a node go at once, no rule
        helps it.
        """
        now_ns = self.world.now_ns
        self._gone_ns = [at for at in self._gone_ns if now_ns - at < RENEWED_MS * MS]
        if len(self._gone_ns) >= BRISK.successors - 1:
            return False
        self._gone_ns.append(now_ns)
        return True

    def _cut_or_heal(self, members: list[int]) -> None:
        random, dice = self._random, self._random.random()
        if dice < 0.1:
            self._cut([random.choice(members)], members)
        elif dice < 0.15:
            self._cut(random.sample(members, len(members) // 2), members)
        elif dice < 0.4:
            self.world.heal()

    def _cut(self, some: list[int], members: list[int]) -> None:
        for one in some:
            for other in members:
                if other not in some:
                    here, there = contact_of(one).node, contact_of(other).node
                    self.world.cut(here, there)
                    self.world.cut(there, here)


def one_ordered_ring(ring: ChordRing) -> list[str]:
    """List what breaks the one thing that must hold throughout: one ring, in order.

    Following each machine's first living successor from anywhere leads into one cycle, which
    goes around the circle once. Machines that hang on the cycle from outside, which joins
    cause, are no flaw.
    """
    members = ring.members()
    nexts: dict[int, int] = {}
    for node, machine in ring.machines.items():
        follow = machine.core.known.successors
        living = [each.identifier for each in follow if each.identifier in ring.machines]
        if living:
            nexts[node] = living[0]
        elif node in members and len(members) > 1:
            return [f"{node} has no living successor"]
    cycles = _cycles(nexts)
    if len(cycles) != 1:
        return [f"{len(cycles)} rings: {cycles}"] if len(members) > 1 else []
    turns = sum(left >= right for left, right in pairwise([*cycles[0], cycles[0][0]]))
    return [] if turns == 1 else [f"{turns} turns in one ring: {cycles[0]}"]


def _cycles(nexts: dict[int, int]) -> list[list[int]]:
    state: dict[int, int] = {}
    cycles = []
    for start in nexts:
        path, node = [], start
        while node in nexts and node not in state:
            state[node] = start
            path.append(node)
            node = nexts[node]
        if state.get(node) == start and node in path:
            cycles.append(path[path.index(node) :])
    return cycles
