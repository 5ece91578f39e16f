"""A bank on DynamoDB keeps its promises through storms.

`python -m tools.soak dynamodb --seeds 1000` plays more; `anel sim --dynamodb --seed 7` shows one.
"""

from collections import Counter

import pytest

from anel.cli.failures import EXIT_USAGE
from anel.cli.lab.sim import SimOptions, sim
from anel.simulation.storms.conditional_storm import any_scripted
from tools.soak_courses import COURSES


def test_storms_keep_every_promise_while_transactions_conflict():
    counts = Counter()
    for options in map(COURSES["dynamodb"].options, (2, 3, 9, 14)):  # 9 purges; 14 changes.
        verdict = any_scripted(options.script()).run()
        assert verdict.complaints == [], options.command(None)
        counts.update(verdict.counts)
    assert counts["done"] > 3 * (counts["unknown"] + counts["refused"])
    for event in ("committed", "cancelled", "retried", "wounds", "retries", "recovered"):
        assert counts[event] >= 3, event


def test_the_command_replays_a_seed_exactly_and_shows_its_requests(capsys):
    options = SimOptions(seed=2, nodes=3, dynamodb=True, steps=tuple(range(12)))
    assert sim(options) == 0
    first = capsys.readouterr().out
    assert sim(options) == 0
    assert capsys.readouterr().out == first
    assert "TransactWriteItems" in first
    assert "again: anel sim --seed 2 --nodes 3 --dynamodb --steps" in first


@pytest.mark.parametrize("other", [{"cql": True}, {"buckets": True}])
def test_other_kinds_of_clients_are_refused(capsys, other):
    assert sim(SimOptions(dynamodb=True, **other)) == EXIT_USAGE
    assert "--dynamodb cannot be combined" in capsys.readouterr().err
