"""The experiment runs, and finds what the chapter says."""

from unittest.mock import Mock

from anel.lab.experiment import Bench
from anel.lab.experiments.overlay.underlay import EXPERIMENT


def test_its_promises_hold() -> None:
    report = Mock()
    EXPERIMENT.run(Bench(report, quick=True, name="underlay"))
    held = [call.kwargs["holds"] for call in report.compare.call_args_list]
    assert held == [True, True]
