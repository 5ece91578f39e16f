"""onehop: news reach all, lateness is counted, and state grows as it should."""

from random import Random

import pytest

from anel.lab.experiment import Bench, Findings
from anel.lab.experiments.chord.chord_arrays import draw_ring
from anel.lab.experiments.dynamo import onehop
from anel.lab.experiments.dynamo.spreading import Spreading


def test_news_reach_everybody_in_a_few_periods() -> None:
    found = Spreading(100, 0.5, Random(1)).run(warm=20, periods=30)
    assert len(found.alls) >= 10
    assert 1 <= max(found.halves) <= max(found.alls) < 20
    assert found.bytes_sent > 0
    assert 0 < found.stale < 0.05


def test_more_changes_leave_more_unknown() -> None:
    few = Spreading(60, 0.1, Random(1)).run(warm=20, periods=40)
    many = Spreading(60, 2.0, Random(1)).run(warm=20, periods=40)
    assert many.stale > 3 * few.stale
    assert many.bytes_sent > few.bytes_sent


def test_without_changes_nothing_is_sent() -> None:
    found = Spreading(20, 0.0, Random(1)).run(warm=0, periods=5)
    assert (found.bytes_sent, found.stale, found.alls) == (0, 0, [])


def test_fingers_grow_with_the_logarithm_and_hops_are_half_of_it() -> None:
    bench = Bench(Findings(), quick=True, name="onehop")
    small, large = (draw_ring(Random(1), count) for count in (16, 256))
    known = [onehop.distinct_fingers(nodes, Random(2)) for nodes in (small, large)]
    assert 3 < known[1] - known[0] < 5
    assert onehop.mean_hops(bench, large, 400).mean == pytest.approx(4, abs=0.4)


def test_the_shorter_side_of_a_ring_is_a_quarter_of_it() -> None:
    assert onehop.mean_distance(100) == 25
    assert onehop.mean_distance(2) == 0.5
