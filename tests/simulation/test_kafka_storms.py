"""Kafka's producers, groups and transactions keep their promises through storms.

`python -m tools.soak kafka --seeds 1000` plays more; `anel sim --kafka --seed 7` shows one.
"""

from collections import Counter

from anel.cli.lab.sim import SimOptions, sim
from anel.metadata.ring_changes import RingChanges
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


def test_giving_up_the_only_copy_in_a_datacenter_loses_nothing(monkeypatch):
    accepted, accept_loss = [], RingChanges.accept_loss

    def once_asked_to(self, done):
        if "held most copies of some rows in their datacenter" in self.waiting_for:
            accepted.append(self)
            accept_loss(self, done)

    monkeypatch.setattr(RingChanges, "accept_loss", once_asked_to)
    # The change waits as it does where a user's keyspace is placed like Kafka's.
    monkeypatch.setattr("anel.metadata.ring_changes.BUILT_IN", ())
    script = SimOptions(seed=1097, nodes=6, kafka=True, changes=True).script()
    assert any_scripted(script).run().complaints == []
    assert accepted


def test_the_command_replays_a_seed_exactly_and_shows_its_requests(capsys):
    options = SimOptions(seed=2, nodes=3, kafka=True, steps=tuple(range(12)))
    assert sim(options) == 0
    first = capsys.readouterr().out
    assert sim(options) == 0
    assert capsys.readouterr().out == first
    assert "InitProducerId p" in first
