"""Under test: anel.chaos.strikes: strikes follow from the seed, and can be borne."""

import pytest

from anel.chaos.strikes import (
    CHANGES,
    OUTAGE_KINDS,
    PROGRAM_KINDS,
    RING_KINDS,
    STRUCK_MAX,
    Kind,
    Strike,
    bearable,
    draw_outages,
    draw_strikes,
    ring_kinds,
)

RACKS = ["a", "b", "c", "a", "b"]
MINUTE_MS = 60_000
COPIES = 3


def draw(seed: int, racks: list[str], lasts_ms: int) -> list[Strike]:
    return draw_strikes(seed, racks, lasts_ms, ring_kinds(racks, COPIES))


def test_the_same_seed_draws_the_same_and_another_one_does_not() -> None:
    first = draw(3, RACKS, MINUTE_MS)
    assert first == draw(3, RACKS, MINUTE_MS)
    assert first != draw(4, RACKS, MINUTE_MS)


@pytest.mark.parametrize("seed", range(50))
def test_strikes_are_over_in_time_and_leave_most_of_the_ring_alone(seed: int) -> None:
    strikes = draw(seed, RACKS, MINUTE_MS)
    assert {strike.kind for strike in strikes} == set(RING_KINDS)
    for strike in strikes:
        assert strike.at_ms + strike.lasts_ms <= MINUTE_MS
        beside = [
            node
            for other in strikes
            if other is not strike and other.at_ms <= strike.at_ms
            if other.at_ms + other.lasts_ms > strike.at_ms
            for node in other.nodes
        ]
        assert not set(beside) & set(strike.nodes)
        assert len(beside) + len(strike.nodes) <= max(STRUCK_MAX, len(strike.nodes))


def test_a_rack_is_lost_whole_and_only_where_there_are_several() -> None:
    lost = [s.nodes for s in draw(1, RACKS, 10 * MINUTE_MS) if s.kind is Kind.RACK]
    assert lost
    assert set(lost) <= {(0, 3), (1, 4), (2,)}
    one_rack = draw(1, ["a"] * 3, 10 * MINUTE_MS)
    assert all(strike.kind is not Kind.RACK for strike in one_rack)


def test_nodes_leave_for_good_only_where_more_are_than_copies() -> None:
    assert {*CHANGES} <= {strike.kind for strike in draw(1, RACKS, MINUTE_MS)}
    few = draw(1, RACKS[:COPIES], 10 * MINUTE_MS)
    assert all(strike.kind not in CHANGES for strike in few)


def test_a_link_is_cut_between_two_nodes_and_only_beside_a_third() -> None:
    cut = {s.nodes for s in draw(1, ["a"] * 3, 10 * MINUTE_MS) if s.kind is Kind.LINK}
    assert cut == {(0, 1), (0, 2), (1, 2)}
    assert Kind.LINK not in ring_kinds(["a"] * 2, COPIES)


def test_a_ring_of_one_node_is_struck_too() -> None:
    assert draw(1, ["a"], MINUTE_MS)


def test_a_strike_waits_for_its_nodes_and_until_few_others_suffer() -> None:
    one, rack = Strike(Kind.KILL, (1,), 0, 1), Strike(Kind.RACK, (1, 4), 0, 1)
    assert bearable(one, {})
    assert bearable(one, {0: Kind.PAUSE})
    assert not bearable(one, {1: Kind.PAUSE})
    assert not bearable(one, {0: Kind.PAUSE, 2: Kind.PAUSE})
    assert bearable(rack, {})
    assert not bearable(rack, {0: Kind.PAUSE})


def test_no_second_node_is_lost_for_good_before_the_first_is_replaced() -> None:
    loss = Strike(Kind.LOSS, (1,), 0, 1)
    assert bearable(loss, {0: Kind.KILL})
    assert not bearable(loss, {0: Kind.LOSS})


def test_every_copy_of_a_service_is_killed_at_once_and_one_is_missing_for_long() -> None:
    services = ["catalog", "catalog", "orders"]
    strikes = draw_strikes(1, services, 3 * MINUTE_MS, PROGRAM_KINDS)
    assert {strike.nodes for strike in strikes if strike.kind is Kind.ALL} == {(0, 1), (2,)}
    assert all(s.lasts_ms >= 10_000 for s in strikes[:-1] if s.kind is Kind.MISSING)


def test_a_storm_is_followed_by_an_outage_for_each_minute_and_of_each_kind() -> None:
    assert [each.kind for each in draw_outages(1, 5, 20_000)] == [Kind.CUT]
    assert [each.kind for each in draw_outages(1, 5, 300_000)] == list(OUTAGE_KINDS)
