"""A node that returns serves nothing by a schema or by rights that changed while it was away.

`ANEL_STORM_SEEDS=0-199 pytest tests/simulation/test_return_storms.py` plays more seeds.
"""

import logging

import pytest

from anel.node.returning.absence import Absence
from anel.node.returning.outdated_programs import OutdatedPrograms
from tests.simulation.return_storm import Away, ReturnStorm
from tests.simulation.seeds import seeds

pytestmark = pytest.mark.sim

TRIES = 12  # Most seeds catch a planted bug, and its test ends with the first.


@pytest.fixture(autouse=True)
def quiet():
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


@pytest.mark.parametrize("seed", seeds(8))
def test_a_node_that_returns_serves_by_the_present_schema_and_rights(seed):
    storm = ReturnStorm(seed)
    assert storm.run() == []
    assert storm.seen["done"]
    assert storm.seen["refused"]


def _is_caught(way):
    lines = (line for seed in range(TRIES) for line in ReturnStorm(seed, [way]).run())
    return any("by the old rules" in line for line in lines)


@pytest.mark.parametrize("way", [Away.PAUSED, Away.SUSPENDED], ids=lambda way: way.name.lower())
def test_a_node_that_does_not_wait_is_caught(monkeypatch, way):
    monkeypatch.setattr(Absence, "postpones", lambda *_: False)
    assert _is_caught(way)


def test_peers_that_take_programs_from_before_the_return_are_caught(monkeypatch):
    monkeypatch.setattr(OutdatedPrograms, "start", lambda _: None)
    assert _is_caught(Away.CUT_OFF)
