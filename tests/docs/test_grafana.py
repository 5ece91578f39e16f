"""Every query of the Grafana dashboard selects series that a running node exports."""

import json
import re
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families

from anel.doors.http.metrics import METRICS
from anel.testing import cluster
from tests.kit import aws
from tests.kit.http import HttpClient
from tests.kit.kafka import Wire, checked
from tests.kit.kafka_groups import Member
from tests.kit.queues import Queue
from tests.process.kit.timeouts import long_timeouts
from tests.process.kit.waiting import wait_until

DASHBOARD = json.loads((Path(__file__).parents[2] / "deploy/grafana.json").read_text())
TARGETS = [target for panel in DASHBOARD["panels"] for target in panel.get("targets", ())]
SELECTOR = re.compile(r"(rate\()?(anel_\w+)\{([^}]*)\}")


@pytest.fixture(scope="module")
def series():
    """Return the kind and the label sets of each series, as Prometheus would store them."""
    with long_timeouts(), cluster(1, store="memory") as ring:
        (node,) = ring.nodes
        Queue(aws.connect(node.url("aws"), "sqs"))
        with Wire(node.address("kafka")) as wire:
            checked(Member(wire, "readers").commit(wire.create(), 0))

        def scrape():
            text = HttpClient(node).send("GET", "/metrics")[1].decode()
            return "anel_consumer_lag{" in text and text

        text = wait_until(scrape)
    added = {"instance": "", "process": ""}  # By Prometheus, and by a machine's first process.
    found = {  # This node has no functions.
        name: (metric.kind, [{**added, "function": ""}])
        for name, metric in METRICS.items()
        if metric.label == "function"
    }
    for family in text_string_to_metric_families(text):
        for sample in family.samples:
            labels = found.setdefault(sample.name, (family.type, []))[1]
            labels.append(added | sample.labels)
    return found


def check(target, series):
    expression = target["expr"]
    selectors = SELECTOR.findall(expression)
    assert 0 < len(selectors) == expression.count("anel_")
    groups = {
        name for by in re.findall(r"by \(([^)]*)\)", expression) for name in by.split(", ")
    }
    legend = set(re.findall(r"{{(\w+)}}", target.get("legendFormat", "")))
    assert legend <= groups or not expression.startswith(("sum", "max", "histogram"))
    assert ("le" in groups) == ("histogram_quantile" in expression)
    for rate, name, matchers in selectors:
        assert name in series
        kind, label_sets = series[name]
        assert bool(rate) == (kind != "gauge")
        wanted = dict(re.findall(r'(\w+)="([^"]*)"', matchers))
        assert any(
            wanted.items() <= labels.items() and groups | legend <= labels.keys()
            for labels in label_sets
        )


def test_every_query_fits_the_metrics(series) -> None:
    for target in TARGETS:
        check(target, series)


@pytest.mark.parametrize(
    "expression",
    [
        "anel_no_such_metric{}",
        'anel_nodes{state="gone"}',
        "rate(anel_hints{}[1m])",
        "sum by (protocol) (anel_connections{})",
        "histogram_quantile(0.5, sum by (door) (rate(anel_client_request_duration_seconds_bucket{}[1m])))",
    ],
)
def test_a_wrong_query_is_noticed(series, expression) -> None:
    with pytest.raises(AssertionError):
        check({"expr": expression}, series)
