"""Keeps this node's setting `place` in the ring view, and finds out whether it was taken over.

A node with an empty disk replaces the dead member that has its place (`Draft.join`). All other
nodes may have restarted since that member died, so places are in the view and not in gossip. A
founder or a newcomer enters with its place. A member whose setting differs from the view proposes
the new place itself.

Source: docs/design/ring-changes.md#places.
"""

import logging

from msgspec.structs import replace

from anel.data.log_entry import EntryKind
from anel.data.schema.schema_state import Stamp
from anel.env import short
from anel.metadata.log import RingLog
from anel.ring.next_members import in_place
from anel.ring.ring import Ring
from anel.ring.ring_view import encode

_log = logging.getLogger("anel.ring")


class Place:
    """This node's place.

    Args:
        name: The setting; empty if the node has no place.
    """

    def __init__(self, name: str, ring: Ring, log: RingLog) -> None:
        self._name = name
        self._ring = ring
        self._log = log
        self._is_proposing = self._has_warned = False

    @property
    def is_taken(self) -> bool:
        """Whether another node took this place after the last view that had this node."""
        ring, later = self._ring, self._ring.view_without_self
        if later is None:
            return False
        own = ring.view.member(ring.self_id)
        place = (own and own.place) or self._name
        # A view of format 5 or lower has no record of the places that were taken over.
        heir = in_place(later.everyone, place)
        if heir is not None and ring.view.member(heir.node) is None:
            return True
        return bool(place) and later.was_taken(place, after_epoch=ring.epoch)

    def record(self) -> None:
        """Propose the place, if the view has another one for this node and the ring is stable."""
        if self._is_proposing or not self._is_due():
            return
        if (rival := in_place(self._ring.view.members, self._name)) is None:
            self._is_proposing = True
            self._log.propose(EntryKind.RING, self._entry, self._on_decided)
        elif not self._has_warned:
            self._has_warned = True
            _log.warning(
                "place %s belongs to node %s: give this node another `place`",
                self._name,
                short(rival.node),
            )

    def _is_due(self) -> bool:
        view = self._ring.view
        own = view.member(self._ring.self_id)
        is_stable = view.change is None and not view.is_switching and not self._ring.has_left
        return is_stable and own is not None and bool(own.tokens) and own.place != self._name

    def _entry(self, _: Stamp) -> tuple[str, bytes] | None:
        if not self._is_due() or in_place(self._ring.view.members, self._name):
            return None
        view, own = self._ring.view, self._ring.self_id
        members = tuple(
            replace(each, place=self._name) if each.node == own else each
            for each in view.members
        )
        what = f"node {short(own)} has " + (f"place {self._name}" if self._name else "no place")
        return what, encode(replace(view, epoch=view.epoch + 1, members=members))

    def _on_decided(self, _: object) -> None:
        self._is_proposing = False  # After a failure, the next call of `record` tries again.
