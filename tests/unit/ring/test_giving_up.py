"""Under test: anel.ring.next_members: who fails on the way in harms as few others as can be."""

import msgspec

from anel.data.replication import simple
from anel.ring.next_members import Members, given_up_for, joined, left
from anel.ring.ring_view import Change, Placed, RingView, in_order
from tests.kit.nodes import newcomer, node_id, view_of


def changing(view: RingView, members: Members, *placed: Placed) -> RingView:
    return view.begun(Change("much", in_order(members), placed))


def test_a_newcomer_that_was_alone_leaves_all_as_it_was() -> None:
    view = view_of(3)
    begun = changing(view, joined(view.members, newcomer(3)))
    assert given_up_for([node_id(3)], begun) == msgspec.structs.replace(view, epoch=3)


def test_the_pieces_cut_for_a_newcomer_fall_back_to_their_owners() -> None:
    view = view_of(3)
    one = joined(view.members, newcomer(3))
    both = joined(one, newcomer(4))
    after = given_up_for([node_id(4)], changing(view, both))
    assert after.change is not None
    assert after.change.members == in_order(one)
    assert "which died" in after.change.what


def test_a_dead_member_whose_heir_died_has_its_place_back() -> None:
    view = view_of(4)
    one = joined(view.members, newcomer(4))
    both = joined(one, newcomer(5, replaces=node_id(2)))
    after = given_up_for([node_id(5)], changing(view, both))
    assert after.change is not None
    assert after.change.members == in_order(one)


def test_what_a_newcomer_was_to_take_over_from_one_who_leaves_goes_to_the_others() -> None:
    view = view_of(3)
    members = left(joined(view.members, newcomer(3)), node_id(0))
    after = given_up_for([node_id(3)], changing(view, members))
    assert after.change is not None
    first, *others = after.change.members
    assert (first.node, first.tokens) == (node_id(0), ())
    assert [member.node for member in others] == [node_id(1), node_id(2)]
    held = {token for member in others for token in member.tokens}
    assert held <= {token for member in members for token in member.tokens}


def test_copies_that_came_with_a_newcomer_go_with_it() -> None:
    view = view_of(2)
    grown = Placed("redis", 0, simple(3), grows=True)
    begun = changing(view, joined(view.members, newcomer(2)), grown)
    assert given_up_for([node_id(2)], begun) == msgspec.structs.replace(view, epoch=3)


def test_a_member_that_was_to_take_rows_ends_the_whole_change() -> None:
    view = view_of(3)
    begun = changing(view, left(joined(view.members, newcomer(3)), node_id(0)))
    assert given_up_for([node_id(3), node_id(1)], begun) == begun.given_up()


def test_the_only_one_that_was_to_hold_anything_ends_the_whole_change() -> None:
    view = view_of(1)
    begun = changing(view, left(joined(view.members, newcomer(1)), node_id(0)))
    assert given_up_for([node_id(1)], begun) == begun.given_up()
