"""A Chord ring that nodes keep joining and leaving, with look-ups all the while.

Joins, leaves and look-ups each come as a Poisson process of its own. A look-up has failed when
the node it names is not the first member at or after the key at the moment it ends. Measured
look-ups mend no table, so that many of them see the same ring as few.
"""

from collections.abc import Callable
from dataclasses import dataclass
from random import Random

from anel.lab.chord.core import Settings
from anel.lab.chord.lookup import Outcome
from anel.lab.chord.rules import successor
from anel.lab.experiments.chord.chord_world import ChordRing
from anel.simulation.world import Weather, World, uncollected

NODES = 1_000
LATENCY = Weather(delay_ms_min=0, delay_ms_max=100)  # 50 ms on average, as in the paper.
LOOKUPS_PER_S = 100
DOORS = 3  # Members that a joiner knows.


@dataclass(slots=True)
class Tally:
    """What look-ups met.

    Attributes:
        lookups: How many ended.
        wrong: How many named a node that did not own the key.
        unanswered: How many named nobody.
        hops: To the key's predecessor, of all together.
        timeouts: Of all together.
    """

    lookups: int = 0
    wrong: int = 0
    unanswered: int = 0
    hops: int = 0
    timeouts: int = 0

    @property
    def failed(self) -> int:
        """All that did not find the owner."""
        return self.wrong + self.unanswered


class ChurningRing:
    """The ring, its comers and goers.

    Args:
        seed: Of all chance.
        rate: Joins a second, and as many leaves.
        is_graceful: Who leaves says so.
        settings: Of the machines.
        nodes: How many there are at first, and on average.
    """

    def __init__(
        self,
        seed: int,
        rate: float,
        *,
        is_graceful: bool,
        settings: Settings,
        nodes: int = NODES,
    ) -> None:
        self.world = World(seed)
        self.world.weather = LATENCY
        self.ring = ChordRing(self.world, settings)
        self.tally = Tally()
        self._random = Random(seed)
        self._rate = rate
        self._is_graceful = is_graceful
        self._bits = settings.bits
        self.ring.stand({self._random.getrandbits(self._bits) for _ in range(nodes)})

    def run(self, warm_s: int, measured_s: int) -> Tally:
        """Let it churn, then measure."""
        with uncollected():
            self._keep_on(self._rate, self._join)
            self._keep_on(self._rate, self._leave)
            self.world.run(warm_s * 1_000)
            self._keep_on(LOOKUPS_PER_S, self._look_up)
            self.world.run(measured_s * 1_000)
        return self.tally

    def _keep_on(self, rate: float, happen: Callable[[], None]) -> None:
        def next_time() -> None:
            self.world.schedule(int(self._random.expovariate(rate) * 1e9), now)

        def now() -> None:
            happen()
            next_time()

        next_time()

    def _join(self) -> None:
        doors = self._random.sample(self.ring.members(), DOORS)
        self.ring.join(self._random.getrandbits(self._bits), doors)

    def _leave(self) -> None:
        who = self._random.choice(self.ring.members())
        if self._is_graceful:
            self.ring.leave(who)
        else:
            self.ring.kill(who)

    def _look_up(self) -> None:
        key, source = (
            self._random.getrandbits(self._bits),
            self._random.choice(self.ring.members()),
        )

        def done(outcome: Outcome) -> None:
            tally = self.tally
            tally.lookups += 1
            tally.hops += outcome.hops
            tally.timeouts += outcome.timeouts
            if outcome.owner is None:
                tally.unanswered += 1
            elif outcome.owner.identifier != successor(self.ring.members(), key):
                tally.wrong += 1

        self.ring.machines[source].look_up(key, done, learns=False)
