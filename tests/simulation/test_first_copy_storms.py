"""Storms over a keyspace in first-copy mode: nothing from nowhere; all copies equal after."""

import dataclasses

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.errors import AnelError
from anel.simulation.ring import PLAIN
from anel.simulation.storm import Storm, draw_options
from tests.process.kit.evidence import by_length

LINKS_MS = 3_000
SCHEMA_MS = 20_000


class FirstCopyStorm(Storm):
    """A storm whose keyspace answers at the first copy."""

    def _begin(self) -> None:
        super()._begin()
        self.world.run(LINKS_MS)
        node = self.ring.machines[0].node
        assert node is not None
        answers: list[AnelError | None] = []
        node.schema.alter_keyspace(PLAIN, first_copy=True, done=answers.append)
        assert self.world.run(SCHEMA_MS, lambda: bool(answers))
        assert answers == [None]
        self.world.run(LINKS_MS)


# 21, 24, 43, 54: a write that timed out stayed on its first copy alone, where no anti-entropy
# compares the copies. 40: a ring counted as healed whose nodes had not counted their rows yet.
@pytest.mark.parametrize("seed", [*range(by_length(3, 12)), 21, 24, 40, 43, 54])
def test_a_storm_in_first_copy_mode_loses_nothing_and_heals(seed: int) -> None:
    options = dataclasses.replace(draw_options(seed), level=ConsistencyLevel.ONE)
    verdict = FirstCopyStorm(seed, options=options).run()
    assert not verdict.complaints, str(verdict)
