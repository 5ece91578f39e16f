"""The chapter's table holds on small networks already."""

from anel.lab.experiment import Bench, Findings
from anel.lab.experiments.overlay.structured_unstructured import EXPERIMENT


def test_its_promises_hold() -> None:
    findings = Findings()
    EXPERIMENT.run(Bench(findings, quick=True, name=EXPERIMENT.name))
    assert findings.broken == []
    assert len(findings.comparisons) == 3
