"""Storms whose clients speak CQL: the door's own statements over whole nodes, from seeds.

`ANEL_SEED=7 pytest tests/simulation/test_cql_storms.py` plays one seed and prints its verdict.
"""

import logging
import os
import sys
from collections.abc import Callable, Iterator

import pytest

from anel.data.mutation import RANGE_DELETION, Deletion
from anel.data.schema.schema import Table
from anel.doors.cql.statements.modify.changes import Changes
from anel.doors.cql.statements.modify.writing import Writing
from anel.simulation.storms.cql_storm import play_cql
from tests.process.kit.evidence import by_length

SEEDS = 20
BUG_SEEDS = 200  # In so many a planted bug is noticed.
PARTS = 4  # So that a failure names few seeds, and progress is seen.
Patch = pytest.MonkeyPatch


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


@pytest.mark.parametrize("part", range(by_length(2, PARTS)))
def test_storms_of_cql_keep_every_promise(part: int) -> None:
    chosen = os.environ.get("ANEL_SEED")
    seeds = [int(chosen)] if chosen else range(part, SEEDS, PARTS)
    verdicts = [play_cql(seed) for seed in seeds]
    if chosen:
        sys.stdout.writelines(f"{verdict}\n" for verdict in verdicts)
    bad = [str(verdict) for verdict in verdicts if verdict.complaints]
    assert not bad, "\n".join(bad)
    assert sum(verdict.acknowledged for verdict in verdicts) >= 10 * len(verdicts), (
        "too few writes got through to mean anything"
    )


def test_a_seed_replays_exactly() -> None:
    one, again, other = play_cql(3), play_cql(3), play_cql(4)
    assert (one.digest, one.reads) == (again.digest, again.reads)
    assert one.digest != other.digest


# ---------------------------------------------------------------------- planted bugs


def an_overwritten_map_keeps_its_elements(patch: Patch) -> None:
    patch.setattr(Writing, "clear", lambda *_args, **_names: None)


def an_overwritten_map_loses_its_new_elements(patch: Patch) -> None:
    real = Writing.clear

    def at_the_same_timestamp(self: Writing, name: bytes, *, is_overwrite: bool) -> None:
        del is_overwrite
        real(self, name, is_overwrite=False)

    patch.setattr(Writing, "clear", at_the_same_timestamp)


def a_range_deletion_that_ends_too_early(patch: Patch) -> None:
    real = Changes.delete

    def shorter(
        self: Changes, table: Table, prefix: bytes, suffix: bytes, deletion: Deletion
    ) -> None:
        if suffix.startswith(RANGE_DELETION):
            end = int.from_bytes(suffix, "big") - 1
            suffix = end.to_bytes(len(suffix), "big")
        real(self, table, prefix, suffix, deletion)

    patch.setattr(Changes, "delete", shorter)


PLANTED = (
    an_overwritten_map_keeps_its_elements,
    an_overwritten_map_loses_its_new_elements,
    a_range_deletion_that_ends_too_early,
)


@pytest.mark.parametrize("plant", PLANTED, ids=lambda plant: plant.__name__)
def test_a_planted_bug_is_caught(plant: Callable[[Patch], None], monkeypatch: Patch) -> None:
    plant(monkeypatch)
    assert any(play_cql(seed).complaints for seed in range(BUG_SEEDS))
