"""Experiments on overlays without structure keep what they promise."""

import pytest

from anel.lab.experiment import Bench, Experiment, Findings
from anel.lab.experiments.overlay import copies, joining


@pytest.mark.parametrize("experiment", [joining.EXPERIMENT, copies.EXPERIMENT])
def test_its_promises_hold(experiment: Experiment) -> None:
    findings = Findings()
    experiment.run(Bench(findings, quick=True, name=experiment.name))
    assert findings.broken == []
