"""Of concurrent logged batches without timestamps, one wins in all partitions (CORRECTNESS 9).

`ANEL_SEED=7 pytest tests/simulation/test_batch_storms.py` plays one seed.
"""

import logging
import os
from collections.abc import Callable, Iterator
from functools import partial

import pytest

from anel.coordinator.batches.batch_reissue import ServerStampedBatch
from anel.coordinator.write import WriteOperation
from anel.simulation.storms.batch_storm import play_batches
from tests.process.kit.evidence import by_length

SEEDS = by_length(6, 200)
BUG_SEEDS = 100  # In so many a planted bug is noticed.
Patch = pytest.MonkeyPatch


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def test_one_of_concurrent_batches_wins_in_all_partitions() -> None:
    chosen = os.environ.get("ANEL_SEED")
    verdicts = [play_batches(seed) for seed in ([int(chosen)] if chosen else range(SEEDS))]
    bad = [str(verdict) for verdict in verdicts if verdict.complaints]
    assert not bad, "\n".join(bad)
    assert sum(verdict.acknowledged for verdict in verdicts) >= 10 * len(verdicts), (
        "too few batches got through to mean anything"
    )


# ---------------------------------------------------------------------- planted bugs


def each_partition_is_reissued_alone(patch: Patch) -> None:
    real = WriteOperation.start

    def start(self: WriteOperation, *replicas) -> None:
        self._on_hidden = None
        real(self, *replicas)

    patch.setattr(WriteOperation, "start", start)


def a_future_timestamp_is_spread(patch: Patch) -> None:
    def above_all(self: ServerStampedBatch, _part, now: int) -> int:
        return max(now, max(self._dominants.values()) + 1)

    patch.setattr(ServerStampedBatch, "_timestamp_of", above_all)


def a_hidden_batch_is_not_reissued(patch: Patch) -> None:
    patch.setattr(ServerStampedBatch, "_on_hidden", lambda *_: None)


def a_reissue_is_not_logged(patch: Patch) -> None:
    real = ServerStampedBatch._reissue

    def unlogged(self: ServerStampedBatch) -> None:
        self._issue = partial(self._issue.func, self._level, False)
        real(self)

    patch.setattr(ServerStampedBatch, "_reissue", unlogged)


PLANTED = {
    each_partition_is_reissued_alone: "several batches have won",
    a_future_timestamp_is_spread: "in the future has spread",
    a_hidden_batch_is_not_reissued: "began after its acknowledgement",
    a_reissue_is_not_logged: "several timestamps",
}


@pytest.mark.parametrize("plant", PLANTED, ids=lambda plant: plant.__name__)
def test_a_planted_bug_is_caught(plant: Callable[[Patch], None], monkeypatch: Patch) -> None:
    plant(monkeypatch)
    complaints = (each for seed in range(BUG_SEEDS) for each in play_batches(seed).complaints)
    assert any(PLANTED[plant] in each for each in complaints)
