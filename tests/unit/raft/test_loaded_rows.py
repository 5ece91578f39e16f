"""The rows that a leader has loaded are freed with their request, and await no collection."""

import gc
from weakref import WeakSet

import pytest

from anel.raft.cross_partition import GroupEvaluation
from anel.simulation.workloads.redis_logs import ANNOUNCE
from tests.kit.redis_doors import Doors


@pytest.mark.parametrize(
    "command", ["EXISTS a b", "MSETNX a 1 b 1", ["EVAL", ANNOUNCE, 2, "a", "b", "channel"]]
)
def test_an_evaluation_across_partitions_is_in_no_cycle(monkeypatch, command):
    ring, run_across, alive = Doors(), GroupEvaluation.run_across, WeakSet()

    def note(self, *arguments):
        alive.add(self)
        return run_across(self, *arguments)

    monkeypatch.setattr(GroupEvaluation, "run_across", note)
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        for _ in range(10):
            assert "ERR" not in str(ring.ask(1, command))
        assert len(alive) <= 2
    finally:
        if was_enabled:
            gc.enable()
