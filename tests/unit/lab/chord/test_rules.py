"""Chord's pure rules: every golden table and look-up, and what each hop is worth."""

from bisect import bisect_left

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from anel.lab.chord import rules
from anel.lab.chord.rules import RoutingChoice, Rule, closest, route, step
from tests.unit.lab.chord.golden import (
    BITS,
    EXTRA,
    FIGURE,
    NODES,
    OWNER,
    PAIRS,
    PATHS,
    PATHS_BEYOND,
    RING,
    SIZE,
)

BOTH = pytest.mark.parametrize("rule", list(Rule))
rings = st.integers(3, 10).flatmap(
    lambda bits: st.tuples(
        st.just(bits),
        st.lists(st.integers(0, (1 << bits) - 1), min_size=1, max_size=12, unique=True),
        st.integers(0, (1 << bits) - 1),
    )
)


def finger_to(nodes, node, key, size):
    """Return the next hop as `chord_arrays` finds it, without a finger table."""
    goal = nodes[bisect_left(nodes, key) - 1]
    power = ((goal - node) % size).bit_length() - 1
    return nodes[bisect_left(nodes, (node + (1 << power)) % size) % len(nodes)]


def test_the_figures_finger_tables() -> None:
    assert {str(node): list(RING[node].fingers) for node in NODES} == FIGURE["finger_tables"]


def test_the_figures_owners() -> None:
    assert {key: rules.successor(NODES, key) for key in range(SIZE)} == OWNER


def test_the_papers_rule_takes_all_288_golden_paths() -> None:
    assert {pair: route(RING, *pair, BITS).path for pair in PAIRS} == PATHS


def test_the_chapters_rule_takes_its_288_paths_of_which_30_differ() -> None:
    found = {pair: route(RING, *pair, BITS, rule=Rule.BEYOND).path for pair in PAIRS}
    assert found == PATHS_BEYOND
    assert sum(found[pair] != PATHS[pair] for pair in PAIRS) == 30


@BOTH
def test_the_three_look_ups_of_the_figure_use_the_entries_drawn(rule: Rule) -> None:
    for pair, (path, entries) in EXTRA["fig05_04_entries"].items():
        source, key = map(int, pair.split("->"))
        found = route(RING, source, key, BITS, rule=rule)
        assert (list(found.path), list(found.entries)) == (path, entries)


def test_21_asked_for_31_wraps_and_takes_its_third_entry() -> None:
    assert step(RING[21], 31, SIZE, Rule.BEYOND) == RoutingChoice(3, is_owner=False)
    assert step(RING[28], 31, SIZE, Rule.BEYOND) == RoutingChoice(1, is_owner=True)


def test_105_of_256_remote_look_ups_find_no_greater_entry() -> None:
    last = [step(RING[source], key, SIZE, Rule.BEYOND).entry == BITS for source, key in PAIRS]
    found = [
        pair
        for pair, is_last in zip(PAIRS, last, strict=True)
        if is_last
        and rules.distance(pair[0], RING[pair[0]].fingers[-1], SIZE)
        <= rules.distance(*pair, SIZE)
    ]
    assert len(found) == EXTRA["no_entry_greater"]


@BOTH
def test_the_books_ring_of_8_bits(rule: Rule) -> None:
    book = EXTRA["chord_m8"]
    ring = rules.tables(book["nodes"], 8)
    assert {str(node): list(known.fingers) for node, known in ring.items()} == book["fingers"]
    for node, (first, last) in book["ranges"].items():
        assert rules.successor(book["nodes"], first) == int(node)
        assert rules.is_in(first, ring[int(node)].predecessor, last, 256)
        assert not rules.is_in(first - 1, ring[int(node)].predecessor, last, 256)
    for pair, path in book["lookups"].items():
        source, key = map(int, pair.split("->"))
        assert list(route(ring, source, key, 8, rule=rule).path) == path


@settings(max_examples=40)
@given(rings, st.sampled_from(Rule))
def test_every_look_up_arrives_within_m_hops(
    drawn: tuple[int, list[int], int], rule: Rule
) -> None:
    bits, nodes, key = drawn
    nodes.sort()
    ring = rules.tables(nodes, bits)
    for source in nodes:
        found = route(ring, source, key, bits, rule=rule)
        assert found.owner == rules.successor(nodes, key)
        assert len(found.entries) <= bits


