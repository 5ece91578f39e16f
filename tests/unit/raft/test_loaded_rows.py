"""The rows that a leader has loaded are freed with their request, and await no collection."""

import gc
from weakref import WeakSet

import pytest

from anel.coordinator.page import PageOperation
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


def test_a_page_that_has_waited_for_its_barrier_is_in_no_cycle(monkeypatch):
    ring, freed = Doors(copies=1), []
    assert ring.ask(1, "SET a 1") == "OK"
    was_enabled = gc.isenabled()
    gc.collect()
    gc.disable()
    monkeypatch.setattr(PageOperation, "__del__", lambda _: freed.append(1), raising=False)
    try:
        for _ in range(10):
            assert ring.ask(1, "SCAN 0 COUNT 100") == ["0", ["a"]]
        assert len(freed) >= 8
    finally:
        if was_enabled:
            gc.enable()
