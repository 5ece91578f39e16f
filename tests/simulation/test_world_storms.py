"""Storms with round trips of up to 300 ms, where several entries and pages are in flight."""

import logging

import pytest

from anel.raft.leading.in_flight import InFlight
from tests.simulation.seeds import seeds
from tests.simulation.storms.world_storm import world_storm

pytestmark = pytest.mark.sim
REGRESSIONS = {
    116: "a page was resent faster than a thin link carried its reply",
    131: "a slow attempt was retried too soon",
}


@pytest.fixture(autouse=True)
def quiet():
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


@pytest.mark.parametrize("seed", [*seeds(5), *REGRESSIONS])
def test_nothing_acknowledged_is_lost_across_the_world(seed):
    assert world_storm(seed).run().complaints == []


def test_an_entry_that_ignores_those_in_flight_is_caught(monkeypatch):
    monkeypatch.setattr(InFlight, "holders", lambda _: {})
    assert any(world_storm(seed).run().complaints for seed in range(0, 100, 5))
