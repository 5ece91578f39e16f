"""Who votes on the ring's log: an odd few, spread over racks, mended as the ring changes."""

import pytest

from anel.data.log_entry import Configuration, Voter
from anel.env import NodeId
from anel.metadata.log_voters import first_voters, next_voters, voters_wanted
from anel.ring.ring_view import Location, Member, RingView, ring_view


def node(number: int) -> NodeId:
    return NodeId(bytes((number,)) * 16)


def ring(*places: str, epoch: int = 1) -> RingView:
    """Make a ring of nodes at places like `dc1/r1`."""
    members = tuple(
        Member(node(k), ("10.0.0.1", k), Location(*place.split("/")), (k,))
        for k, place in enumerate(places, 1)
    )
    return ring_view(bytes(16), epoch, members)


def flat(count: int) -> RingView:
    return ring(*["dc1/r1"] * count)


def configuration(*numbers: int) -> Configuration:
    return Configuration(0, 0, b"", tuple(Voter(node(number)) for number in numbers))


def living(*numbers: int) -> dict[NodeId, bytes]:
    return {node(number): b"" for number in numbers}


def numbers(voters: list[Voter] | None) -> list[int] | None:
    return None if voters is None else [voter.node[0] for voter in voters]


@pytest.mark.parametrize(
    ("nodes", "voters"), [(1, 1), (2, 1), (3, 3), (4, 3), (5, 5), (6, 5), (100, 5)]
)
def test_an_odd_few_vote(nodes: int, voters: int) -> None:
    assert voters_wanted(nodes) == voters
    assert len(first_voters(flat(nodes))) == voters


def test_voters_are_spread_over_datacenters_and_racks() -> None:
    view = ring(*["a/r1"] * 3, *["a/r2"] * 3, *["b/r1"] * 3)
    chosen = first_voters(view)
    places = [view.members[voter.node[0] - 1].location for voter in chosen]
    assert sorted(place.datacenter for place in places) == ["a", "a", "a", "b", "b"]
    assert {place.rack for place in places if place.datacenter == "a"} == {"r1", "r2"}


def test_nothing_changes_while_all_is_as_it_should_be() -> None:
    assert next_voters(configuration(1, 2, 3), flat(3), living(1, 2, 3)) is None
    assert next_voters(configuration(1, 2, 3), flat(3), living(1)) is None
    assert next_voters(configuration(1), flat(2), living(1, 2)) is None


def test_a_ring_that_grew_gets_more_voters_once_enough_live() -> None:
    made = configuration(2)
    assert numbers(next_voters(made, flat(3), living(1, 2, 3))) == [1, 2, 3]
    assert next_voters(made, flat(3), living(1, 2)) is None
    assert numbers(next_voters(configuration(1, 2, 3), flat(6), living(1, 2, 5, 6))) == [
        1,
        2,
        3,
        5,
        6,
    ]


def test_the_place_of_a_voter_that_left_is_taken() -> None:
    view = ring_view(bytes(16), 2, flat(4).members[1:])
    assert numbers(next_voters(configuration(1, 2, 3), view, living(2, 3, 4))) == [2, 3, 4]


def test_a_voter_that_lost_its_store_votes_with_the_new_one() -> None:
    stores = {**living(1, 2), node(3): b"new"}
    voters = next_voters(configuration(1, 2, 3), flat(3), stores)
    assert voters == [Voter(node(1)), Voter(node(2)), Voter(node(3), b"new")]


def test_no_one_of_three_datacenters_keeps_a_majority_of_the_voters() -> None:
    view, all_five = ring(*["a/r"] * 3, "b/r", "c/r"), configuration(1, 2, 3, 4, 5)
    assert numbers(next_voters(all_five, view, living(1, 2, 3, 4, 5))) == [1, 4, 5]
    assert numbers(next_voters(all_five, view, living(2, 3, 4, 5))) == [2, 4, 5]


def test_a_datacenter_that_is_down_neither_gains_nor_loses_voters() -> None:
    view = ring(*["a/r"] * 3, "b/r", "c/r")
    assert next_voters(configuration(1, 2, 3, 4, 5), view, living(1, 2, 3)) is None
    assert next_voters(configuration(1, 2, 3), view, living(1, 2, 3, 4)) is None
    assert next_voters(configuration(1, 4, 5), view, living(1, 2, 3, 4)) is None
