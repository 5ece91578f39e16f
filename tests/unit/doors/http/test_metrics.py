"""The catalogue of metrics: every one is explained and named by Prometheus's rules."""

import re
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families

from anel.doors.http.endpoints import GETS, POSTS
from anel.doors.http.inspection.routes import ROUTES
from anel.doors.http.metrics import METRICS, render
from anel.doors.kit.backlog import FIGURES_PER_SLICE
from anel.flow import drained

DOCS = Path(__file__).parents[4] / "docs" / "reference"


def test_the_page_names_only_metrics_that_exist() -> None:
    named = set(re.findall(r"`(anel_[a-z_]+)(?:\{\w+\})?`", (DOCS / "http.md").read_text()))
    assert "anel_ready" in named
    assert named <= METRICS.keys()


def test_every_metric_says_what_it_means() -> None:
    assert [name for name, metric in METRICS.items() if not metric.meaning.endswith(".")] == []


def test_every_endpoint_is_documented() -> None:
    text = (DOCS / "http.md").read_text()
    for path in (*GETS, *ROUTES):
        assert f"GET {path}" in text
    for path in POSTS:
        assert f"POST {path}" in text


def test_names_follow_prometheus() -> None:
    for name, metric in METRICS.items():
        assert re.fullmatch(r"anel_[a-z_]+", name)
        assert name.endswith("_total") == (metric.kind == "counter")
        assert metric.meaning.endswith(".")


def test_a_measure_that_nobody_described_is_not_rendered() -> None:
    with pytest.raises(KeyError):
        drained(render([("anel_unheard_of", "", 1.0)]))


def test_many_samples_are_written_in_slices_below_one_heading() -> None:
    samples = [("anel_consumer_members", (f'"{n}\n',), n) for n in range(1_050)]
    assert len(list(render(samples))) == 1_050 // FIGURES_PER_SLICE
    text = drained(render(samples))[1].decode()
    families = text_string_to_metric_families(text)
    [family] = (each for each in families if each.name == "anel_consumer_members")
    assert [(s.name, (s.labels["group"],), s.value) for s in family.samples] == samples
