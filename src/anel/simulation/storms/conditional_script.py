"""The script of a storm of conditional writes.

Clients come in bursts, because only concurrent requests contend. Half of the faults strike
during or just after a burst, while requests are in flight. As in `script.py`, steps are
independent of each other, so that a failing run can be shrunk.
"""

from dataclasses import dataclass, replace
from random import Random

from anel.data.consistency import ConsistencyLevel
from anel.simulation.script import TROUBLE, Fault, Kind, Script, Step, draw_step
from anel.simulation.storm import Options, draw_options
from anel.simulation.storms.link_stalls import with_link_stalls
from anel.simulation.workloads.conditional_clients import (
    COLLECTIONS,
    TABLES,
    Partition,
    Workload,
    partition_of,
)
from anel.simulation.world import Weather

NODES = 5
DURATION_MS = (3_000, 6_000, 12_000)
BURSTS_EVERY_MS = (100, 300, 800)
BURST_MAX = 12  # The most requests in one burst.
SPREAD_MS = (2.0, 20.0, 80.0)  # The time within which the requests of a burst begin.
CLIENTS_MAX = 250  # Per storm, so that histories can be checked quickly.
TROUBLE_EVERY_MS = (200, 500, 1_500)
AFTER_BURST_MS = 40.0
CQL = tuple(TABLES)
WORKLOADS = tuple(each for each in Workload if each not in CQL and each not in COLLECTIONS)
PAUSES_MS = (0, 0, 0, 7_000, 16_000)  # In mid-run, so that groups fall idle and purges can run.
STALLED = 0.5  # Share of storms with network faults that end with `link_stalls`.
DAMAGE = (Kind.ROT, Kind.ROTTEN_LOG)
DAMAGE_FROM = 3  # Replicas needed to survive two disk losses in a row.


@dataclass(frozen=True, slots=True)
class ConditionalScript(Script):
    """The plan of a run of conditional writes.

    Attributes:
        partitions: The partitions that clients contend for.
        home: The chance that a client asks the partition's first replica.
    """

    partitions: tuple[Partition, ...] = ()
    home: float = 0.0

    def __str__(self) -> str:
        options = self.options
        kinds = ", ".join(partition.workload.value for partition in self.partitions)
        sites = "one site" if self.sites == 1 else f"{self.sites} sites"
        parts = [
            f"{options.nodes} nodes at {sites}, replication {options.replication}",
            f"{self.duration_ms / 1000:g} s, {self.clients_per_s:g} requests/s in bursts",
            f"partitions: {kinds}",
            f"faults: {', '.join(self.faults) or 'none'}",
            f"clocks off by {options.skew_ms} ms",
        ]
        return "; ".join(parts)


def draw_conditional_script(
    seed: int,
    *,
    nodes: int | None = None,
    duration_ms: int | None = None,
    faults: tuple[Fault, ...] | None = None,
    workloads: tuple[Workload, ...] | None = None,
    cql: bool = False,
    copies: int | None = None,
) -> ConditionalScript:
    """Draw a run from its seed; arguments that are given override the random choices.

    Args:
        faults: The allowed categories of faults; empty for none.
        workloads: The workload of each partition.
        cql: Clients speak CQL.
        copies: The replication factor.
    """
    random = Random(seed ^ 0xBA110)
    drawn = draw_options(seed)
    if faults is None:
        faults = tuple(fault for fault in Fault if random.random() < 0.6) or tuple(Fault)
    if workloads is None:
        kinds = CQL if cql else WORKLOADS
        workloads = tuple(random.choice(kinds) for _ in range(random.choice((1, 1, 2, 3))))
    duration_ms = duration_ms or random.choice(DURATION_MS)
    sites = random.choice((1, 1, 1, 1, 2, 4)) if Fault.NETWORK in faults else 1
    count = nodes or NODES
    options = replace(
        drawn,
        nodes=count,
        replication=copies or min(random.choice((3, 3, 3, 5)), count),
        operations=0,
        level=ConsistencyLevel.QUORUM,
        skew_ms=drawn.skew_ms if Fault.CLOCKS in faults else 0,
        shared=False,
        weather=drawn.weather if Fault.NETWORK in faults else Weather(),
        ties=False,
        anti_entropy=True,
    )
    pause_ms = random.choice(PAUSES_MS)
    bursts_ms = _bursts(random, duration_ms, pause_ms)
    duration_ms += pause_ms
    clients = _clients(random, bursts_ms)
    steps = clients + _trouble(random, options, faults, (duration_ms, bursts_ms))
    script = ConditionalScript(
        seed,
        options,
        faults,
        duration_ms,
        round(len(clients) * 1000 / duration_ms, 1),
        min(sites, count),
        first_copy=False,
        cql=False,
        steps=tuple(sorted(steps, key=lambda step: (step.at_ms, step.number))),
        partitions=tuple(partition_of(*each) for each in enumerate(workloads)),
        home=random.choice((0.0, 0.5, 0.9)),
    )
    if options.replication > 1 and Fault.NETWORK in faults and random.random() < STALLED:
        return with_link_stalls(script, script.partitions[0].tag)
    return script


def _bursts(random: Random, duration_ms: int, pause_ms: int) -> list[float]:
    every_ms = random.choice(BURSTS_EVERY_MS)
    times = []
    at_ms = 0.0
    while (at_ms := at_ms + random.expovariate(1 / every_ms)) < duration_ms:
        times.append(at_ms if at_ms < duration_ms / 2 else at_ms + pause_ms)
    return times


def _clients(random: Random, bursts_ms: list[float]) -> list[Step]:
    spread_ms = random.choice(SPREAD_MS)
    times = [
        burst_ms + random.random() * spread_ms
        for burst_ms in bursts_ms
        for _ in range(random.randint(1, BURST_MAX))
    ]
    return [
        Step(round(at_ms, 3), Kind.CLIENT, number)
        for number, at_ms in enumerate(times[:CLIENTS_MAX])
    ]


def _trouble(
    random: Random, options: Options, faults: tuple[Fault, ...], when: tuple[int, list[float]]
) -> list[Step]:
    duration_ms, bursts_ms = when
    is_safe = options.replication >= DAMAGE_FROM
    kinds = [
        kind for fault in faults for kind in TROUBLE[fault] if is_safe or kind not in DAMAGE
    ]
    if not kinds:
        return []
    every_ms = random.choice(TROUBLE_EVERY_MS)
    steps: list[Step] = []
    for _ in range(duration_ms // every_ms):
        at_ms = random.random() * duration_ms
        if bursts_ms and random.random() < 0.5:
            at_ms = random.choice(bursts_ms) + random.random() * AFTER_BURST_MS
        number = (1 << 32) + len(steps)
        kind = random.choice(kinds)
        steps.append(draw_step(random, (round(at_ms, 3), number), kind, options.nodes))
    return steps
