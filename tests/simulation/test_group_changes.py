"""Rings change, purge and lose disks under storms of conditional writes.

`ANEL_STORMS=200 pytest tests/simulation/test_group_changes.py` plays more of them.
"""

import logging
import os
from collections.abc import Callable, Iterator
from dataclasses import replace

import pytest

from anel.simulation.script import Kind, Step, with_changes, with_purges
from anel.simulation.shrinking import with_steps
from anel.simulation.storm import Verdict
from anel.simulation.storms.conditional_script import ConditionalScript, draw_conditional_script
from anel.simulation.storms.conditional_storm import ScriptedConditional, any_scripted
from anel.simulation.workloads.conditional_clients import COLLECTIONS
from tests.kit.ring import WAIT_MS, WholeRing
from tests.simulation.seeds import seeds

SEEDS = int(os.environ.get("ANEL_STORMS", "2"))
REGRESSIONS = {
    308: "a damaged record ended a node for good",
    411: "a leader told clients of its damaged disk",
}


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def drawn(seed: int) -> ConditionalScript:
    return draw_conditional_script(seed, nodes=4, duration_ms=4_000)


def purging(seed: int) -> ConditionalScript:
    return with_purges(drawn(seed))


def changing(seed: int) -> ConditionalScript:
    return with_changes(drawn(seed))


def changing_and_purging(seed: int) -> ConditionalScript:
    return with_changes(purging(seed))


def changing_and_purging_cql(seed: int) -> ConditionalScript:
    drawn = draw_conditional_script(seed, nodes=4, duration_ms=4_000, cql=True)
    return with_changes(with_purges(drawn))


@pytest.mark.parametrize(
    "script", [purging, changing, changing_and_purging, changing_and_purging_cql]
)
@pytest.mark.parametrize("seed", seeds(SEEDS))
def test_a_storm_breaks_no_promise(
    script: Callable[[int], ConditionalScript], seed: int
) -> None:
    assert any_scripted(script(seed)).run().complaints == []


@pytest.mark.parametrize("seed", REGRESSIONS)
def test_what_a_seed_once_found_stays_mended(seed: int) -> None:
    script = changing(seed) if seed == 308 else drawn(seed)
    assert any_scripted(script).run().complaints == [], REGRESSIONS[seed]


def test_a_newcomer_that_lags_behind_the_log_passes_on_all_rows_of_its_ranges() -> None:
    script = with_steps(changing_and_purging_cql(2716127253), (4, 117, 142, 193, 195))
    assert any_scripted(script).run().complaints == []


def test_a_newcomer_opens_the_ranges_of_a_keyspace_that_began_before_its_first_view() -> None:
    assert any_scripted(changing_and_purging_cql(5000132)).run().complaints == []


def test_purges_go_on_beside_a_group_whose_last_member_never_heard_of_its_seal() -> None:
    script = draw_conditional_script(
        563, nodes=4, duration_ms=4_500, workloads=tuple(COLLECTIONS)
    )
    assert any_scripted(with_purges(script)).run().complaints == []


def test_a_node_leaves_groups_of_which_a_member_lost_its_disk() -> None:
    town = WholeRing(5, rows=8)
    town.world.run(1_000)
    town.ring.lose_disk(1)
    assert town.world.run(WAIT_MS, lambda: not town.ring.machines[1].store.recovering)
    town.leave(0)
    town.becomes(1, 2, 3, 4)


def test_the_liveness_phase_waits_for_an_alter_keyspace_that_is_not_decided_yet() -> None:
    """Until the ring's log has decided it, the ring looks healed."""

    class Watched(ScriptedConditional):
        def _judge(self, healed_ms: float) -> Verdict:
            views = [machine.node.ring.view for machine in self.ring.machines if machine.node]
            assert all(view.epoch > 1 and view.change is None for view in views)
            return super()._judge(healed_ms)

    script = draw_conditional_script(1, nodes=4, duration_ms=500, faults=())
    steps = (Step(script.duration_ms - 1, Kind.PLACE, 1),)
    run = Watched(replace(script, steps=steps, changes=True, datacenters=2, sites=4))
    assert run.run().complaints == []
