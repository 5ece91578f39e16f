"""A script is drawn whole from its seed, and says in words what it is."""

from collections.abc import Callable
from functools import partial
from random import Random

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.simulation.script import (
    LEVELS_APART,
    TROUBLE,
    Fault,
    Kind,
    Script,
    Step,
    draw_script,
    with_changes,
)
from anel.simulation.world import Weather

SEEDS = range(60)


@pytest.mark.parametrize("draw", [draw_script, partial(draw_script, cql=True)])
def test_a_script_follows_from_its_seed_alone(draw: Callable[[int], Script]) -> None:
    assert draw(7) == draw(7)
    assert draw(7).steps != draw(8).steps


def test_steps_are_in_order_of_time_and_draw_from_numbers_of_their_own() -> None:
    for seed in SEEDS:
        script = draw_script(seed)
        times = [step.at_ms for step in script.steps]
        assert times == sorted(times)
        assert 0 <= times[0] <= times[-1] <= script.duration_ms
        numbers = [step.number for step in script.steps]
        assert len(set(numbers)) == len(numbers)


def test_what_is_given_is_not_drawn() -> None:
    script = draw_script(
        3,
        nodes=2,
        duration_ms=10_000,
        faults=(Fault.CRASHES,),
        level=ConsistencyLevel.ALL,
    )
    assert script.options.nodes == 2
    assert script.options.replication == 2
    assert script.options.level is ConsistencyLevel.ALL
    assert script.duration_ms == 10_000
    assert {step.kind for step in script.steps} <= {Kind.CLIENT, *TROUBLE[Fault.CRASHES]}


def test_a_script_without_faults_has_clients_only_and_clocks_that_agree() -> None:
    for seed in SEEDS:
        script = draw_script(seed, faults=())
        assert {step.kind for step in script.steps} == {Kind.CLIENT}
        assert script.options.skew_ms == 0
        assert script.options.weather.drop == 0
        assert script.sites == 1


def test_no_disk_is_damaged_where_one_replica_may_have_acknowledged_alone() -> None:
    damage = {Kind.ROT, Kind.ROTTEN_LOG}
    seen = 0
    for seed in SEEDS:
        script = draw_script(seed, faults=(Fault.DISK,))
        found = damage & {step.kind for step in script.steps}
        seen += bool(found)
        assert not found or script.options.level is ConsistencyLevel.QUORUM
    assert seen


def test_ranges_are_deleted_only_where_clocks_agree() -> None:
    for seed in SEEDS:
        for cql in (False, True):
            options = draw_script(seed, cql=cql).options
            assert not (options.range_delete and options.skew_ms)


def test_every_kind_of_step_says_what_it_does() -> None:
    words = {str(Step(0, kind, 1, 2, (0, 1), 400, 300.0)) for kind in Kind}
    assert len(words) == len(Kind)
    assert str(Step(0, Kind.CUT, 1, 2, (0, 1), 400)) == (
        "node 2 and node 0 and node 1 lose each other's messages for 400 ms"
    )
    assert (
        str(Step(0, Kind.CLOCK_JUMP, 1, 2, (), -450)) == "the clock of node 2 jumps to -450 ms"
    )


def test_weather_is_told_in_words() -> None:
    weather = Weather(drop=0.6, duplicate=0.05, delay_ms_max=5.0, late=0.01, late_ms_max=400.0)
    assert str(Step(0, Kind.WEATHER, 1, ms=2_000, weather=weather)) == (
        "for 2000 ms 60% of messages are lost, 5% of messages are duplicated, 1% of messages are "
        "up to 400 ms late, delays are up to 5 ms"
    )
    assert str(Step(0, Kind.WEATHER, 1, ms=50, weather=Weather())) == (
        "for 50 ms delays are up to 1 ms"
    )


def test_a_script_names_what_it_is_made_of() -> None:
    plain = str(draw_script(7, nodes=5, faults=tuple(Fault)))
    assert "5 nodes at " in plain
    assert "faults: network, crashes, disk, clocks, slowness" in plain
    assert "clients speak CQL" in str(draw_script(7, cql=True))
    assert "faults: none" in str(draw_script(7, faults=()))


def test_leaving_a_step_out_moves_no_other() -> None:
    script = draw_script(7)
    chosen = Random(1).sample(script.steps, 20)
    kept = [step for step in script.steps if step not in chosen]
    assert [step for step in draw_script(7).steps if step in kept] == kept


def test_some_changing_rings_stand_in_two_datacenters_and_copies_move_between_them() -> None:
    scripts = [with_changes(draw_script(seed, cql=True)) for seed in SEEDS]
    apart = [script for script in scripts if script.datacenters == 2]
    assert 10 < len(apart) < 40
    assert {len(script.locations()) for script in apart} == {2, 4}
    placed = [script for script in apart if script.is_placed]
    assert {script.options.level for script in placed} >= set(LEVELS_APART[1:])
    assert all(
        script.is_placed == any(step.kind is Kind.PLACE for step in script.steps)
        for script in scripts
    )


def test_in_a_changing_ring_disks_are_damaged_or_machines_die_for_good() -> None:
    damage, deaths = {Kind.ROT, Kind.ROTTEN_LOG}, {Kind.REPLACE, Kind.REMOVE}
    found = [{step.kind for step in with_changes(draw_script(seed)).steps} for seed in SEEDS]
    assert any(kinds & damage for kinds in found)
    assert any(kinds & deaths for kinds in found)
    assert not any(kinds & damage and kinds & deaths for kinds in found)
