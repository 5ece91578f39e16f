"""Scripts of conditional writes follow from their seed, and come in bursts."""

from dataclasses import replace
from itertools import pairwise

from anel.simulation.script import Fault, Kind
from anel.simulation.shrinking import with_steps
from anel.simulation.storms.conditional_script import CLIENTS_MAX, draw_conditional_script
from anel.simulation.workloads.conditional_clients import Workload


def test_a_seed_gives_one_script() -> None:
    assert draw_conditional_script(7) == draw_conditional_script(7)
    assert draw_conditional_script(7) != draw_conditional_script(8)


def test_what_is_given_is_not_drawn() -> None:
    script = draw_conditional_script(
        7, nodes=4, duration_ms=900, faults=(), workloads=(Workload.COUNT,)
    )
    assert script.options.nodes == 4
    assert [partition.workload for partition in script.partitions] == [Workload.COUNT]
    assert {step.kind for step in script.steps} == {Kind.CLIENT}
    assert all(step.at_ms < 1_000 for step in script.steps)
    assert "faults: none" in str(script)


def test_requests_are_bounded_and_most_meet_another() -> None:
    for seed in range(30):
        script = draw_conditional_script(seed)
        times = [step.at_ms for step in script.steps if step.kind is Kind.CLIENT]
        assert len(times) <= CLIENTS_MAX
        meet = sum(later - earlier < 20 for earlier, later in pairwise(times))
        assert meet > len(times) / 2


def test_seeds_differ_in_how_many_copies_there_are() -> None:
    scripts = [draw_conditional_script(seed) for seed in range(40)]
    assert {script.options.replication for script in scripts} == {3, 5}


def test_steps_can_be_left_out() -> None:
    script = draw_conditional_script(7, faults=tuple(Fault))
    fewer = with_steps(script, (0, 2))
    assert fewer.steps == (script.steps[0], script.steps[2])
    assert fewer == replace(script, steps=fewer.steps)
