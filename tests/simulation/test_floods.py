"""A ring whose work takes time slows down under a flood, and goes on serving.

`ANEL_STORM_SEEDS=0-499 pytest tests/simulation/test_floods.py` plays more seeds.
"""

import logging

import pytest

from anel.doors.kit.admission import Admission
from tests.kit.streams.flood import FloodStorm
from tests.simulation.seeds import seeds

pytestmark = pytest.mark.sim

TRIES = 16  # About every second seed catches the planted bug, and the test ends with the first.


@pytest.fixture(autouse=True)
def quiet():
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


@pytest.mark.parametrize("seed", seeds(6))
def test_a_flooded_ring_goes_on_serving(seed):
    storm = FloodStorm(seed)
    assert storm.run() == [], storm.options
    assert storm.flood.acknowledged() > 1_000


def test_doors_that_take_in_everything_are_caught(monkeypatch):
    monkeypatch.setattr(Admission, "_tighten", lambda self: None)
    lines = (line for seed in range(TRIES) for line in FloodStorm(seed).run())
    assert any("ended in doubt" in line for line in lines)
