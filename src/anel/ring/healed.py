"""Tells which part of a ring change is healing's, and whether the change has any other part.

Source: CORRECTNESS 32.
"""

from anel.env import NodeId
from anel.ring.placement import is_placed_anew
from anel.ring.ring_view import RingView


def going_out(view: RingView) -> list[NodeId]:
    """List the members that go out in the view's change."""
    return [node for node in (view.change or view).out if node not in view.out]


def coming_in(view: RingView) -> list[NodeId]:
    """List the members that are out, and get tokens in the view's change."""
    return [each.node for each in view.next_members if each.tokens and each.node in view.out]


def is_healing(view: RingView) -> bool:
    """Return whether the view has a change that healing has begun or extended."""
    return view.change is not None and bool(going_out(view) or coming_in(view))


def is_only_healing(view: RingView) -> bool:
    """Return whether nobody but healing has asked for anything in the view's change."""
    change, healed = view.change, (*going_out(view), *coming_in(view))
    if change is None or change.is_chain != view.is_chain:
        return False
    before, after = (
        {each.node: bool(each.tokens) for each in side.members if each.node not in healed}
        for side in (view, change)
    )
    return before == after and not is_placed_anew(view)
