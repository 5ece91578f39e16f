"""Under test: anel.ring.placement: copies of which only the number is given."""

import pytest

from anel.data.replication import Replication, by_datacenter, simple
from anel.ring.placement import kept, spread

PLACES = {"a": ("dc1", "r1"), "b": ("dc1", "r2"), "c": ("dc1", "r3"), "x": ("dc2", "r1")}


def places(nodes: str) -> list[tuple[str, str]]:
    return [PLACES.get(node, (node, "r1")) for node in nodes]


@pytest.mark.parametrize(
    ("copies", "nodes", "placement"),
    [
        (3, "aaaaa", simple(3)),
        (3, "aabbc", by_datacenter({"dc1": 3})),
        (2, "ab", by_datacenter({"dc1": 2})),
        (1, "abcx", simple(1)),  # One copy is as safe anywhere.
        (3, "abcxxx", by_datacenter({"dc1": 2, "dc2": 1})),  # To the racks that are free.
        (3, "aaxxx", by_datacenter({"dc1": 1, "dc2": 2})),  # To where more nodes are.
        (3, "aaxxyyz", by_datacenter({"dc1": 1, "dc2": 1, "y": 1})),
        (4, "abcx", by_datacenter({"dc1": 3, "dc2": 1})),
        (5, "ab", by_datacenter({"dc1": 5})),  # As asked for; the ring may grow.
    ],
)
def test_copies_go_to_distinct_datacenters_and_racks(
    copies: int, nodes: str, placement: Replication
) -> None:
    assert spread(copies, places(nodes)) == placement


@pytest.mark.parametrize(
    ("present", "copies", "nodes", "placement"),
    [
        (simple(3), 3, "aabbc", simple(3)),  # A ring that was never spread.
        (simple(2), 3, "abc", by_datacenter({"dc1": 3})),
        (by_datacenter({"dc1": 3}), 3, "aabbcx", by_datacenter({"dc1": 3})),
        (by_datacenter({"dc1": 3}), 2, "ab", by_datacenter({"dc1": 2})),
        (by_datacenter({"dc1": 2, "dc2": 1}), 3, "aaa", simple(3)),  # dc2 has left.
        (by_datacenter({"dc1": 2, "dc2": 1}), 3, "axx", by_datacenter({"dc1": 1, "dc2": 2})),
    ],
)
def test_a_placement_stays_for_as_long_as_the_ring_can_hold_it(
    present: Replication, copies: int, nodes: str, placement: Replication
) -> None:
    assert kept(present, copies, places(nodes)) == placement
