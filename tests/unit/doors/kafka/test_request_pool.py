"""Large requests wait unread while a node holds too many, and none waits for a stalled client."""

import pytest

from anel.doors.kafka.request_pool import RequestPool, Share
from anel.limits import (
    ADMISSION_OVERDUE_MS,
    CLIENT_READ_BYTES_MAX,
    KAFKA_RESERVATION_LOOK_MS,
    KAFKA_RESERVATION_PROGRESS_BYTES,
    KAFKA_UNRESERVED_BYTES,
    MIB,
)
from tests.kit.manual_clock import ManualClock


class Crowd:
    """A pool that one unfinished request crowds; two requests of 1 MiB fit beside it."""

    def __init__(self):
        self.clock, self.woken = ManualClock(), []
        self.pool = RequestPool(self.clock, 24 * MIB)
        self.hoarder = Share(bool)
        self.hold(self.hoarder, 25 * MIB // 2, 0)

    def hold(self, share, held_bytes, size=MIB, *, may_pass=False):
        self.pool.note(share, held_bytes, size, may_pass=may_pass)

    def begin(self, name, size=MIB, *, may_pass=False):
        share = Share(lambda: self.woken.append(name))
        self.hold(share, self.pool.wanted_bytes(share), size, may_pass=may_pass)
        return share


def test_an_uncrowded_pool_limits_nobody_and_sets_no_timer():
    crowd = Crowd()
    crowd.hold(crowd.hoarder, 0, 0)
    for share in map(crowd.begin, "abcd"):
        assert (share.held_bytes, share.is_full) == (CLIENT_READ_BYTES_MAX, False)
    assert crowd.clock.timers == []


@pytest.mark.parametrize("waited_ms", [ADMISSION_OVERDUE_MS - 1, ADMISSION_OVERDUE_MS])
def test_large_requests_are_read_in_the_order_of_arrival_as_others_begin(waited_ms):
    crowd = Crowd()
    first, _, third, fourth = map(crowd.begin, "abcd")
    assert (crowd.woken, third.is_full) == (["a", "b"], True)
    assert crowd.pool.wanted_bytes(first) == MIB - KAFKA_UNRESERVED_BYTES
    crowd.hold(first, MIB)
    assert first.is_full  # It waits for its turn, and reads nothing ahead.
    crowd.clock.advance(waited_ms)
    assert not crowd.pool.take(first)
    crowd.hold(first, 0, 0)
    assert (crowd.woken, third.is_full, fourth.is_full) == (["a", "b", "c"], False, True)
    assert crowd.pool.take(third) == (waited_ms == ADMISSION_OVERDUE_MS)


def test_other_requests_pass_the_large_ones_within_a_room_of_their_own():
    crowd = Crowd()
    assert [crowd.begin(name).is_full for name in "abc"] == [False, False, True]
    passing = [crowd.begin(name, may_pass=True).is_full for name in "defg"]
    assert passing == [False, False, False, True]


def test_a_request_that_does_not_fit_is_read_alone_until_the_crowd_has_gone():
    crowd = Crowd()
    crowd.begin("huge", 10 * MIB)
    crowd.begin("next")
    assert crowd.woken == ["huge"]
    crowd.hold(crowd.hoarder, 0, 0)
    assert crowd.woken == ["huge", "next"]


def test_a_connection_that_closes_leaves_the_queue():
    crowd = Crowd()
    first, _, third, _ = map(crowd.begin, "abcd")
    crowd.hold(third, 0, 0)
    crowd.hold(first, 0, 0)
    assert crowd.woken == ["a", "b", "d"]


def test_only_a_stalled_client_is_passed_and_it_may_still_finish():
    crowd = Crowd()
    slow, stalled, whole, _ = map(crowd.begin, "abcd")
    for _ in range(2):
        crowd.hold(slow, slow.held_bytes + KAFKA_RESERVATION_PROGRESS_BYTES)
        crowd.clock.advance(KAFKA_RESERVATION_LOOK_MS)
    assert crowd.woken == ["a", "b", "c"]
    crowd.hold(stalled, MIB - 1)
    assert not stalled.is_full
    crowd.hold(stalled, 0, 0)
    for share in (slow, whole):
        crowd.hold(share, MIB)
    crowd.clock.advance(10 * KAFKA_RESERVATION_LOOK_MS)
    assert crowd.woken == ["a", "b", "c"]