def goal_of(nodes: list[int], key: int, rule: Rule) -> int:
    # The last node before the key; by the chapter's rule a node that is the key counts too.
    if rule is Rule.BEYOND and key in nodes:
        return key
    return rules.predecessor(nodes, key)


@settings(max_examples=40)
@given(rings, st.sampled_from(Rule))
def test_every_hop_at_least_halves_the_distance_to_the_keys_predecessor(
    drawn: tuple[int, list[int], int], rule: Rule
) -> None:
    bits, nodes, key = drawn
    nodes.sort()
    ring, size = rules.tables(nodes, bits), 1 << bits
    goal = goal_of(nodes, key, rule)
    for node in nodes:
        taken = step(ring[node], key, size, rule)
        if not taken.is_owner:
            left = rules.distance(ring[node].fingers[taken.entry - 1], goal, size)
            assert 2 * left <= rules.distance(node, goal, size)


def test_a_hop_need_not_halve_the_distance_to_the_key_itself() -> None:
    # From 9 to key 31 by node 28: 22 are left of it, then 3; but from 28 to key 26 the hops
    # to 4 and on shrink to the predecessor, not to the key.
    worse = [
        (source, key)
        for source, key in PAIRS
        if not (taken := step(RING[source], key, SIZE)).is_owner
        and 2 * rules.distance(RING[source].fingers[taken.entry - 1], key, SIZE)
        > rules.distance(source, key, SIZE)
    ]
    assert worse


@settings(max_examples=40)
@given(rings)
def test_one_bisection_finds_the_entry_that_the_table_gives(
    drawn: tuple[int, list[int], int],
) -> None:
    bits, nodes, key = drawn
    nodes.sort()
    ring, size = rules.tables(nodes, bits), 1 << bits
    for node in nodes:
        taken = step(ring[node], key, size)
        if not taken.is_owner:
            expected = ring[node].fingers[taken.entry - 1]
            assert finger_to(nodes, node, key, size) == expected


@settings(max_examples=40)
@given(rings, st.sampled_from(Rule))
def test_the_closest_of_what_a_node_knows_is_the_entry_that_the_table_gives(
    drawn: tuple[int, list[int], int], rule: Rule
) -> None:
    bits, nodes, key = drawn
    nodes.sort()
    ring, size = rules.tables(nodes, bits), 1 << bits
    for node in nodes:
        taken = step(ring[node], key, size, rule)
        if not taken.is_owner:
            reaches = sorted(
                {rules.distance(node, each, size) or size for each in ring[node].fingers}
            )
            expected = rules.distance(node, ring[node].fingers[taken.entry - 1], size)
            far = rules.distance(node, key, size)
            assert reaches[closest(reaches, far, rule)] == expected


def test_nothing_lies_before_a_key_that_the_successor_owns() -> None:
    assert closest([7, 12, 20], 4) == -1


def test_successors_only_take_every_node_on_the_way() -> None:
    lengths = []
    for source, key in PAIRS:
        found = rules.route_by_successor(RING, source, key, BITS)
        assert found.owner == OWNER[key]
        lengths.append(len(found.path) - 1)
    assert max(lengths) == len(NODES) - 1


def test_both_neighbours_take_fewer_hops_than_successors_only() -> None:
    def hops(by: object) -> int:
        assert callable(by)
        found = [by(RING, source, key, BITS) for source, key in PAIRS]
        assert [each.owner for each in found] == [OWNER[key] for _, key in PAIRS]
        return sum(len(each.path) - 1 for each in found)

    assert hops(rules.route_by_neighbours) < hops(rules.route_by_successor)


def test_a_node_alone_owns_every_key() -> None:
    ring = rules.tables([7], BITS)
    assert all(route(ring, 7, key, BITS).path == (7,) for key in range(SIZE))


def test_tables_that_are_not_a_rings_are_found_out() -> None:
    blind = {
        node: known._replace(fingers=known.fingers[:1] * BITS) for node, known in RING.items()
    }
    with pytest.raises(AssertionError, match="7 hops from 1 did not reach the owner of 26"):
        route(blind, 1, 26, BITS)
