"""Storms of plain reads and writes: the ordinary one, and kinds for bugs that it rarely meets."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from anel.data.consistency import ConsistencyLevel
from anel.simulation.checkers.promises import Promises
from anel.simulation.script import TROUBLE, Fault, Kind, draw_script
from anel.simulation.scripted import Scripted, scripted
from anel.simulation.storm import Storm, draw_options, play
from anel.simulation.world import MS, Weather

LOOK_MS = 5

type Play = Callable[[int], list[str]]


def ordinary(seed: int) -> list[str]:
    return play(seed).complaints


def of_options(**chosen: Any) -> Play:
    def run(seed: int) -> list[str]:
        return Storm(seed, options=replace(draw_options(seed), **chosen)).run().complaints

    return run


QUORUM = ConsistencyLevel.QUORUM
with_clocks_apart = of_options(
    level=QUORUM, skew_ms=300, expiring=0.8, delete=0.0, range_delete=0.0, ties=False
)
with_clocks_that_jump_at_restarts = of_options(
    level=QUORUM,
    skew_ms=300,
    crash=0.05,
    restart=0.1,
    ties=False,
    range_delete=0.0,
    anti_entropy=True,
)
with_deleted_ranges = of_options(
    level=QUORUM, shared=True, range_delete=0.3, skew_ms=0, ties=False, delete=0.1
)
with_scans = of_options(level=QUORUM, scan=0.5, keys=30)
with_hints_alone = of_options(
    level=QUORUM,
    crash=0.0,
    power_cut=0.0,
    cut=0.05,
    anti_entropy=False,
    operations=500,
    keys=30,
    weather=Weather(drop=0.3),
)
with_late_messages = of_options(
    level=QUORUM,
    crash=0.1,
    restart=1.0,
    anti_entropy=True,
    weather=Weather(drop=0.2, late=0.3, late_ms_max=400),
)


def with_lost_disks(seed: int) -> list[str]:
    script = draw_script(
        seed, nodes=3, duration_ms=20_000, faults=(Fault.DISK, Fault.NETWORK), level=QUORUM
    )
    steps = [
        replace(step, kind=Kind.ROTTEN_LOG, ms=50) if step.kind in TROUBLE[Fault.DISK] else step
        for step in script.steps
        if step.kind is not Kind.WEATHER
    ]
    options = replace(script.options, keys=30, weather=Weather(drop=0.1))
    run = scripted(replace(script, steps=tuple(steps), options=options))
    judge_each_refill(run)
    return run.run().complaints


def judge_each_refill(run: Scripted) -> None:
    """Look for what was acknowledged whenever a store counts again.

    Nothing else mends replicas before: no hints, no comparisons.
    """
    promises = run.clients.promises = Promises(run.ring)
    run.ring.hints_bytes_max = 0
    recovering: dict[int, bool] = {}

    def look() -> None:
        run.world.schedule(LOOK_MS * MS, look)
        is_whole = not any(machine.store.recovering for machine in run.ring.machines)
        for machine in run.ring.living():
            assert machine.node is not None
            is_recovering = bool(machine.store.recovering)
            if recovering.get(machine.index) and not is_recovering:
                promises.judge(machine.node, f"node {machine.index} was refilled")
            recovering[machine.index] = is_recovering
            machine.node.anti_entropy.only_sweeps = not (is_whole and run.liveness_ns)

    run.world.schedule(LOOK_MS * MS, look)
