"""Conditional writes on three nodes, with faults that strike while entries are only in journals.

The other storms draw each fault by itself, and seldom meet these few milliseconds.
"""

from collections.abc import Iterator
from dataclasses import replace
from random import Random
from typing import Any

from anel.simulation.script import Fault, Kind, Step
from anel.simulation.storms.conditional_script import draw_conditional_script
from anel.simulation.storms.conditional_storm import any_scripted
from anel.simulation.workloads.conditional_clients import Workload

type Event = tuple[float, Kind, dict[str, Any]]
"""A time within a round, and the kind and the further fields of its `Step`."""

NODES = range(3)
ROUNDS, ROUND_MS = 5, 1_500
CLIENTS, CLIENTS_MS = 20, 120  # At the beginning of each round.
DOWN_MS = 100


def power_cut_during_slow_syncs(random: Random) -> Iterator[Event]:
    for node in NODES:
        yield 0, Kind.SLOW_SYNC, {"node": node, "ms": CLIENTS_MS, "amount": 80.0}
    yield random.uniform(20, CLIENTS_MS), Kind.POWER_CUT, {"ms": DOWN_MS}


def restart_after_losing_the_lead(random: Random) -> Iterator[Event]:
    node = random.choice(NODES)
    others = tuple(each for each in NODES if each != node)
    yield 20, Kind.CUT, {"node": node, "others": others, "ms": 700}
    yield random.uniform(800, 1_000), Kind.CRASH, {"node": node, "ms": DOWN_MS}


def death_while_a_follower_is_behind(random: Random) -> Iterator[Event]:
    node, behind = random.sample(NODES, 2)
    at_ms = random.uniform(20, CLIENTS_MS)
    cut_ms = at_ms - random.uniform(1, 15)
    yield cut_ms, Kind.CUT_ONE_WAY, {"node": node, "others": (behind,), "ms": 50}
    yield at_ms, Kind.CRASH, {"node": node, "ms": 600}


STRIKES = (
    power_cut_during_slow_syncs,
    restart_after_losing_the_lead,
    death_while_a_follower_is_behind,
)


def journal_storm(seed: int) -> list[str]:
    """Return the complaints of a seed."""
    script = draw_conditional_script(
        seed,
        nodes=len(NODES),
        faults=(Fault.CRASHES,),
        workloads=(Workload.COUNT,),
    )
    random = Random(seed)
    steps: list[Step] = []
    for start_ms in range(300, ROUNDS * ROUND_MS, ROUND_MS):
        clients: list[Event] = [
            (random.uniform(0, CLIENTS_MS), Kind.CLIENT, {}) for _ in range(CLIENTS)
        ]
        for at_ms, kind, fields in (*clients, *random.choice(STRIKES)(random)):
            steps.append(Step(round(start_ms + at_ms, 3), kind, len(steps), **fields))
    steps.sort(key=lambda step: (step.at_ms, step.number))
    script = replace(script, duration_ms=ROUNDS * ROUND_MS, steps=tuple(steps))
    return any_scripted(script).run().complaints
