"""What a ring becomes when nodes come and go: shares stay even, and tokens do not pile up."""

import msgspec
import pytest

from anel.data.replication import by_datacenter, simple
from anel.env import NodeId
from anel.errors import InvalidRequest
from anel.ring.next_members import Members, find, joined, left, removed, restored, returned
from anel.ring.ring_view import Change, Location, ring_view
from anel.ring.token_map import TokenMap
from tests.kit.nodes import newcomer, node_id, view_of


def shares(members: Members) -> list[float]:
    ring = TokenMap(ring_view(bytes(16), 1, members))
    return [ring.share(member.node) for member in members if member.tokens]


def test_five_join_and_leave_and_shares_stay_even() -> None:
    members = view_of(3, 16).members
    for turn in range(3):
        for number in range(3, 8):
            members = joined(members, newcomer(number + 10 * turn))
        assert max(shares(members)) < 1.1 / 8
        for number in range(3, 8):
            members = left(members, node_id(number + 10 * turn))
            members = tuple(member for member in members if member.tokens)
        assert max(shares(members)) < 1.1 / 3
    assert max(len(member.tokens) for member in members) < 120


@pytest.mark.parametrize("vnodes", [1, 16])
@pytest.mark.parametrize("gone", [(0,), (3,), (1, 2), (4, 0)])
def test_a_node_that_stays_after_all_receives_no_range(vnodes, gone) -> None:
    view = view_of(5, vnodes)
    members = view.members
    for number in gone:
        members = left(members, node_id(number))
    members = joined(members, newcomer(5)._replace(vnodes=vnodes))
    for number in gone:
        members = restored(members, view.members, node_id(number), is_chain=False)
    before, after = TokenMap(view), TokenMap(ring_view(bytes(16), 2, members))
    for part in after.ranges(simple(3)):
        assert set(part.replicas) <= {*before.replicas(part.end, simple(3)), node_id(5)}


def test_who_leaves_is_followed_by_capacity() -> None:
    members = view_of(3, 16).members
    members = joined(members, newcomer(3)._replace(capacity=2.0))
    members = left(members, node_id(0))
    assert shares(members) == pytest.approx([0.25, 0.25, 0.5], rel=0.1)


def test_who_leaves_is_followed_within_its_datacenter() -> None:
    before = tuple(
        msgspec.structs.replace(member, location=Location("ab"[number % 2]))
        for number, member in enumerate(view_of(8, 16).members)
    )
    members = left(before, node_id(0))
    assert all(member in members for member in before if member.location.datacenter == "b")
    ring = TokenMap(ring_view(bytes(16), 1, members))
    held = [ring.share(node_id(number), by_datacenter({"a": 1})) for number in (2, 4, 6)]
    assert held == pytest.approx([1 / 3] * 3, rel=0.05)


def test_who_takes_a_dead_ones_place_has_its_capacity() -> None:
    members = joined(view_of(3, 16).members, newcomer(3)._replace(capacity=2.0))
    members = joined(members, newcomer(4, replaces=node_id(3)))
    assert [m.capacity for m in members if m.node == node_id(4)] == [2.0]


def test_a_newcomer_of_no_sensible_capacity_is_refused() -> None:
    with pytest.raises(InvalidRequest, match="capacity is 99"):
        joined(view_of(3).members, newcomer(3)._replace(capacity=99.0))


def test_one_that_leaves_stays_a_member_without_tokens() -> None:
    members = left(view_of(3).members, node_id(1))
    assert {member.node: bool(member.tokens) for member in members} == {
        node_id(0): True,
        node_id(1): False,
        node_id(2): True,
    }


def test_one_that_takes_a_dead_ones_place_has_its_tokens() -> None:
    view = view_of(3)
    members = joined(view.members, newcomer(7, replaces=node_id(1)))
    assert [m.tokens for m in members if m.node == node_id(7)] == [view.members[1].tokens]
    assert node_id(1) not in [member.node for member in members]


def test_one_that_takes_the_place_of_a_dead_leaver_gets_tokens_of_its_own() -> None:
    members = left(view_of(3).members, node_id(1))
    members = joined(members, newcomer(7, replaces=node_id(1)))
    assert {member.node: bool(member.tokens) for member in members} == {
        node_id(0): True,
        node_id(2): True,
        node_id(7): True,
    }


def test_the_last_one_that_is_left_holds_everything() -> None:
    members = removed(removed(view_of(3).members, node_id(0)), node_id(2))
    assert shares(members) == [1.0]


@pytest.mark.parametrize("change", [left, removed])
def test_the_last_one_cannot_go(change: object) -> None:
    assert callable(change)
    with pytest.raises(InvalidRequest, match="only one that holds data"):
        change(view_of(1).members, node_id(0))


def test_a_node_that_is_no_member_cannot_go() -> None:
    with pytest.raises(InvalidRequest, match="not in the ring"):
        left(view_of(3).members, NodeId(bytes(16)))


def test_who_is_in_the_ring_does_not_join_again() -> None:
    with pytest.raises(InvalidRequest, match="data folder copied"):
        joined(view_of(3).members, newcomer(1))


def test_a_returning_node_is_refused_a_token_that_a_joining_one_would_be() -> None:
    members = left(view_of(3, 16).members, node_id(0))
    with pytest.raises(InvalidRequest, match="token 12345 is not the end of a leaf"):
        returned(members, newcomer(0)._replace(tokens=(12345,)))


def test_a_returning_node_takes_no_token_that_another_has_pinned() -> None:
    out, pinned, other = view_of(3, 16).members
    pinned = msgspec.structs.replace(pinned, is_pinned=True)
    members = left((out, pinned, other), out.node, is_chain=True)
    after = returned(members, newcomer(0)._replace(tokens=pinned.tokens[:1]), is_chain=True)
    assert find(after, pinned.node) == pinned
    assert find(after, out.node).tokens


def test_the_places_that_were_taken_are_bounded_and_none_is_forgotten(monkeypatch) -> None:
    monkeypatch.setattr("anel.ring.ring_view.NODES_MAX", 2)
    view, epochs = view_of(1, 1), {}
    for place in "abc":
        old = msgspec.structs.replace(view.members[0], node=node_id(0), place=place)
        heir = msgspec.structs.replace(old, node=node_id(1))
        view = msgspec.structs.replace(view, members=(old,)).begun(Change("", (heir,)))
        epochs[place] = view.epoch
        view = view.ended()
        assert not view.was_taken(place, after_epoch=view.epoch)
    assert len(view.taken) == 2
    assert all(view.was_taken(place, after_epoch=epoch) for place, epoch in epochs.items())
    assert not view.was_taken("d", after_epoch=epochs["c"])
