"""What Jepsen found in the conditional writes of others is looked for here, and is not there.

Each scenario names the report and what it found; its seed plays that workload under that
trouble. Every history must be linearizable, and besides what the report counted must add up.
(Scylla's lost inserts into sets, #7082, were of plain writes: `test_cql_storms.py` has these.)
"""

import logging
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import cache
from random import Random
from typing import NamedTuple

import pytest

from anel.simulation.checkers.sequential import Add, CompareAndSet, Get
from anel.simulation.script import Kind, Step, draw_step, with_changes
from anel.simulation.storms.conditional_script import ConditionalScript, draw_conditional_script
from anel.simulation.storms.conditional_storm import ScriptedConditional, any_scripted
from anel.simulation.workloads.conditional_clients import Request, Result, Workload
from anel.simulation.world import NO_FAULTS, Weather

SEEDS = 1
MEMBERSHIP_SEEDS = (1, 2, 3)
PARTITIONS = (Kind.CUT, Kind.CUT, Kind.CUT_ONE_WAY, Kind.CRASH)
LOSSES = Weather(drop=0.1, duplicate=0.1, delay_ms_max=5.0)


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


@dataclass(frozen=True)
class Storm:
    """A storm of one kind.

    Attributes:
        kinds: Of the trouble.
        weather: All the time.
        workloads: What clients do.
        every_ms: How often trouble comes, about.
        home: The chance that a client asks the first replica.
        requests: How many.
    """

    kinds: tuple[Kind, ...]
    weather: Weather = NO_FAULTS
    workloads: tuple[Workload, ...] = (Workload.COUNT,)
    every_ms: int = 100
    home: float = 0.5
    requests: int = 200

    def script(self, seed: int) -> ConditionalScript:
        drawn = draw_conditional_script(
            seed,
            nodes=3,
            duration_ms=3_000,
            faults=(),
            workloads=self.workloads,
        )
        random = Random(seed)
        times = [random.random() * 3_000 for _ in range(self.requests)]
        clients = [Step(round(at, 3), Kind.CLIENT, n) for n, at in enumerate(times)]
        trouble = []
        count = 3_000 // self.every_ms if self.kinds else 0
        for number in range(1 << 32, (1 << 32) + count):
            when = round(random.random() * 3_000, 3), number
            step = draw_step(random, when, random.choice(self.kinds), 3)
            trouble.append(replace(step, ms=step.ms if step.ms < 500 else 50))
        steps = sorted(clients + trouble, key=lambda step: (step.at_ms, step.number))
        return replace(
            drawn,
            options=replace(drawn.options, weather=self.weather),
            steps=tuple(steps),
            home=self.home,
        )


class Report(NamedTuple):
    """One finding.

    Attributes:
        found: What, by whom.
        storm: Where it is looked for.
    """

    found: str
    storm: Storm


COUNTED = Storm(PARTITIONS, LOSSES, workloads=(Workload.COUNT,))
COMPARED = Storm(PARTITIONS, LOSSES, workloads=(Workload.REGISTER,))
OVERWRITTEN = Storm(PARTITIONS, LOSSES, workloads=(Workload.NUMBER,))
TOGETHER = Storm(PARTITIONS, LOSSES, workloads=(Workload.GROUP,), every_ms=200, requests=80)
HEALTHY = Storm((), workloads=(Workload.REGISTER, Workload.DHT), home=0.0)
FIRST_PUTS = Storm(PARTITIONS, LOSSES, workloads=(Workload.DHT,))

REPORTS = {
    "cassandra-2013-lost-updates": Report(
        "read, change and write by last-write-wins loses updates", OVERWRITTEN
    ),
    "cassandra-2013-counters": Report("counters count too much and too little", COUNTED),
    "cassandra-2013-lightweight-transactions": Report(
        "of acknowledged compare-and-sets of 2.0.0 some per cent were lost", COMPARED
    ),
    "cassandra-2013-batches-not-isolated": Report(
        "readers see one half of what was written together", TOGETHER
    ),
    "riak-2013-last-write-wins": Report(
        "most acknowledged writes were lost even with a lock service and all copies asked",
        OVERWRITTEN,
    ),
    "redis-sentinel-2013": Report(
        "more than half of the acknowledged writes were thrown away after a partition",
        FIRST_PUTS,
    ),
    "redis-raft-2020-stale-reads": Report(
        "stale and aborted reads, split-brain, lost updates", COMPARED
    ),
    "scylla-2020-split-brain-in-healthy-clusters": Report(
        "two compare-and-sets of one value both applied, without any fault", HEALTHY
    ),
    "scylla-2020-aborted-reads": Report(
        "a read saw what a failed conditional write had written", FIRST_PUTS
    ),
    "scylla-2020-missing-rows-in-batches": Report(
        "a conditional batch was applied in part", TOGETHER
    ),
    "scylla-2020-plain-writes-beside-conditional-ones": Report(
        "writes without a condition were not isolated from those with one", OVERWRITTEN
    ),
}


@cache
def played(storm: Storm, seed: int) -> ScriptedConditional:
    run = ScriptedConditional(storm.script(seed))
    assert run.run().complaints == []
    return run


@pytest.mark.parametrize("name", REPORTS)
def test_what_jepsen_found_is_not_there(name: str) -> None:
    for seed in range(SEEDS):
        run = played(REPORTS[name].storm, seed)
        assert run.asked.count(Result.ANSWER) > 30, "the storm let hardly anything happen"


@pytest.mark.parametrize("seed", MEMBERSHIP_SEEDS)
def test_scylla_2020_no_split_brain_after_membership_changes(seed: int) -> None:
    """Nodes join, leave and are replaced while two clients compare and set one value."""
    drawn = draw_conditional_script(seed, workloads=(Workload.REGISTER,))
    run = any_scripted(with_changes(drawn))
    assert run.run().complaints == []
    first = run.ring.machines[: run.options.nodes]
    assert list(run.ring.present) != first, "the ring did not change"
    assert isinstance(run, ScriptedConditional)
    assert run.asked.count(Result.ANSWER) > 30, "the storm let hardly anything happen"


def last_read(requests: list[Request]) -> object:
    return [r for r in requests if isinstance(r.action, Get)][-1].answer


@pytest.mark.parametrize("seed", range(SEEDS))
def test_a_counter_is_between_what_was_acknowledged_and_what_may_have_happened(
    seed: int,
) -> None:
    requests = played(COUNTED, seed).asked.requests
    added = [r for r in requests if isinstance(r.action, Add)]
    sure = sum(r.result is Result.ANSWER for r in added)
    perhaps = sum(r.result in (Result.UNKNOWN, Result.NOTHING) for r in added)
    value = last_read(requests)
    assert isinstance(value, int)
    assert sure <= value <= sure + perhaps
    assert perhaps > 0, "nothing was ever unknown"


@pytest.mark.parametrize("seed", range(SEEDS))
def test_no_two_compare_and_sets_replace_one_value(seed: int) -> None:
    requests = played(HEALTHY, seed).asked.requests
    replaced = [
        (r.partition.tag, r.action.expected)
        for r in requests
        if isinstance(r.action, CompareAndSet)
        and r.answer is True
        and r.action.expected is not None
    ]
    assert len(replaced) == len(dict.fromkeys(replaced)) > 0
