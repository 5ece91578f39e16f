"""SQS and SNS keep their promises through storms.

`python -m tools.soak queues --seeds 1000` plays more; `anel sim --queues --seed 7` shows one.
"""

from collections import Counter

from anel.cli.failures import EXIT_USAGE
from anel.cli.lab.sim import SimOptions, sim
from anel.simulation.storms.conditional_storm import any_scripted
from tools.soak_courses import COURSES


def test_storms_keep_every_promise_while_consumers_fail():
    counts = Counter()
    # Seed 9 purges, 14 changes its ring, and in 18 a node serves clients with an emptied disk.
    for options in map(COURSES["queues"].options, (1, 9, 14, 18)):
        verdict = any_scripted(options.script()).run()
        assert verdict.complaints == [], options.command(None)
        counts.update(verdict.counts)
    assert counts["done"] > 2 * (counts["unknown"] + counts["refused"])
    for event in ("messages", "retried", "redeliveries", "dead letters", "handled again"):
        assert counts[event] >= 2, event


def test_the_command_replays_a_seed_exactly_and_shows_its_requests(capsys):
    options = SimOptions(seed=2, nodes=3, queues=True, steps=tuple(range(12)))
    assert sim(options) == 0
    first = capsys.readouterr().out
    assert sim(options) == 0
    assert capsys.readouterr().out == first
    assert "ReceiveMessage orders: m" in first
    assert "again: anel sim --seed 2 --nodes 3 --queues --steps" in first


def test_two_services_cannot_be_combined(capsys):
    assert sim(SimOptions(queues=True, dynamodb=True)) == EXIT_USAGE
    assert "cannot be combined" in capsys.readouterr().err


def test_an_abandoned_try_does_not_release_what_another_try_of_its_attempt_delivered():
    assert any_scripted(COURSES["queues"].options(50384).script()).run().complaints == []
