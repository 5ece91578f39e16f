"""Only a lasting trend gives a forecast, which knows its cause."""

import pytest

from anel.limits import MIB
from anel.node.health.disk_trend import DiskTrend


def trend_of(minutes, written_mib, own_share=0.0):
    trend = DiskTrend()
    for second in range(0, 60 * minutes + 1, 20):
        written = written_mib(second) * MIB
        trend.add(second * 10**9, 10**12 - written, int(own_share * written))
    return trend


@pytest.mark.parametrize("at_s", [20, 500, 1_190])
def test_one_large_file_is_no_trend(at_s):
    trend = trend_of(20, lambda second: 5_000 * (second >= at_s) + second // 100)
    assert trend.full_in_s(1_000 * MIB) == -1


def test_a_short_trend_forecasts_only_the_near_future():
    assert trend_of(4, int).full_in_s(600 * MIB) == -1
    assert trend_of(6, int).full_in_s(600 * MIB) == 600
    assert trend_of(6, int).full_in_s(10_000 * MIB) == -1
    assert trend_of(31, int).full_in_s(100_000 * MIB) == 100_000


@pytest.mark.parametrize(("share", "percent"), [(0, 0), (0.25, 25), (2, 100), (-1, 0)])
def test_the_store_knows_its_share_of_the_filling(share, percent):
    assert trend_of(6, int, share).own_percent == percent
