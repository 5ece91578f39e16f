"""Under test: a passed node returns, and nothing deleted returns with it (CORRECTNESS 33).

`python -m tools.soak passing --seeds 1000` plays many more storms, and counts what they did.
"""

import pytest

from anel.node.passed_node import PassedNode
from tests.process.kit.evidence import by_length
from tests.simulation.seeds import seeds
from tests.simulation.storms.passing_storm import passing_storm

FOUND_BUGS = (
    15,  # An old image of a disk went unnoticed while its rows were still being counted.
    42,  # A new disk took its fence from the passed node, and was never refilled.
)
TRIES = 8  # Most seeds catch the planted bug, and the test ends with the first that does.


@pytest.mark.parametrize("seed", [*seeds(by_length(3, 200)), *FOUND_BUGS])
def test_a_passed_node_returns_and_every_promise_is_kept(seed):
    assert passing_storm(seed).run().complaints == []


def test_a_storm_notices_a_node_that_keeps_its_rows(monkeypatch):
    async def keep(*_):
        pass

    monkeypatch.setattr(PassedNode, "_remove", keep)
    verdicts = (passing_storm(seed).run() for seed in range(TRIES))
    assert any("was purged" in each for verdict in verdicts for each in verdict.complaints)
