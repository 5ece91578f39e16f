"""Storms of long faults that leave nodes half alive, in which the verdicts on health are checked.

Besides the short faults of any storm, disks hang or are very slow, single links are cut or lose
messages, and nodes stay dead, each for up to half a minute. Every node has a steady client of Redis
and of CQL (`tests.simulation.storms.health_verdicts`), and the promises of `CqlStorm` hold as well.

    python -m tools.soak health --seeds 500
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from random import Random

from anel.data.consistency import ConsistencyLevel
from anel.doors.resp.programs.payload import one_command
from anel.errors import RequestFailed
from anel.simulation.ring import Machine
from anel.simulation.script import Fault, Kind, Script, Step, draw_script
from anel.simulation.scripted import ScriptedCql
from anel.simulation.storm import Verdict
from anel.simulation.workloads.conditional_clients import (
    PROTOCOL,
    ConditionalClients,
    Workload,
    partition_of,
)
from anel.simulation.world import MS, Weather
from tests.simulation.storms.health_verdicts import HEALED_MS, VerdictChecker

DURATION_MS = 30_000
CLIENT_MS = 500
LOOK_MS = 1_000
KEYS = 40
LONG_MS = (14_000, 28_000)
SLOW_SYNC_MS = (1_000, 3_000, 6_000)
DROPS = (0.1, 0.3)
SHORT_FAULTS = (Fault.NETWORK, Fault.CRASHES, Fault.DISK, Fault.CLOCKS)
_FIRST_LONG_STEP = 1 << 33  # Above the numbers of the drawn steps.


class HealthStorm(ScriptedCql):
    """A scripted run with steady clients at every node.

    Attributes:
        verdicts: The checker.
    """

    def __init__(self, script: Script) -> None:
        super().__init__(script)
        self.verdicts = VerdictChecker(self.ring)
        self._redis = ConditionalClients(self.ring)
        self._steady = Random(script.seed ^ 0x4EA17)
        self._wrong_verdicts: list[str] = []
        self._trouble_of[Kind.HUNG_DISK] = self._hang_disk

    def _created(self) -> list[str]:
        return [*super()._created(), "CREATE TABLE IF NOT EXISTS storm.h (p int PRIMARY KEY)"]

    def _begin(self) -> None:
        super()._begin()
        self._repeat(LOOK_MS, self.verdicts.look)
        for machine in self.ring.machines:
            self._repeat(CLIENT_MS, partial(self._ask, machine))

    def _repeat(self, pause_ms: int, work: Callable[[], None]) -> None:
        def again() -> None:
            work()
            self._later(pause_ms, again)

        self._later(self._steady.random() * pause_ms, again)

    def _hang_disk(self, step: Step) -> None:
        self.ring.hang_disk(step.node)
        self._later(step.ms, partial(self.ring.mend_disk, step.node))

    def _ask(self, machine: Machine) -> None:
        if machine.node is None or not machine.serves or not self._knows(machine):
            return
        if machine.node.schema.table("storm", "h") is None:
            return
        key = self._steady.randrange(KEYS)
        insert = "INSERT INTO storm.h (p) VALUES ({});".format
        text = self._steady.choice(
            (
                "GET",
                "INCR",
                "INCR",
                insert(key),
                f"SELECT p FROM storm.h WHERE p = {key}",
                f"BEGIN BATCH {insert(key)} {insert(key + 1)} APPLY BATCH",
            )
        )
        end = self.verdicts.begin(machine, text)

        def done(outcome: object) -> None:
            end(isinstance(outcome, RequestFailed))

        if text in ("GET", "INCR"):
            partition, writes = partition_of(key, Workload.COUNT), text == "INCR"
            words = [text.encode(), partition.tag]
            payload = one_command(words, protocol=PROTOCOL, is_read=not writes)
            self._redis.submit(machine, partition, payload, done, writes=writes)
        else:
            self.cql.run(machine, text, done)

    def _play_liveness_phase(self) -> float:
        for machine in self.ring.machines:
            self.ring.mend_disk(machine.index)
        self.world.schedule(HEALED_MS * MS, self._judge_verdicts)
        return super()._play_liveness_phase()

    def _judge_verdicts(self) -> None:
        self.verdicts.look()
        self._wrong_verdicts = self.verdicts.complaints()

    def _judge(self, healed_ms: float) -> Verdict:
        verdict = super()._judge(healed_ms)
        self.world.run(max(0, HEALED_MS + 1 - (self.world.now_ns - self.liveness_ns) / MS))
        verdict.complaints += self._wrong_verdicts
        return verdict


def health_storm(seed: int) -> HealthStorm:
    """Draw a storm with up to three long faults; one in three has short ones too."""
    random = Random(seed ^ 0x4EA1)
    script = draw_script(
        seed,
        cql=True,
        duration_ms=DURATION_MS,
        faults=SHORT_FAULTS if seed % 3 == 2 else (),
        level=ConsistencyLevel.QUORUM,
    )
    # The steady clients are the load, so one in four of the others will do.
    steps = [
        each for each in script.steps if each.kind is not Kind.CLIENT or each.number % 4 == 0
    ]
    steps += (
        _long_fault(random, _FIRST_LONG_STEP + number, script.options.nodes)
        for number in range(random.choice((1, 1, 2, 2, 3)))
    )
    steps.sort(key=lambda step: (step.at_ms, step.number))
    options = replace(script.options, anti_entropy=True)
    return HealthStorm(replace(script, options=options, steps=tuple(steps)))


def _long_fault(random: Random, number: int, nodes: int) -> Step:
    node, other = random.sample(range(nodes), 2)
    step = partial(Step, round(random.uniform(1_000, 10_000), 3), number=number, node=node)
    ms = random.randint(*LONG_MS)
    return random.choice(
        (
            step(Kind.HUNG_DISK, ms=ms),
            step(Kind.HUNG_DISK, ms=ms),
            step(Kind.SLOW_SYNC, ms=ms, amount=random.choice(SLOW_SYNC_MS)),
            step(Kind.CUT, others=(other,), ms=ms),
            step(Kind.CUT, others=(other,), ms=ms),
            step(Kind.CUT_ONE_WAY, others=(other,), ms=ms),
            step(Kind.WEATHER, ms=ms, weather=Weather(drop=random.choice(DROPS))),
            step(Kind.CRASH, ms=ms),
        )
    )
