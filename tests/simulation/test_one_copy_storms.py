"""Storms of conditional writes on rings whose partitions have one copy.

Whoever holds the copy evaluates programs alone, also for other nodes, is killed, cut off and
returned, and its disk loses what was not synced; every history must still be linearizable.
"""

from dataclasses import replace

import pytest

from anel.simulation.storms.conditional_script import (
    DAMAGE,
    ConditionalScript,
    draw_conditional_script,
)
from anel.simulation.storms.conditional_storm import ConditionalVerdict, any_scripted
from tests.process.kit.evidence import by_length


def with_one_copy(script: ConditionalScript) -> ConditionalScript:
    """Leave one replica of each key; damage to its disk would be a loss, so there is none."""
    return replace(
        script,
        options=replace(script.options, replication=1),
        steps=tuple(step for step in script.steps if step.kind not in DAMAGE),
    )


@pytest.mark.parametrize("cql", [False, True])
@pytest.mark.parametrize("seed", range(1, by_length(4, 13)))
def test_one_copy_keeps_every_promise(seed: int, cql: bool) -> None:
    verdict = any_scripted(with_one_copy(draw_conditional_script(seed, cql=cql))).run()
    assert isinstance(verdict, ConditionalVerdict)
    assert verdict.complaints == []
    assert verdict.acknowledged > 0
