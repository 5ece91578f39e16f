"""Storms of CQL with lists and sets, TRUNCATE and DROP, two datacenters, clients' timestamps.

`ANEL_SEED=7 pytest tests/simulation/test_cql_variants.py` plays one seed of each and prints the
verdicts.
"""

import logging
import os
import sys
from collections.abc import Callable, Iterator

import pytest

from anel.coordinator import replica
from anel.coordinator.batches import batch_replay
from anel.data import row
from anel.doors.cql.statements.modify.assignments import RemoveElements
from anel.doors.cql.statements.modify.writing import Run
from anel.repair import hint_replay
from anel.simulation.storm import Verdict
from anel.simulation.storms.cql_storm import CqlStorm
from anel.simulation.storms.cql_variants import CollectionStorm, TableStorm
from tests.simulation.storms.cql_variants import (
    VARIANTS,
    DatacenterStorm,
    TieStorm,
    play_variant,
)

SEEDS = 10
PLANTED_SEEDS = 60
Patch = pytest.MonkeyPatch
Variant = type[CqlStorm]


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


@pytest.mark.parametrize("variant", VARIANTS, ids=lambda variant: variant.__name__)
def test_storms_keep_every_promise(variant: Variant) -> None:
    chosen = os.environ.get("ANEL_SEED")
    seeds = [int(chosen)] if chosen else range(SEEDS)
    verdicts = [play_variant(variant, seed) for seed in seeds]
    if chosen:
        sys.stdout.writelines(f"{verdict}\n" for verdict in verdicts)
    bad = [str(verdict) for verdict in verdicts if verdict.complaints]
    assert not bad, "\n".join(bad)
    assert sum(verdict.acknowledged for verdict in verdicts) >= 10 * len(verdicts), (
        "too few writes got through to mean anything"
    )


# Planted bugs: each must be caught within PLANTED_SEEDS.


def elements_of_one_moment_at_one_place(patch: Patch) -> None:
    def path(self: Run, *, is_front: bool = False) -> bytes:
        del is_front
        return (self.issued // 100_000).to_bytes(8, "big")

    patch.setattr(Run, "list_path", path)


def elements_of_a_set_that_stay(patch: Patch) -> None:
    patch.setattr(RemoveElements, "apply", lambda *_: None)


def truncations_forgotten(patch: Patch) -> None:
    for module in (replica, hint_replay, batch_replay):
        patch.setattr(module, "issued_of", lambda _: 1 << 62)


def rows_of_a_table_dropped_seen_in_the_next(patch: Patch) -> None:
    real = CqlStorm.run

    def one_name_for_life(self: CqlStorm) -> Verdict:
        from anel.data.schema import schema_state

        table_id = schema_state.table_id
        for module in list(sys.modules.values()):
            if getattr(module, "table_id", None) is table_id:
                patch.setattr(module, "table_id", lambda k, _, t, __: table_id(k, 0, t, 0))
        return real(self)

    patch.setattr(CqlStorm, "run", one_name_for_life)


def rows_that_keep_their_first_value(patch: Patch) -> None:
    patch.setattr(row, "merge", lambda old, new: old or new)


def ties_won_by_who_came_last(patch: Patch) -> None:
    real = row.merge

    def merge(old: bytes, new: bytes) -> bytes:
        if old and new and old[:10] == new[:10]:
            return new
        return real(old, new)

    patch.setattr(row, "merge", merge)


PLANTED: dict[Callable[[Patch], None], Variant] = {
    elements_of_one_moment_at_one_place: CollectionStorm,
    elements_of_a_set_that_stay: CollectionStorm,
    truncations_forgotten: TableStorm,
    rows_of_a_table_dropped_seen_in_the_next: TableStorm,
    rows_that_keep_their_first_value: DatacenterStorm,
    ties_won_by_who_came_last: TieStorm,
}


@pytest.mark.parametrize("plant", PLANTED, ids=lambda plant: plant.__name__)
def test_a_planted_bug_is_caught(plant: Callable[[Patch], None], monkeypatch: Patch) -> None:
    plant(monkeypatch)
    variant = PLANTED[plant]
    assert any(play_variant(variant, seed).complaints for seed in range(PLANTED_SEEDS))
