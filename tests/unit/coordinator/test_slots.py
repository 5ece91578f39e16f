"""Only so many programs asked of one node are under way; the others wait, in order."""

from functools import partial

import pytest

from anel.coordinator.slots import Slot, Slots
from anel.coordinator.tracing import Tracer
from anel.limits import ADMISSION_PLACE_MS, ADMISSION_WAIT_MS
from tests.unit.coordinator.cluster import Cluster

SLOTS = 32


class Crowd:
    """Programs that keep their slots until told otherwise."""

    def __init__(self) -> None:
        self.made = Cluster(1, 1)
        self.slots = Slots(self.made.nodes[0].env, SLOTS, Tracer(int))
        self.begun: list[int] = []
        self.refused: list[int] = []
        self.taken: list[Slot] = []

    def enter(self, *numbers: int) -> None:
        for number in numbers:
            self.slots.enter(partial(self._begin, number))

    def _begin(self, number: int, slot: Slot | None) -> None:
        if slot is None:
            self.refused.append(number)
            return
        self.begun.append(number)
        self.taken.append(slot)


def test_who_comes_when_all_slots_are_taken_waits_in_order() -> None:
    crowd = Crowd()
    crowd.enter(*range(SLOTS + 3))
    assert crowd.begun == list(range(SLOTS))
    crowd.taken[7].leave()
    crowd.taken[7].leave()  # Twice is once.
    assert crowd.begun[SLOTS:] == [SLOTS]
    crowd.taken[0].leave()
    crowd.taken[1].leave()
    assert crowd.begun == list(range(SLOTS + 3))
    assert crowd.slots.waited == 3


def test_a_bug_as_one_begins_does_not_keep_out_the_others() -> None:
    crowd = Crowd()
    crowd.enter(*range(SLOTS))
    crowd.slots.enter(lambda slot: {}["planted"])
    crowd.enter(100, 101)
    with pytest.raises(KeyError):
        crowd.taken[0].leave()
    crowd.taken[1].leave()
    crowd.taken[2].leave()
    assert crowd.begun[SLOTS:] == [100, 101]


def test_one_that_is_stuck_makes_room_and_leaves_no_second_time() -> None:
    crowd = Crowd()
    crowd.enter(*range(SLOTS + 1))
    crowd.made.advance(ADMISSION_PLACE_MS - 1)
    assert len(crowd.begun) == SLOTS
    crowd.made.advance(2)
    assert len(crowd.begun) == SLOTS + 1
    for slot in crowd.taken[:SLOTS]:
        slot.leave()  # They lost theirs before: nobody gets two for one.
    crowd.enter(*range(100, 100 + SLOTS))
    assert len(crowd.begun) == 2 * SLOTS


def test_one_that_waited_too_long_is_refused() -> None:
    crowd = Crowd()
    crowd.enter(*range(SLOTS + 1))
    waiting = crowd.slots
    crowd.made.timers.clear()  # Else those that are stuck make room before.
    crowd.made.advance(ADMISSION_WAIT_MS)
    crowd.taken[0].leave()
    assert crowd.refused == [SLOTS]
    assert len(crowd.begun) == SLOTS
    assert waiting.waited == 1


def test_programs_that_end_as_they_begin_do_not_nest() -> None:
    crowd = Crowd()
    crowd.enter(*range(SLOTS))
    ended: list[int] = []

    def begin(number: int, slot: Slot | None) -> None:
        assert slot is not None
        ended.append(number)
        slot.leave()

    for number in range(5_000):
        crowd.slots.enter(partial(begin, number))
    crowd.taken[0].leave()
    assert ended == list(range(5_000))
