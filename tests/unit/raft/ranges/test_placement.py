"""Spans of leaves: what is left of some without others, and wishes within them."""

from random import Random

from anel.raft.ranges.ownership import Group, Span, leaves_in, without
from anel.raft.ranges.placement import Assignment, within

LEAVES = 40


def spans_of(leaves: set[int]) -> list[Span]:
    """Join some neighbours and leave others apart: both are allowed."""
    spans: list[Span] = []
    for leaf in sorted(leaves):
        if spans and spans[-1][1] == leaf - 1 and leaf % 5:
            spans[-1] = (spans[-1][0], leaf)
        else:
            spans.append((leaf, leaf))
    return spans


def some(random: Random) -> set[int]:
    return {leaf for leaf in range(LEAVES) if random.random() < random.choice((0.1, 0.5, 0.9))}


def test_spans_without_others_are_the_difference_of_their_leaves() -> None:
    random = Random(5)
    for _ in range(500):
        own, taken = some(random), some(random)
        gone = [*spans_of(taken), *spans_of(some(random) & taken)]
        random.shuffle(gone)
        assert leaves_in(without(spans_of(own), gone)) == sorted(own - taken)


def test_wishes_within_spans_are_cut_at_their_ends() -> None:
    random = Random(6)
    groups = [Group(number, (), ()) for number in range(3)]
    for _ in range(500):
        own = some(random)
        wishes = [
            Assignment(first, first + 3, groups[first % 3]) for first in range(0, LEAVES, 4)
        ]
        found = within(spans_of(own), wishes)
        assert [leaf for each in found for leaf in range(each.first, each.last + 1)] == sorted(
            own
        )
        assert all(each.group is groups[each.first // 4 * 4 % 3] for each in found)
