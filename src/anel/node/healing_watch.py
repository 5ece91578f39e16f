"""Judges a healing while it is under way, and rolls it back if it must not end or cannot.

::

    a receiver is full, or a keyspace would lose copies     no node reports its part as done;
                                                            any node soon rolls the change back
    dead nodes keep it from ending                          its driver rolls it back once no rows
                                                            have moved for a while

What others have added to the change, such as a join, goes on. A rollback gives nothing up, since
every write during a change has reached enough of the old replicas too.

A receiver looks at its own disk, since gossip may be slower than the copy. A blocked healing may
still end, because the dead node may have given its rows already, so only its driver rolls it back.

An exhausted node blocks a healing too: beside the dead node, its groups need it to log a handover,
and it cannot catch up.

Source: CORRECTNESS 32; docs/design/health.md#healing.
"""

import logging
from typing import Protocol

from anel.data.log_entry import EntryKind
from anel.data.schema.schema_state import Stamp
from anel.errors import RequestFailed, RequestRefused
from anel.metadata.ring_changes import RingChanges
from anel.node import healing
from anel.node.disk_space import DiskSpace
from anel.node.validator import blockage, damage
from anel.ring.healed import is_healing
from anel.ring.obstacle import Obstacle
from anel.ring.ring_view import encode

HARMFUL_S = 10  # Time for a full node to compact, and for all nodes to hear of it.
BLOCKED_S = 45  # Longer than a restart, and than the driver waits for a dead newcomer.

_log = logging.getLogger("anel.ring")


class Host(healing.Host, Protocol):
    """The parts of a node that the watch needs (`anel.node.parts`)."""

    disk_space: DiskSpace
    ring_changes: RingChanges
    healing: healing.Healing


class HealingWatch:
    """One node's watch over the healing in progress, whichever node has begun it."""

    def __init__(self, node: Host) -> None:
        self._node = node
        self._epoch = self._moved = 0
        self._harmful_s = self._blocked_s = 0
        self._is_proposing = False
        self._basis: object = None
        self._damage: Obstacle | None = None

    def objection(self) -> Obstacle | None:
        """Return why the healing in progress must not end, if so."""
        node = self._node
        if not self._is_watching():
            return None
        if (basis := (node.ring.epoch, node.schema.digest)) != self._basis:
            self._basis, self._damage = basis, damage(node)
        node.disk_space.look()  # A copy may fill the disk between two beats.
        return self._damage or node.capacity_check.overflow(node.ring.view)

    def beat(self) -> None:
        """Count a second, and propose a rollback if one is due."""
        node = self._node
        if not self._is_watching():
            return
        if node.ring.epoch != self._epoch:
            self._epoch = node.ring.epoch
            self._moved = self._harmful_s = self._blocked_s = 0
        moved = sum(told.percent for told in node.ring_changes.progress.values())
        is_stalled, self._moved = moved <= self._moved, max(moved, self._moved)
        self._harmful_s = self._harmful_s + 1 if self.objection() else 0
        self._blocked_s = self._blocked_s + 1 if is_stalled and self._blockage() else 0
        if not self._is_proposing and self._reason():
            self._roll_back()

    def _is_watching(self) -> bool:
        """Return whether the ring is healing. An operator who accepts a loss has taken over."""
        ring = self._node.ring
        is_member = ring.is_formed and not ring.has_left
        return is_member and is_healing(ring.view) and not ring.token_map.lost

    def _blockage(self) -> Obstacle | None:
        node = self._node
        if not node.ring_changes.waiting_for:
            return None  # Only the driver knows whether rows still move.
        outlook = node.healing.outlook()
        if outlook.nodes and not outlook.obstacle:
            return None  # Healing will add to the change that these go out too.
        return blockage(node)

    def _reason(self) -> Obstacle | None:
        if self._harmful_s > HARMFUL_S + healing.turn_s(self._node):
            return self.objection()
        return self._blockage() if self._blocked_s > BLOCKED_S else None

    def _roll_back(self) -> None:
        node, epoch = self._node, self._epoch

        def make(_: Stamp) -> tuple[str, bytes] | None:
            if node.ring.epoch != epoch or (reason := self._reason()) is None:
                return None
            _log.warning("healing is rolled back: %s", reason)
            return "healing is rolled back", encode(node.change_requests.without_healing())

        def done(outcome: RequestRefused | RequestFailed | None) -> None:
            self._is_proposing = False
            if outcome is not None:
                self._harmful_s = self._blocked_s = 0
                _log.warning("healing could not be rolled back yet: %s", outcome.text)

        self._is_proposing = True
        node.log.propose(EntryKind.RING, make, done)
