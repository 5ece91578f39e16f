"""The proposer of the ring's log is cut off from all others: the log goes on within a second."""

import pytest

from anel.metadata.log_program import LogOutcome
from anel.simulation.world import MS
from tests.simulation.acceptor_storm import WatchedLog

WITHIN_MS = 1_000
EVERY_MS = 20


@pytest.mark.parametrize("seed", range(3))
def test_it_goes_on_within_a_second_when_the_proposer_is_isolated(seed: int) -> None:
    log = WatchedLog(5, seed=seed)
    log.world.run(1_500)
    assert log.decides(1)
    assert log.node(0).proposers.counters.applied > 0
    log.world.run(2_000)  # All nodes have the entry.
    log.cut_off(0)
    cut_ns = log.world.now_ns
    calls = []
    while not any(call.verdict == LogOutcome.DONE for call in calls):
        calls.append(log.append(1 + len(calls) % 4))
        log.world.run(EVERY_MS)
        assert log.world.now_ns - cut_ns < WITHIN_MS * MS
    assert log.settle() == []
