"""Swarm storms keep every promise, do real work, and catch bugs that are planted in any port.

`python -m tools.soak swarm --seeds 1000` plays more; `anel sim --swarm --seed 7` shows one.
"""

from collections import Counter
from itertools import count, islice

import pytest

from anel.cli.lab.sim import SimOptions, sim
from anel.simulation.script import Kind
from anel.simulation.shrinking import shrink
from anel.simulation.storms.swarm_script import (
    CLIENTS_MAX,
    SETTINGS,
    Reshaping,
    draw_swarm_script,
)
from anel.simulation.storms.swarm_storm import storm_of
from tests.simulation import (
    test_dynamodb_bugs,
    test_kafka_bugs,
    test_queue_bugs,
    test_redis_bugs,
)
from tests.simulation.test_index_gaps import quiet  # noqa: F401 - A fixture.

CAUGHT_WITHIN = 8  # Storms that have the workload.


def scripts_where(holds, first):
    return islice(filter(holds, map(draw_swarm_script, count())), first)


def play(script):
    return storm_of(script).run()


def test_seeds_draw_every_feature_and_leave_each_out():
    scripts = [draw_swarm_script(seed) for seed in range(300)]
    seen = Counter(
        feature
        for script in scripts
        for feature in {*script.workloads, *script.settings, *(s.kind for s in script.steps)}
    )
    of_other_storms = {Kind.PROBE, Kind.PLACE, Kind.HUNG_DISK}
    of_other_storms |= {Kind.CUT_LINK, Kind.CUT_LINK_ONE_WAY}
    of_other_storms |= {Kind.READ_GLITCH, Kind.READ_OUTAGE, Kind.BAD_SECTOR}
    features = {*CLIENTS_MAX, *SETTINGS, *Kind} - of_other_storms
    assert {each for each in features if not 0 < seen[each] < 200} == {Kind.CLIENT}


@pytest.mark.parametrize("workload", CLIENTS_MAX)
def test_a_workload_keeps_every_promise_beside_others(workload):
    (script,) = scripts_where(lambda s: workload in s.workloads and len(s.workloads) > 2, 1)
    verdict = play(script)
    assert verdict.complaints == [], script.seed
    assert verdict.counts[f"done by {workload}"] > 0


def test_a_ring_of_three_grows_to_five_and_shrinks_back_while_it_purges():
    (script,) = scripts_where(
        lambda s: s.reshaping is Reshaping.THERE_AND_BACK and s.purges and not s.faults, 1
    )
    verdict = play(script)
    assert verdict.complaints == [], script.seed
    assert (verdict.counts["joined"], verdict.counts["left"]) == (2, 2)
    assert verdict.counts["purges"] > 0


def test_a_seed_replays_exactly():
    script = draw_swarm_script(5)
    assert play(script).digest == play(script).digest


@pytest.mark.parametrize(
    ("workload", "plant"),
    [
        ("transfers", test_redis_bugs.single_commands_pass_locks),
        ("redis", test_redis_bugs.keys_that_are_only_read_at_first_are_not_locked),
        ("dynamodb", test_dynamodb_bugs.index_misses_updates),
        ("queues", test_queue_bugs.groups_are_ignored),
        ("kafka", test_kafka_bugs.aborts_are_not_listed),
    ],
    ids=lambda value: getattr(value, "__name__", value),
)
def test_a_planted_bug_is_caught(monkeypatch, workload, plant):
    plant(monkeypatch)
    scripts = scripts_where(lambda script: workload in script.workloads, CAUGHT_WITHIN)
    complaints = (each for script in scripts for each in play(script).complaints)
    assert any(each.startswith(f"{workload}: ") for each in complaints)


def test_a_bad_storm_shrinks(monkeypatch):
    test_redis_bugs.single_commands_pass_locks(monkeypatch)
    scripts = scripts_where(lambda s: s.workloads == ("transfers",), CAUGHT_WITHIN)
    script, verdict = next((s, v) for s in scripts if (v := play(s)).complaints)
    assert len(shrink(script, verdict, play, plays_max=15).steps) <= len(script.steps) // 2


def test_the_command_tells_what_every_workload_did(capsys):
    script = draw_swarm_script(2)
    assert sim(SimOptions(seed=2, swarm=True, steps=tuple(range(len(script.steps))))) == 0
    printed = capsys.readouterr().out
    assert all(f"done by {workload}" in printed for workload in script.workloads)
    assert "again: anel sim --seed 2 --swarm --steps 0,1," in printed


def test_the_command_refuses_to_choose_what_the_seed_draws(capsys):
    assert sim(SimOptions(swarm=True, kafka=True)) == 2
    assert "only --nodes, --minutes and --faults" in capsys.readouterr().err
