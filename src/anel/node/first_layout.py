"""Moves a new ring that lists its founders to the default layout of Raft groups.

The id and the first view of an `initial_ring` follow from the settings, and a founder with a new disk
derives them again. So omitted settings always stand for `per-primary` and `many` there, and a new
ring reaches `per-set` and `one` by the changes that an operator would ask for::

    mark    a founder that begins with an empty store notes that the move is due, and gossips that
    move    once all members are up and a majority has the mark, the first of those proposes each step
    end     a node drops its mark when the ring has arrived, or when too few members have one

In a ring that has served, only a founder with a new disk can have the mark, so that ring stays as it
is. The doors stay shut during the move, but do not wait for an absent founder: keys that are written
before it starts move as in any ring change.

Source: docs/design/ring-changes.md#the-first-view and docs/design/raft.md#redis-in-one-group.
"""

import logging

from anel.env import Env, NodeId
from anel.errors import InvalidRequest
from anel.membership.membership import Membership
from anel.metadata.change_requests import RingChangeRequests
from anel.metadata.ring_changes import RingChanges
from anel.node.settings import NodeSettings
from anel.ring.placement import has_one_redis_group
from anel.ring.ring import Ring
from anel.storage.store import Store

_META = b"first-layout"  # On disk: never change.
_STATE = "first_layout"
MEETING_NS = 3 * 10**9  # Founders that are started together have met by then.
MOVE_NS = 20 * 10**9  # An empty ring moves in a few seconds; one with keys serves meanwhile.

_log = logging.getLogger("anel.ring")


class FirstLayout:
    """This founder's part in the move.

    Attributes:
        holds_doors: Whether clients must still wait for the move. Once false, it stays so.
    """

    def __init__(
        self,
        env: Env,
        store: Store,
        settings: NodeSettings,
        ring: Ring,
        membership: Membership,
        *,
        requests: RingChangeRequests,
        changes: RingChanges,
    ) -> None:
        self._env = env
        self._store = store
        self._settings = settings
        self._ring = ring
        self._membership = membership
        self._requests = requests
        self._changes = changes
        self._is_due = self._is_proposing = self.holds_doors = False
        self._started_ns = 0

    def load(self) -> None:
        """Read the mark, or mark a founder's new store. Call this before a new ring is formed."""
        if not (self._settings.moves_to_per_set or self._settings.moves_to_one_group):
            return
        if not self._ring.is_formed and not self._store.recovering:
            self._store.put_meta(_META, b"due")
        if self._store.get_meta(_META) is not None:
            self._is_due = self.holds_doors = True
            self._started_ns = self._env.now_ns()
            self._membership.update(**{_STATE: 1})

    def ring_changed(self) -> None:
        """Drop the mark if the ring has arrived, so that an operator's later choice stands."""
        if self._is_due and not self._lacks_per_set() and not self._lacks_one_group():
            self._end()

    def beat(self) -> None:
        """Propose the next step, if it is this node's turn, and decide on the doors."""
        if not self._is_due:
            self.holds_doors = False
            return
        view, marked = self._ring.view, self._marked_members()
        if self._env.now_ns() - self._started_ns >= (MEETING_NS if marked is None else MOVE_NS):
            self.holds_doors = False
        if marked is None or self._is_proposing:
            return
        is_stable = view.uses_raft and not view.is_switching and view.change is None
        if 2 * len(marked) <= len(view.members):
            self._end()
        elif is_stable and marked[0] == self._ring.self_id:
            self._is_proposing = True
            if self._lacks_per_set():
                self._changes.change_group_layout(True, self._on_decided)
            else:
                self._requests.group_redis(True, self._on_decided)

    def _lacks_per_set(self) -> bool:
        return self._settings.moves_to_per_set and not self._ring.view.has_group_per_set

    def _lacks_one_group(self) -> bool:
        placed = self._ring.view.placed
        return self._settings.moves_to_one_group and not has_one_redis_group(placed)

    def _marked_members(self) -> list[NodeId] | None:
        """List the members that have the mark; None unless all are up and have said so."""
        marked = []
        for member in self._ring.view.members:
            endpoint = self._membership.endpoint(member.node)
            # A node gossips its mark before its release.
            if endpoint is None or not endpoint.is_alive or "release" not in endpoint.states:
                return None
            if endpoint.states.get(_STATE):
                marked.append(member.node)
        return marked

    def _on_decided(self, failure: object) -> None:
        self._is_proposing = False  # After a passing failure, the next beat tries again.
        if isinstance(failure, InvalidRequest) and self._ring.view.change is None:
            _log.warning("the new ring keeps several Raft groups for Redis: %s", failure)
            self._end()

    def _end(self) -> None:
        self._is_due = False
        self._store.put_meta(_META, None)
        self._membership.update(**{_STATE: 0})
