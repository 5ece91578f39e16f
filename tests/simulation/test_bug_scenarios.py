"""Each scenario passes as the code is and fails with its bug, whatever else the nodes say.

`ANEL_STORM_SEEDS=0-19` tries twenty variants of the harmless message.
"""

import logging

import pytest

from tests.kit.chatter import add_harmless_message
from tests.kit.ring import WholeRing
from tests.simulation.scenarios.bugs.all_bugs import BUGS
from tests.simulation.seeds import seeds

SCENARIOS = {bug.scenario.__name__: bug.scenario for bug in BUGS.values()}


@pytest.fixture(params=[None, *seeds(1)], ids=lambda n: "quiet" if n is None else f"chatter{n}")
def patch(request, monkeypatch):
    if request.param is not None:
        add_harmless_message(monkeypatch, request.param)
    logging.disable(logging.CRITICAL)
    yield monkeypatch
    logging.disable(logging.NOTSET)


@pytest.mark.parametrize("name", SCENARIOS)
def test_a_scenario_ends_well(name, patch):
    assert SCENARIOS[name](patch) == []


@pytest.mark.parametrize("name", BUGS)
def test_a_scenario_fails_with_its_bug(name, patch):
    bug = BUGS[name]
    bug.plant(patch)
    assert bug.sign in "\n".join(bug.scenario(patch))


def test_the_harmless_message_changes_what_a_seed_plays_and_harms_nothing(monkeypatch):
    quiet = WholeRing(rows=10)
    add_harmless_message(monkeypatch, 0)
    chatty = WholeRing(rows=10)
    assert chatty.world.now_ns != quiet.world.now_ns
    assert chatty.has_all()
    assert [chatty.node(index).malformed for index in range(3)] == [0, 0, 0]
