"""Rings with Paxos rounds switch to Raft groups while nodes die, and links and disks are lost.

`ANEL_STORM_SEEDS=0-199 pytest tests/simulation/test_switch_storms.py` plays more of them.
"""

from random import Random

import pytest

from anel.data.schema.schema import REDIS
from anel.paxos.value import records_of, unpack_value
from anel.rounds_migration.takeover import Takeover
from anel.simulation.ring import PLAIN
from tests.kit.rounds_ring import RoundsRing
from tests.simulation.seeds import seeds

PARTITIONS = 12
SITES = ("aaa", "abc", "aaaaa", "aabbc")


def play_rounds(town, random):
    """Return the values that each key may have afterwards, by keyspace and key."""
    allowed = {}
    for number in range(PARTITIONS):
        keyspace, tag = random.choice((REDIS, PLAIN)), b"p%d" % number
        outbid, chosen, begun = (b"{%b}%b" % (tag, each) for each in (b"a", b"b", b"c"))
        alone, *majority = random.sample(town.replicas(tag, keyspace), 3)
        town.play_round(outbid, b"lost", [alone], keyspace=keyspace)
        committed_by = random.sample(majority, random.randrange(3))
        town.play_round(chosen, b"kept", majority, committed_by, keyspace)
        allowed |= {(keyspace, outbid): {None}, (keyspace, chosen): {b"kept"}}
        if len(committed_by) == 2 and random.random() < 0.5:
            town.play_round(begun, b"unknown", majority[:1], keyspace=keyspace)
            allowed[keyspace, begun] = {None, b"unknown"}
    return allowed


def play_faults(town, random):
    """Start the ring, and disturb it before, during and after its switch."""
    ring, indexes = town.ring, range(len(town.ring.machines))
    for index in indexes:
        ring.start(index)
    steps, losing_step = 12, random.randrange(24)
    for step in range(steps):
        index = random.choice(indexes)
        if step == losing_step:
            ring.lose_disk(index)
        elif random.random() < 0.4:
            town.cut_off(index)
        elif random.random() < 0.5:
            ring.crash(index)
        town.world.run(random.choice((10, 100, 1_000)))
        town.heal()
        if ring.machines[index].node is None:
            ring.start(index)
        # The next fault often comes just as the switch is decided.
        is_decided = any(it.groups.is_on for it in town.running())
        town.world.run(
            random.choice((30, 300) if is_decided else (300, 3_000)),
            lambda was=is_decided: not was and any(it.groups.is_on for it in town.running()),
        )


def complaints_of(seed):
    random = Random(seed)
    layout = random.choice(("per-set", "per-primary"))
    town = RoundsRing(random.choice(SITES), seed=seed, group_layout=layout)
    allowed = play_rounds(town, random)
    town.kill()
    play_faults(town, random)
    town.until(lambda: len(town.running()) == len(town.ids) and town.has_switched())
    town.until(lambda: not any(it.store.recovering for it in town.running()))
    complaints = []
    for (keyspace, key), values in allowed.items():
        found = town.values(key, keyspace)
        if len(found) > 1 or not found <= values:
            complaints.append(f"{key} of {keyspace} is {found}, and may be one of {values}")
    town.until(lambda: not any(it.acceptor.has_table_states() for it in town.running()))
    return complaints + town.ring.complaints


@pytest.mark.parametrize("seed", seeds(4))
def test_every_chosen_value_is_kept_and_none_that_was_outbid(seed):
    assert complaints_of(seed) == []


def accepted_values_are_ignored(patch):
    patch.setattr(Takeover, "_maybe_chosen", lambda *_: [])


def every_accepted_value_is_applied(patch):
    def all_accepted(_self, _table, reported):
        return [
            (prefix + suffix, row)
            for states in reported
            for prefix, state in states.items()
            if state.accepted_value is not None
            for suffix, row in records_of(unpack_value(state.accepted_value), 0).items()
        ]

    patch.setattr(Takeover, "_maybe_chosen", all_accepted)


def rows_stay_where_they_are(patch):
    async def take_rows(*_):
        return True

    patch.setattr(Takeover, "_take_rows", take_rows)


def the_leader_asks_nobody(patch):
    patch.setattr(Takeover, "_is_enough", lambda *_: True)


@pytest.mark.parametrize(
    "plant",
    [
        accepted_values_are_ignored,
        every_accepted_value_is_applied,
        rows_stay_where_they_are,
        the_leader_asks_nobody,
    ],
)
def test_a_planted_bug_is_caught(monkeypatch, plant):
    plant(monkeypatch)
    assert any(complaints_of(seed) for seed in range(8))
