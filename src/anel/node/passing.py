"""Marks a member that stays dead as *passed*, so that serial tables are purged without it.

::

    member  --dead for `heal_after_s`, and a purge is needed-->  passed      (this module)
    passed  --returns, and drops its serial rows------------->  member      (`passed_node`)

The mark is in the ring's view. Whoever has that view ignores the node in Raft groups, and whoever
lacks it can neither take part in a purge nor exchange rows with one who does. The node's return
costs a full copy of its serial rows, so it is marked only once garbage matters.

Source: CORRECTNESS 33; decision 0128.
"""

import logging
from collections.abc import Collection, Iterable
from typing import Protocol

from anel.coordinator.replica import Replica
from anel.data.log_entry import EntryKind
from anel.data.replication import Replication
from anel.data.schema.schema_state import Stamp
from anel.env import NodeId, short
from anel.errors import RequestFailed, RequestRefused
from anel.node import healing
from anel.node.disk_space import DiskSpace, Purgeable
from anel.node.ring_history import RingHistory
from anel.repair.purging import LAG_US, Purging
from anel.repair.serial_purging import SerialPurging
from anel.ring.ring_view import encode
from anel.ring.sources import majority
from anel.ring.token_map import TokenMap

# A node with tokens is passed after missing so many regular purges, however little they would find:
# a day, by default. One that is out has no rows to copy again, and is passed after missing one.
MISSED_PURGES_MAX = 24
_S = 1_000_000_000

_log = logging.getLogger("anel.ring")


class Host(healing.Host, Protocol):
    """The parts of a node that passing needs (`anel.node.parts`)."""

    replica: Replica
    history: RingHistory
    purging: Purging
    serial_purging: SerialPurging
    disk_space: DiskSpace
    healing: healing.Healing


class Passing:
    """Proposes the marks. Every node counts by itself, and any node may propose."""

    def __init__(self, node: Host) -> None:
        self._node = node
        self._dead_since_ns: dict[NodeId, int] = {}
        self._is_proposing = False

    def beat(self) -> None:
        """Propose the mark that is due, if any. Call this once a second."""
        node = self._node
        dead, now_ns = node.membership.dead, node.env.now_ns()
        if 2 * len(dead) >= len(node.ring.members):
            dead = []  # This node may be the one that is cut off.
        self._dead_since_ns = {each: self._dead_since_ns.get(each, now_ns) for each in dead}
        due = next(filter(self._is_due, dead), None)
        if due is not None and not self._is_proposing and not self.obstacle(due):
            self._propose(due)

    def in_s(self, dead: NodeId) -> int:
        """Return the seconds until a dead member may be passed, if a purge is needed by then."""
        return max(0, self._node.settings.heal_after_s - self._dead_s(dead))

    def obstacle(self, dead: NodeId) -> str:
        """Return why a dead member must not be passed, or ""."""
        node, view = self._node, self._node.ring.view
        if not node.settings.pass_dead_nodes:
            return "the setting `pass_dead_nodes` is off"
        if not node.settings.heal_after_s or node.healing.is_suspended():
            return "healing is turned off or suspended"
        if not view.uses_raft or view.is_switching:
            return "the ring agrees by Paxos rounds: run `anel ring --use-groups`"
        if view.change is not None:
            return "the ring is changing"
        token_map, membership = node.ring.token_map, node.membership
        recovering = filter(membership.is_recovering, token_map.nodes)
        absent = (*membership.dead, *token_map.passed, *recovering)
        for name, replication in self._keyspaces():
            if lacks_majority(token_map, replication, dead, absent):
                return (
                    f"some rows of keyspace {name} have no majority without node {short(dead)}"
                )
        return ""

    def away(self) -> list[NodeId]:
        """List the members for which the purge of all tables waits: the dead and the passed ones."""
        node = self._node
        if not node.ring.is_formed:
            return []
        return sorted(dict.fromkeys((*node.membership.dead, *node.ring.token_map.passed)))

    def purgeable(self) -> Purgeable:
        """Return which garbage of this node can be purged without an operator."""
        node, away = self._node, self.away()
        if not away:
            return Purgeable.ALL
        unpassed = (each for each in away if each not in node.ring.token_map.passed)
        if node.replica.bounds.is_passed or any(map(self.obstacle, unpassed)):
            return Purgeable.NONE
        return Purgeable.SERIAL

    def is_purge_wanted(self) -> bool:
        """Return whether some node waits for an early purge of serial tables."""
        node = self._node
        return node.disk_space.wanted_purge() > node.replica.bounds.serial_dropped_to

    def purge_horizon_us(self) -> int:
        """Return the latest instant up to which any node may have purged serial tables."""
        node = self._node
        known = max(node.purging.progress.instant, node.serial_purging.progress.instant)
        if node.replica.bounds.lacks_serial:  # Purges go on without this node.
            return max(known, node.env.wall_us() - LAG_US)
        after_s = node.settings.heal_after_s
        if node.settings.pass_dead_nodes and after_s and len(node.ring.members) > 2:
            # After a long pause, this node may be passed and not have heard of it yet.
            return max(known, node.env.wall_us() - 1_000_000 * after_s)
        return known

    def _keyspaces(self) -> Iterable[tuple[str, Replication]]:
        """Yield each replication that Raft groups serve, with the name of one such keyspace."""
        node = self._node
        served = (
            it for it in node.schema.keyspaces() if node.groups.number_of(it.name) is not None
        )
        names = {keyspace.replication: keyspace.name for keyspace in served}
        return ((name, replication) for replication, name in names.items())

    def _dead_s(self, dead: NodeId) -> int:
        now_ns = self._node.env.now_ns()
        return (now_ns - self._dead_since_ns.get(dead, now_ns)) // _S

    def _is_due(self, dead: NodeId) -> bool:
        node, token_map = self._node, self._node.ring.token_map
        dead_s, turn_s = self._dead_s(dead), healing.turn_s(node)
        if dead_s < node.settings.heal_after_s + turn_s or dead in token_map.passed:
            return False
        if self.is_purge_wanted():
            return True
        missed_max = 1 if dead in token_map.idle else MISSED_PURGES_MAX
        return 0 < missed_max * node.purging.interval_s <= dead_s

    def _propose(self, dead: NodeId) -> None:
        node = self._node

        def make(_: Stamp) -> tuple[str, bytes] | None:
            view = node.ring.view
            is_still_due = dead in node.membership.dead and self._is_due(dead)
            if not is_still_due or view.member(dead) is None or self.obstacle(dead):
                return None
            return f"serial tables are purged without node {short(dead)}", encode(
                view.passing(dead)
            )

        def done(outcome: RequestRefused | RequestFailed | None) -> None:
            self._is_proposing = False
            if outcome is not None:
                _log.warning("node %s could not be passed: %s", short(dead), outcome.text)

        self._is_proposing = True
        node.log.propose(EntryKind.RING, make, done)


def lacks_majority(
    token_map: TokenMap, replication: Replication, dead: NodeId, absent: Collection[NodeId]
) -> bool:
    """Return whether a range of a dead node has no majority without the `absent` nodes."""
    return any(
        sum(node not in absent for node in part.replicas) < majority(part.replicas)
        for part in token_map.ranges_of(dead, replication)
    )
