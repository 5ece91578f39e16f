"""Redis's commands on keys of any hash tags are strictly serializable through storms.

`python -m tools.soak redis --seeds 1000` plays more; `anel sim --redis --seed 7` shows one.
"""

from collections import Counter

import pytest

from anel.simulation.groupings import LOCKS
from anel.simulation.storms.conditional_storm import any_scripted
from anel.simulation.storms.redis_storm import RedisStorm
from tests.kit.redis_doors import SpreadDoors
from tests.kit.slicing import slice_finely, split_strings
from tools.soak_courses import COURSES


@pytest.mark.parametrize("seed", [2, 14])
def test_storms_keep_every_promise_in_one_group_without_locks(seed):
    verdict = any_scripted(COURSES["redis"].options(seed).script()).run()
    assert verdict.complaints == []
    assert verdict.counts["done"] > 0
    assert verdict.counts["wounds"] == 0


def test_storms_keep_every_promise_while_transactions_conflict(monkeypatch):
    monkeypatch.setattr(RedisStorm, "_grouping", lambda _: LOCKS)
    counts = Counter()
    for options in map(COURSES["redis"].options, (1, 2, 9, 14, 18)):
        storm = any_scripted(options.script())
        assert isinstance(storm, RedisStorm)
        verdict = storm.run()
        assert verdict.complaints == [], options.command(None)
        counts.update(verdict.counts)
    assert counts["done"] > 2 * (counts["unknown"] + counts["refused"])
    assert counts["committed"] > 50
    assert counts["wounds"] > 0


@pytest.mark.parametrize(
    ("course", "seed"), [("redis", 4), ("redis", 9), ("groups", 8), ("groups", 9)]
)
def test_storms_keep_every_promise_while_commands_run_in_slices(course, seed, monkeypatch):
    slice_finely(monkeypatch, steps=1)
    options = COURSES[course].options(seed)
    assert any_scripted(options.script()).run().complaints == []


@pytest.mark.parametrize(("course", "seed"), [("redis", 2), ("redis", 9), ("groups", 8)])
def test_storms_keep_every_promise_while_strings_are_in_pieces(course, seed, monkeypatch):
    split_strings(monkeypatch)
    assert any_scripted(COURSES[course].options(seed).script()).run().complaints == []


def test_a_crowd_whose_pipelines_share_one_counter_gets_no_error():
    ring = SpreadDoors()
    for turn in range(3):
        crowd = [
            ring.begin(n % 3, "MULTI", "INCR counter", f"INCR own{n}", "EXEC", settle_ms=0)
            for n in range(32)
        ]
        counts, own = zip(*(each.reply() for each in crowd), strict=True)
        assert sorted(map(int, counts)) == list(range(32 * turn + 1, 32 * turn + 33))
        assert set(own) == {str(turn + 1)}
    assert ring.ask(0, "GET counter") == "96"
    assert sum(ring.node(n).transactions.counters.committed for n in range(3)) < 40
