"""The experiment churn-ring: its schedules, and what healing changes."""

from random import Random

import pytest

from anel.lab.experiment import Bench, Findings
from anel.lab.experiments.dynamo import churn_ring
from anel.lab.experiments.dynamo.churn_ring import HOUR_S, KEYS, NODES, Tally


@pytest.mark.parametrize(("lifetime_h", "count"), [(6, 16), (48, 2)])
def test_deaths_follow_from_the_lifetime_and_hit_running_machines(lifetime_h, count):
    deaths = churn_ring.random_deaths(Random(1), 12 * HOUR_S, lifetime_h)
    assert len({death.machine for death in deaths}) == len(deaths) == count
    for at_s, machine in deaths:
        assert machine < NODES or deaths[machine - NODES].at_s + HOUR_S < at_s


def test_the_checks_fail_for_a_ring_that_does_not_heal():
    findings = Findings()
    decayed = Tally(requests=100, served=80, complete=40)
    churn_ring.report_steady(Bench(findings), {"with healing": decayed})
    assert len(findings.broken) == 2


@pytest.mark.sim
def test_only_a_ring_that_heals_bears_steady_deaths():
    seconds = 4 * HOUR_S
    healed, decayed = churn_ring.play(1, churn_ring.steady_deaths(seconds), seconds).values()
    assert (healed.complete, healed.lost, healed.wrong) == (len(KEYS), 0, 0)
    assert healed.failed_percent() < 1 < decayed.failed_percent()
    assert decayed.complete < len(KEYS)
    assert decayed.wrong == 0
