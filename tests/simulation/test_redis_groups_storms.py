"""Redis keeps every promise while it moves into one Raft group and out of it, beside faults."""

from collections import Counter

import pytest

from tests.process.kit.evidence import by_length
from tests.simulation.storms.redis_groups_storm import redis_groups_storm

pytestmark = pytest.mark.sim


def test_storms_move_redis_both_ways_and_find_no_fault():
    counts = Counter()
    for seed in range(by_length(5, 100)):
        verdict = redis_groups_storm(seed).run()
        assert verdict.complaints == [], seed
        counts.update(verdict.counts)
    assert counts["moves into one group"] >= counts["moves out of it"] > 0
    assert counts["requests begun during a move"] > 0
