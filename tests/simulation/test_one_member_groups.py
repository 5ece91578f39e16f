"""Storms of conditional writes in groups of one member, which need no log."""

import logging
from collections.abc import Callable, Iterator

import pytest

from anel.programs import single_copy
from anel.raft.evaluation import AppliedRows, OneRow
from anel.simulation.script import with_changes
from anel.simulation.storms.conditional_script import draw_conditional_script
from anel.simulation.storms.conditional_storm import any_scripted
from tests.process.kit.evidence import by_length
from tests.simulation.scenarios.bugs.of_raft import acked_before_the_sync
from tests.simulation.seeds import seeds

SEEDS = by_length(2, 5)
REGRESSIONS = {
    109: "after a power cut GET overlooked what was logged, and not in the rows",
    126: "likewise",
}


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def complaints(seed: int, *, changes: bool = False, cql: bool = False) -> list[str]:
    script = draw_conditional_script(seed, nodes=3, duration_ms=3_000, copies=1, cql=cql)
    return any_scripted(with_changes(script) if changes else script).run().complaints


@pytest.mark.parametrize("changes", [False, True])
@pytest.mark.parametrize("seed", seeds(SEEDS))
def test_one_copy_is_linearizable_while_nodes_crash_and_ranges_move(
    seed: int, changes: bool
) -> None:
    assert complaints(seed, changes=changes) == []


@pytest.mark.parametrize("seed", sorted(REGRESSIONS))
def test_what_a_seed_once_found_stays_mended(seed: int) -> None:
    assert complaints(seed) == [], REGRESSIONS[seed]


def reads_of_what_is_not_on_disk(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(AppliedRows, "are_durable", True)
    patch.setattr(OneRow, "are_durable", True)


def overwrites_answered_at_once(patch: pytest.MonkeyPatch) -> None:
    tell = single_copy._tell

    def store_rows(gathered: single_copy.Overwrites, rows: dict, written: list) -> None:
        if rows:
            gathered._store.write_rows(rows, ())
            tell(written, is_written=True)

    patch.setattr(single_copy.Overwrites, "_store_rows", store_rows)


@pytest.mark.parametrize(
    "plant",
    [
        acked_before_the_sync,
        reads_of_what_is_not_on_disk,
        overwrites_answered_at_once,
    ],
)
def test_a_planted_bug_is_caught(
    monkeypatch: pytest.MonkeyPatch, plant: Callable[[pytest.MonkeyPatch], None]
) -> None:
    plant(monkeypatch)
    assert any(complaints(seed) for seed in range(20))
