"""Load does not make a peer far, and a new distance is noticed."""

from anel.internode.round_trips import RoundTrips

MS = 1_000_000


def measure(round_trips, start_ms, samples_ms):
    for number, took_ms in enumerate(samples_ms):
        now_ns = (start_ms + 50 * number) * MS
        round_trips.add(b"peer", now_ns - took_ms * MS, now_ns)


def test_answers_that_are_mostly_late_are_no_distance():
    round_trips = RoundTrips()
    measure(round_trips, 0, [900, 80, 80, 80, 1] * 40)
    assert round_trips.longest_ns == 0
    assert round_trips.by_peer[b"peer"].mean_ns > 100 * MS


def test_a_peer_becomes_far_within_two_periods_and_near_at_once():
    round_trips = RoundTrips()
    measure(round_trips, 0, [1] * 20 + [150] * 22)
    assert round_trips.far == {b"peer": 150 * MS}
    measure(round_trips, 2_100, [1])
    assert round_trips.far == {}
