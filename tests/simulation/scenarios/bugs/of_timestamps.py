"""Scenarios of plain writes that an earlier write hides, because clocks differ (CORRECTNESS 9)."""

from anel.data import row
from anel.data.consistency import ConsistencyLevel
from anel.data.timestamp import HybridClock
from tests.kit.ring import WAIT_MS
from tests.kit.schedules import Patch
from tests.simulation import plain_storms
from tests.simulation.scenarios.bugs.bug import Bug
from tests.simulation.scenarios.bugs.plain_ring import KEY, PlainRing

AHEAD_US = 300_000  # Less than the drift that peers accept.
MINUTE_US = 60_000_000
HIDDEN = "saw b'v2', older than b'v3'"


def a_write_follows_one_from_a_clock_that_is_ahead(_):
    ring = PlainRing()
    ring.loses = lambda _, to, __: to == 0  # Any message would tell it of the later time.
    ring.ring.skew(1, AHEAD_US)
    ring.write(through=1)
    write = ring.begin_write(through=0)
    assert ring.node(0).clock.last_us < ring.ring.machines[1].stamp_us
    ring.heal()
    assert ring.world.run(WAIT_MS, lambda: write.acknowledged)
    ring.get(through=2)
    return ring.complaints()


def a_coordinator_restarts_with_its_clock_set_back(_):
    ring = PlainRing()
    ring.ring.hang_disk(0)  # A copy of v2 there would have v3 issued again, above it.
    ring.write(through=0)
    ring.lose_power(0)
    ring.ring.mend_disk(0)

    ring.cut_off(0)  # Any message would tell it of the later time.
    ring.ring.skew(0, -MINUTE_US)
    ring.start(0)
    assert ring.ring.held(ring.ring.machines[0], KEY) == b"v1"
    ring.write(level=ConsistencyLevel.ONE, through=0)

    ring.ring.skew(0, 0)
    ring.heal()
    ring.get(level=ConsistencyLevel.ALL, through=0)
    return ring.complaints()


# The bugs.


def hidden_write_not_restamped(patch: Patch) -> None:
    patch.setattr(row, "dominant", lambda old, new: None)


def clock_reset_on_restart(patch: Patch) -> None:
    original = HybridClock.__init__

    def init(self, wall_us, now_ns, _ceiling_us, raise_ceiling):
        original(self, wall_us, now_ns, 0, raise_ceiling)

    patch.setattr(HybridClock, "__init__", init)


BUGS = (
    Bug(
        hidden_write_not_restamped,
        a_write_follows_one_from_a_clock_that_is_ahead,
        HIDDEN,
        plain_storms.ordinary,
    ),
    Bug(
        clock_reset_on_restart,
        a_coordinator_restarts_with_its_clock_set_back,
        HIDDEN,
        plain_storms.with_clocks_that_jump_at_restarts,
    ),
)
