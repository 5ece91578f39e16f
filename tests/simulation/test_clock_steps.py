"""Clocks are far off for a while: nothing is lost, and the ring serves once they are right.

`ANEL_STORMS=60 pytest tests/simulation/test_clock_steps.py` plays more storms of each kind.
"""

import logging
import os

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.data.timestamp import HybridClock
from anel.repair.purging import Purging
from anel.simulation.script import draw_script, with_changes, with_clock_steps, with_purges
from anel.simulation.storms.conditional_script import draw_conditional_script
from anel.simulation.storms.conditional_storm import any_scripted
from tests.kit.ring import WAIT_MS, WholeRing
from tests.kit.schedules import each_bug, each_schedule
from tests.simulation.seeds import seeds

SEEDS = int(os.environ.get("ANEL_STORMS", "1"))
DAY_US = 86_400_000_000
HOUR_MS = 3_600_000
QUORUM = ConsistencyLevel.QUORUM


@pytest.fixture(autouse=True)
def quiet():
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


# Planted bugs.


def frames_are_judged_by_their_timestamps(patch):
    patch.setattr(HybridClock, "for_frame", lambda self: (self.last_us, 0))


def any_clock_is_followed(patch):
    patch.setattr(HybridClock, "merge", lambda self, us, wall=0: self.advance_to(us) or True)


def a_followed_lead_is_not_made_durable(patch):
    def advance_to(self, timestamp_us):
        self.last_us = max(self.last_us, timestamp_us)

    patch.setattr(HybridClock, "advance_to", advance_to)


def a_lead_is_dropped_when_the_wall_clock_is_right(patch):
    patch.setattr(HybridClock, "_paced", lambda self, _: self._wall_us())


def purges_go_by_timestamps(patch):
    patch.setattr(Purging, "_wall_us", lambda self: self._clock.now())


# Storms.


def plain(seed):
    return draw_script(seed, duration_ms=5_000)


def cql(seed):
    return draw_script(seed, duration_ms=5_000, cql=True)


def conditional(seed):
    return draw_conditional_script(seed, nodes=3, duration_ms=3_000)


def purging(seed):
    return with_purges(draw_script(seed, nodes=3, duration_ms=10_000))


def changing(seed):
    return with_changes(draw_conditional_script(seed, nodes=4, duration_ms=3_000))


def complaints_of(kind, seed):
    return any_scripted(with_clock_steps(kind(seed))).run().complaints


@pytest.mark.parametrize("kind", [plain, cql, conditional, purging, changing])
@pytest.mark.parametrize("seed", seeds(SEEDS))
def test_a_storm_with_clock_steps_breaks_no_promise(kind, seed):
    assert complaints_of(kind, seed) == []


@pytest.mark.parametrize(
    "plant",
    [frames_are_judged_by_their_timestamps, a_lead_is_dropped_when_the_wall_clock_is_right],
)
def test_the_storms_notice_a_planted_bug(monkeypatch, plant):
    plant(monkeypatch)
    assert any(complaints_of(plain, seed) for seed in range(20))


# Schedules.


class SteppedRing(WholeRing):
    def __init__(self):
        super().__init__(rows=0)
        self.ring.create_plain_table()

    def step(self, nodes, by_us, ms=3_000):
        """Set some clocks wrong for a while, and give the ring time to recover."""
        for index in nodes:
            self.ring.skew(index, by_us)
            self.node(index).clock.now()
        self.world.run(ms)
        for index in nodes:
            self.ring.skew(index, 0)
        self.world.run(5_000)

    def purge(self):
        for machine in self.ring.living():
            machine.node.purging.interval_s = 1
            machine.node.purging.settle_us = 0

    def loses_expiring_row(self, step):
        self.clients.write(self.ring.machines[0], b"lock", QUORUM, ttl_ms=HOUR_MS)
        self.world.run(500)
        value = self.read(b"lock")
        assert value is not None
        self.purge()
        step()
        self.world.run(30_000)
        return [] if self.read(b"lock") == value else ["a purge took a row before it expired"]


def a_wrong_clock_does_not_drag_the_others(_):
    ring = SteppedRing()
    ring.ring.skew(1, DAY_US)
    ring.node(1).clock.now()
    ring.world.run(3_000)
    return ["node 0 follows a wrong clock"] if ring.node(0).clock.lead_us else []


def a_lead_does_not_make_purges_take_rows_that_have_yet_to_expire(_):
    ring = SteppedRing()
    complaints = ring.loses_expiring_row(lambda: ring.step([1], DAY_US, ms=10))
    assert complaints or ring.node(0).purging.rounds > 1  # And they go on.
    return complaints


def a_purge_named_by_a_wrong_clock_waits_for_the_others(_):
    ring = SteppedRing()
    first = ring.ids.index(ring.node(0).ring.token_map.nodes[0])
    complaints = ring.loses_expiring_row(lambda: ring.step([first], DAY_US))
    assert ring.node(0).purging.progress.instant > ring.node(0).env.wall_us()
    return complaints


def replicas_stay_ahead_of_their_rows_after_a_restart(_):
    ring = SteppedRing()
    ring.ring.skew(1, DAY_US)
    ring.node(1).clock.now()
    ring.ring.skew(1, 0)
    ring.write(b"key", ConsistencyLevel.ALL, through=1)
    written = ring.ring.machines[1].stamp_us
    ring.ring.crash_all()
    ring.ring.start(0)
    is_ahead = ring.node(0).clock.now() > written
    return [] if is_ahead else ["deletions through node 0 would not cover a row that it holds"]


SCHEDULES = {
    a_wrong_clock_does_not_drag_the_others: (any_clock_is_followed,),
    a_lead_does_not_make_purges_take_rows_that_have_yet_to_expire: (purges_go_by_timestamps,),
    a_purge_named_by_a_wrong_clock_waits_for_the_others: (purges_go_by_timestamps,),
    replicas_stay_ahead_of_their_rows_after_a_restart: (a_followed_lead_is_not_made_durable,),
}


@each_schedule(SCHEDULES)
def test_a_schedule_ends_well(monkeypatch, schedule):
    assert schedule(monkeypatch) == []


@each_bug(SCHEDULES)
def test_a_schedule_catches_a_planted_bug(monkeypatch, schedule, plant):
    plant(monkeypatch)
    assert schedule(monkeypatch)


def test_a_new_disk_has_a_later_incarnation_than_one_that_began_while_the_clocks_were_ahead():
    ring = SteppedRing()
    incarnations = []
    for skew_us in (DAY_US, 0):
        for index in range(3):
            ring.ring.skew(index, skew_us)
        ring.ring.lose_disk(1)
        assert ring.world.run(WAIT_MS, lambda: not ring.node(1).store.recovering)
        ring.world.run(10_000)
        incarnations.append(dict(ring.node(0).ring.view.incarnations)[ring.ids[1]])
    assert incarnations[0] < incarnations[1]
