"""No read by an index misses an acknowledged row or shows one that matches no more, in any storm.

`ANEL_SEED=7 pytest tests/simulation/test_index_storms.py` plays one seed of each kind.
"""

import os
from collections.abc import Callable

import pytest

from anel.coordinator import index_page
from anel.coordinator.merged_page import MergedPage
from anel.simulation.script import Script, draw_script, with_changes, with_purges
from anel.simulation.storms.purge_storm import Purged
from anel.simulation.storms.swarm_storm import ScriptedIndexes
from tests.simulation.test_index_gaps import quiet  # noqa: F401 - A fixture.

SEEDS = 2  # Of each kind.
CAUGHT_BY = 3  # In so many a planted bug is noticed.
KINDS: dict[str, Callable[[int], Script]] = {
    "plain": lambda seed: draw_script(seed, cql=True),
    "purged": lambda seed: with_purges(draw_script(seed, cql=True)),
    "changing": lambda seed: with_changes(draw_script(seed, cql=True)),
}


class PurgedIndexes(Purged, ScriptedIndexes):
    pass


def complaints(kind: str, seed: int) -> list[str]:
    storm = PurgedIndexes if kind == "purged" else ScriptedIndexes
    return storm(KINDS[kind](seed)).run().complaints


@pytest.mark.parametrize("kind", KINDS)
def test_indexes_keep_every_promise_in_a_storm(kind: str) -> None:
    chosen = os.environ.get("ANEL_SEED")
    for seed in [int(chosen)] if chosen else range(SEEDS):
        assert complaints(kind, seed) == [], f"seed {seed}"


def test_leaving_out_rows_on_which_replicas_differ_is_caught(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def read_none(services, read, extents, done):
        done([MergedPage([], None)] * len(extents))

    monkeypatch.setattr(index_page, "_read_all", read_none)
    assert any(complaints("plain", seed) for seed in range(CAUGHT_BY))
