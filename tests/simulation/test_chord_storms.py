"""Chord machines in many storms: the ring is ideal after each; without loss, always one."""

import pytest

from tests.process.kit.evidence import by_length
from tests.unit.lab.chord.storm import SETTLE_ROUNDS, Storm

SEEDS = range(100, by_length(103, 110))


@pytest.mark.sim
@pytest.mark.parametrize("seed", SEEDS)
def test_without_loss_the_ring_is_one_and_in_order_throughout(seed: int) -> None:
    storm = Storm(seed, drop=0)
    assert storm.play(60) < SETTLE_ROUNDS
    assert not storm.wrong


@pytest.mark.sim
@pytest.mark.parametrize("seed", SEEDS)
def test_after_loss_and_cuts_the_ring_is_ideal_again(seed: int) -> None:
    assert Storm(seed, drop=0.1, has_cuts=True).play(60) < SETTLE_ROUNDS
