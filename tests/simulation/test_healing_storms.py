"""Under test: a ring heals without an operator, and gives nothing up (CORRECTNESS 32).

`python -m tools.soak healing --seeds 1000` plays many more storms, and counts what they did.
"""

from dataclasses import replace

import pytest

from anel.limits import LEAVES
from anel.node import validator
from anel.repair.purging import Purging
from anel.simulation.ring import Parts
from tests.process.kit.evidence import by_length
from tests.simulation.seeds import seeds
from tests.simulation.storms.healing_script import (
    Episode,
    Shape,
    Until,
    Victims,
    healing_script,
)
from tests.simulation.storms.healing_storm import HealingStorm, healing_storm

FOUND_BUGS = (
    238,  # A write at ANY to a moving range was never answered.
    354,  # The same, while a node went out.
    344,  # A node that had been replaced refused a newcomer for good.
)
TRIES = 6  # Most seeds catch each planted bug, and a test ends with the first that does.


@pytest.mark.parametrize("seed", [*seeds(by_length(8, 200)), *FOUND_BUGS])
def test_a_ring_heals_and_keeps_every_promise(seed):
    assert healing_storm(seed).run().complaints == []


def test_a_seed_replays_exactly():
    assert healing_storm(0).run().digest == healing_storm(0).run().digest


def aimed(seed, *episodes, parts=None, **changes):
    """Return the complaints about some episodes in a ring of six."""
    script = healing_script(seed)
    plain = {"shape": Shape.FLAT, "purges": False, "forget_after_s": 0, "backup_at": 0}
    options = replace(script.options, nodes=6)
    script = replace(script, options=options, episodes=episodes, **plain | changes)
    return HealingStorm(script, parts=parts).run().complaints


def is_caught(play, *signs):
    return any(sign in each for seed in range(TRIES) for each in play(seed) for sign in signs)


def drop_rows_when_out(node):
    def ring_changed(view):
        if node.settings.node in view.out:
            for table in node.schema.keyspace("storm").tables:
                while node.store.remove(table.id, 0, LEAVES - 1):
                    pass

    node.ring.listeners.append(ring_changed)


def test_a_returning_node_that_drops_what_it_alone_has_is_caught():
    def play(seed):
        parts = Parts(prepare=drop_rows_when_out)
        episode = Episode(is_cut_off=True)
        return aimed(seed, episode, episode, parts=parts, keeps_hints=False)

    assert is_caught(play, "was acknowledged and is lost", "has returned after its deletion")


def test_a_purge_that_does_not_wait_for_a_node_that_is_out_is_caught(monkeypatch):
    members = Purging._members

    def members_that_are_in(purging):
        view = purging._services.ring.view
        return [each for each in members(purging) if each[0] not in view.out]

    def pass_nobody(node):  # A mark would hold this purge up as well.
        node.settings = replace(node.settings, pass_dead_nodes=False)

    def play(seed):
        episode = Episode(is_cut_off=True, until=Until.PURGE)
        return aimed(seed, episode, parts=Parts(prepare=pass_nobody), purges=True)

    monkeypatch.setattr(Purging, "_members", members_that_are_in)
    assert is_caught(play, "a purge has not waited")


def test_healing_that_begins_although_a_read_could_miss_a_write_is_caught(monkeypatch):
    def play(seed):
        return aimed(seed, Episode(Victims.NEIGHBOURS))

    monkeypatch.setattr(validator, "check_change", lambda *_, **__: None)
    monkeypatch.setattr(validator, "_stuck_groups", lambda _: None)
    assert is_caught(play, "healing began although a quorum is away")
