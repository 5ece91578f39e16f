"""Rings switch from rounds to Raft groups in the middle of storms of conditional writes.

`ANEL_STORMS=200 pytest tests/simulation/test_switch_storms.py` plays more of them.
"""

import logging
import os
from collections.abc import Callable, Iterator
from dataclasses import replace
from random import Random

import pytest

from anel.simulation.script import Kind, Step, with_changes, with_purges
from anel.simulation.storms.conditional_script import ConditionalScript, draw_conditional_script
from anel.simulation.storms.conditional_storm import any_scripted
from tests.simulation.seeds import seeds

SEEDS = int(os.environ.get("ANEL_STORMS", "1"))


def with_switch(script):
    """Add a step that switches the ring from rounds to Raft groups in mid-run."""
    random = Random(script.seed ^ 0x5517C4)
    at_ms = round(script.duration_ms * random.uniform(0.2, 0.8), 3)
    if clients := [each.at_ms for each in script.steps if each.kind is Kind.CLIENT]:
        at_ms = max(0.0, random.choice(clients) - random.choice((0, 30, 100)))
    steps = [*script.steps, Step(at_ms, Kind.SWITCH, 4 << 32)]
    steps.sort(key=lambda step: (step.at_ms, step.number))
    return replace(script, steps=tuple(steps), agreement="rounds", switches=True)


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def switching(seed: int) -> ConditionalScript:
    return with_switch(draw_conditional_script(seed, duration_ms=3_000))


def asked_in_cql(seed: int) -> ConditionalScript:
    return with_switch(draw_conditional_script(seed, duration_ms=3_000, cql=True))


def purging(seed: int) -> ConditionalScript:
    return with_purges(switching(seed))


def changing(seed: int) -> ConditionalScript:
    return with_changes(switching(seed))


@pytest.mark.parametrize("script", [switching, asked_in_cql, purging, changing])
@pytest.mark.parametrize("seed", seeds(SEEDS))
def test_a_storm_breaks_no_promise(
    script: Callable[[int], ConditionalScript], seed: int
) -> None:
    assert any_scripted(script(seed)).run().complaints == []
