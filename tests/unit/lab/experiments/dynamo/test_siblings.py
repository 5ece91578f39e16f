"""The experiment on versions of carts."""

from anel.lab.experiment import Bench, Findings
from anel.lab.experiments.dynamo import siblings


def test_robots_make_conflicts_and_people_none() -> None:
    findings = Findings()
    bench = Bench(findings, quick=True, name="siblings")
    people, robots = (
        siblings.visit_carts(bench.random(str(share)), 300, share) for share in (0, 0.2)
    )
    assert people.percent(1) == 100
    assert robots.percent(1) < 100
    assert people.failures == robots.failures == 0
