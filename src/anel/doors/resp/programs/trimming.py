"""Trims a collection by copying the elements that stay; a purge frees the old rows."""

from anel.doors.resp.element_rows import State
from anel.doors.resp.programs.collection import Collection
from anel.doors.resp.programs.key_view import KeyView

FEW = 256  # Deleting this many elements takes only a few milliseconds.


def emptied[C: Collection](
    view: KeyView, found: C, *, kept: int, keeping_cost: float = 1
) -> C | None:
    """Return a new, empty version of a key to copy the kept elements into.

    Return None if deleting the other elements is cheaper than copying.

    Args:
        keeping_cost: The cost of copying one element, relative to deleting one.
    """
    if (
        found.length - kept <= max(kept * keeping_cost, FEW)
        or found.elements.key_version == view.new_key_version
    ):
        return None
    head = view.find(found.key)
    assert head is not None
    return type(found)(view, found.key, State(view.new_key_version), head.expire_at_ms)
