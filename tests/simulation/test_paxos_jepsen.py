"""What Jepsen found in the conditional writes of others is looked for here, and is not there.

Each scenario names the report and what it found; its seed plays that workload under that
trouble. Every history must be linearizable, and besides what the report counted must add up.
(Scylla's lost inserts into sets, #7082, were of plain writes: `test_cql_storms.py` has these.)
"""

import logging
from collections.abc import Iterator
from typing import NamedTuple

import pytest

from anel.paxos.acceptor import Acceptor
from anel.simulation.checkers.sequential import Add, CompareAndSet, Get, Put
from anel.simulation.script import Kind, with_changes
from anel.simulation.storms.conditional_script import draw_conditional_script
from anel.simulation.storms.conditional_storm import ScriptedConditional, any_scripted
from anel.simulation.workloads.conditional_actions import QueuedCommand, Together
from anel.simulation.workloads.conditional_clients import Request, Result, Workload
from anel.simulation.world import Weather
from tests.simulation.test_paxos_bugs import Storm, read_of_replicas_that_disagree
from tests.simulation.test_paxos_cases import GROUP, Case

SEEDS = 1
MEMBERSHIP_SEEDS = (1, 2, 3)
PARTITIONS = (Kind.CUT, Kind.CUT, Kind.CUT_ONE_WAY, Kind.CRASH)
LOSSES = Weather(drop=0.1, duplicate=0.1, delay_ms_max=5.0)


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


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
HEALTHY = Storm((), workloads=(Workload.REGISTER, Workload.DHT), duel=True, home=0.0)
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
    drawn = draw_conditional_script(seed, workloads=(Workload.REGISTER,), agreement="rounds")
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


# Schedules that the reports' issues describe, step by step.


def round_half_done() -> Case:
    """One acceptor took a value; the others deny it, one sees it, the others look again."""
    case = Case()
    a, b, c, outer = case.a, case.b, case.c, case.outer
    case.ask(outer, Add(1))
    case.run_until_promised(a, b, c)
    for machine in (b, c):  # Promises still arrive; only a is asked to accept.
        case.world.cut(outer.settings.node, machine.settings.node)
    case.world.run(100)
    assert case.acceptor(a).state(case.prefix()).accepted_value is not None
    case.cut((a, b), (a, c), (a, outer))
    case.answered(b, Get(), 8_000)
    case.cut((a, b), (a, c), cut=False)
    case.cut((b, c))
    case.answered(a, Get(), 8_000)
    case.cut((b, c), cut=False)
    case.cut((a, b), (a, c))
    case.answered(b, Get(), 8_000)
    return case


def test_cassandra_12126_what_was_denied_or_seen_of_a_round_half_done_stays_so() -> None:
    """CASSANDRA-12126 and scylladb#6299: reads and failed conditions proposed nothing."""
    case = round_half_done()
    assert [r.result for r in case.clients.requests[1:]] == [Result.ANSWER] * 3
    assert case.is_linearizable


def test_cassandra_12126_is_caught_where_reads_merge_what_differs(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    read_of_replicas_that_disagree(monkeypatch)
    assert not round_half_done().is_linearizable


def test_scylla_2020_a_batch_half_accepted_is_finished_or_gone(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The commit of two keys reaches one replica; whoever reads sees both keys or none."""
    monkeypatch.setattr(Acceptor, "commit", lambda self, ask, done: None)
    case = Case(GROUP)
    both = Together((QueuedCommand(b"set", 0, b"1"), QueuedCommand(b"set", 1, b"2")))
    case.cut((case.outer, case.c))
    case.answered(case.outer, both)
    case.ring.crash(case.outer.index)
    looks = Together((QueuedCommand(b"get", 0), QueuedCommand(b"get", 1)))
    reads = [case.answered(machine, looks, 8_000) for machine in (case.c, case.b, case.a)]
    assert {read.result for read in reads} == {Result.ANSWER}
    assert case.is_linearizable


def test_riak_2013_of_several_first_puts_one_wins_and_all_are_told_which() -> None:
    case = Case()
    puts = [case.ask(m, CompareAndSet(None, n)) for n, m in enumerate(case.ring.machines)]
    case.world.run(3_000)
    assert sum(put.answer is True for put in puts) == 1
    later = case.answered(case.b, Put(9))
    assert later.result is Result.ANSWER
    assert case.is_linearizable
