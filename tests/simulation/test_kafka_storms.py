"""Kafka's producers, groups and transactions keep their promises through storms.

`python -m tools.soak kafka --seeds 1000` plays more; `anel sim --kafka --seed 7` shows one.
"""

from collections import Counter

from anel.cli.lab.sim import SimOptions, sim
from anel.simulation.storms.conditional_storm import any_scripted
from tools.soak_courses import COURSES


def test_storms_keep_every_promise_while_clients_stall_and_vanish():
    counts = Counter()
    # Seed 9 purges, 14 changes its ring, and in 88 a disk is full.
    for options in map(COURSES["kafka"].options, (1, 9, 14, 88)):
        verdict = any_scripted(options.script()).run()
        assert verdict.complaints == [], options.command(None)
        counts.update(verdict.counts)
    assert counts["done"] > 2 * (counts["unknown"] + counts["refused"])
    for event in (
        "retried",
        "committed",
        "aborted",
        "fenced",
        "generations",
        "offsets",
        "copies",
    ):
        assert counts[event] >= 2, event


def test_the_command_replays_a_seed_exactly_and_shows_its_requests(capsys):
    options = SimOptions(seed=2, nodes=3, kafka=True, steps=tuple(range(12)))
    assert sim(options) == 0
    first = capsys.readouterr().out
    assert sim(options) == 0
    assert capsys.readouterr().out == first
    assert "InitProducerId p" in first
