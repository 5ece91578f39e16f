"""Large requests wait unread while a node holds too many, and none waits for a stalled client."""

from anel.doors.kafka.request_pool import RequestPool, Share
from anel.limits import (
    CLIENT_READ_BYTES_MAX,
    KAFKA_RESERVATION_LOOK_MS,
    KAFKA_RESERVATION_PROGRESS_BYTES,
    KAFKA_UNRESERVED_BYTES,
    MIB,
)
from tests.kit.manual_clock import ManualClock


class Crowd:
    """A pool that is crowded by one unfinished request, and can reserve 2 MiB."""

    def __init__(self):
        self.clock, self.woken = ManualClock(), []
        self.pool = RequestPool(self.clock, 8 * MIB)
        self.hoarder = Share(bool)
        self.pool.note(self.hoarder, 5 * MIB, 0)

    def begin(self, name, size=MIB):
        share = Share(lambda: self.woken.append(name))
        self.pool.note(share, self.pool.wanted_bytes(share), size)
        return share


def test_an_uncrowded_pool_limits_nobody_and_sets_no_timer():
    crowd = Crowd()
    crowd.pool.note(crowd.hoarder, 0, 0)
    shares = [crowd.begin(name) for name in "abcd"]
    assert [(each.held_bytes, each.is_full) for each in shares] == [
        (CLIENT_READ_BYTES_MAX, False)
    ] * 4
    assert crowd.clock.timers == []


def test_large_requests_are_read_in_the_order_of_arrival_as_others_begin():
    crowd = Crowd()
    first, _, third, small = (
        *map(crowd.begin, "abc"),
        crowd.begin("d", 2 * KAFKA_UNRESERVED_BYTES),
    )
    assert (crowd.woken, third.is_full, small.is_full) == (["a", "b"], True, True)
    assert crowd.pool.wanted_bytes(first) == MIB - KAFKA_UNRESERVED_BYTES
    crowd.pool.note(first, MIB, MIB)
    assert first.is_full  # It waits for its turn, and reads nothing ahead.
    crowd.pool.release(first)
    assert (crowd.woken, third.is_full, small.is_full) == (["a", "b", "c"], False, True)


def test_a_request_that_exceeds_all_reservations_is_read_alone():
    crowd = Crowd()
    crowd.begin("huge", 3 * MIB)
    crowd.begin("next")
    assert crowd.woken == ["huge"]


def test_a_connection_that_closes_leaves_the_queue():
    crowd = Crowd()
    first, _, third, _ = map(crowd.begin, "abcd")
    crowd.pool.note(third, 0, 0)
    crowd.pool.note(first, 0, 0)
    assert crowd.woken == ["a", "b", "d"]


def test_only_a_stalled_client_is_passed_and_it_may_still_finish():
    crowd = Crowd()
    slow, stalled, whole, _ = map(crowd.begin, "abcd")
    for _ in range(2):
        crowd.pool.note(slow, slow.held_bytes + KAFKA_RESERVATION_PROGRESS_BYTES, MIB)
        crowd.clock.advance(KAFKA_RESERVATION_LOOK_MS)
    assert crowd.woken == ["a", "b", "c"]
    crowd.pool.note(stalled, MIB - 1, MIB)
    assert not stalled.is_full
    crowd.pool.release(stalled)
    for share in (slow, whole):
        crowd.pool.note(share, MIB, MIB)
    crowd.clock.advance(10 * KAFKA_RESERVATION_LOOK_MS)
    assert crowd.woken == ["a", "b", "c"]
