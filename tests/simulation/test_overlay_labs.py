"""The labs of self-organisation in their quick form: every promise holds."""

import pytest

from anel.lab.experiment import Bench, Experiment, Findings
from anel.lab.experiments.overlay import hypercube, hypercube_exact, ring, torus, torus_3d

EXPERIMENTS = [lab.EXPERIMENT for lab in (torus, torus_3d, hypercube, hypercube_exact, ring)]


@pytest.mark.sim
@pytest.mark.parametrize("experiment", EXPERIMENTS, ids=lambda each: each.name)
def test_every_promise_of_a_quick_run_holds(experiment: Experiment) -> None:
    findings = Findings()
    experiment.run(Bench(findings, seed=2, quick=True, name=experiment.name))
    assert findings.broken == []
    assert any(comparison.holds for comparison in findings.comparisons)
