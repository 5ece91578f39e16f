"""Estimates whether the nodes have room for the rows that a ring change would bring them.

An operator may fill a node until it is exhausted, and the estimate takes rows to be spread evenly
over the tokens. Healing must leave every node able to take writes, so its estimate is cautious:
what all replicas of a range hold beyond an even share may be one large partition in that range.

Redis in one Raft group is not spread evenly, so it is counted apart, by the sizes that nodes gossip.

The store counts only rows by leaf, so healing may be refused although a large partition would not
move. Space that is freed only after the change does not count.

Source: CORRECTNESS 31 and 32.
"""

from collections import Counter
from collections.abc import Mapping
from typing import NamedTuple

from msgspec.structs import replace

from anel.data.replication import MovingReplication, Replication, target_of
from anel.data.schema.schema import REDIS
from anel.env import NodeId, short
from anel.limits import LEAVES
from anel.metadata.built_in_placement import may_hold_rows
from anel.node.disk_space import DiskSpace, Level, Space
from anel.printable import bytes_text
from anel.repair.services import RepairServices
from anel.ring.healed import is_healing
from anel.ring.obstacle import Cause, Obstacle
from anel.ring.placement import MANY_GROUPS_COMMAND, has_one_redis_group, redis_placement
from anel.ring.ring_view import Change, RingView
from anel.ring.token_map import TokenMap

# A node that a healing has filled needs so many times the room that it had, for another attempt.
RETRY_ROOM = 1.5
RETRY_AFTER_NS = 6 * 3_600 * 1_000_000_000  # Or this much time, in which data may be deleted.
_REMEDY = "delete data, or give it more disk space"


class _Gain(NamedTuple):
    """What a ring change brings one node.

    Attributes:
        grows: It gets a larger share of some keyspace.
        net_bytes: What it gets, less what it hands over after the change, if rows are spread evenly.
        peak_bytes: What it may get before it hands anything over.
    """

    grows: bool = False
    net_bytes: int = 0
    peak_bytes: int = 0


class CapacityCheck:
    """Judges ring changes by the disk space that the nodes gossip."""

    def __init__(self, services: RepairServices, disks: DiskSpace) -> None:
        self._services = services
        self._disks = disks
        self._view: RingView | None = None
        self._basis: object = None
        self._receivers: dict[NodeId, _Gain] = {}
        self._before_healing: dict[NodeId, Space] = {}
        self._needed_bytes: dict[NodeId, int] = {}  # By the nodes that a healing has filled,
        self._needed_until_ns = 0  # and for how long that counts.

    def shortage(self, view: RingView, change: Change, newcomers: Mapping[NodeId, int]) -> str:
        """Describe a node that lacks the room for a change, or return "" if none is known to.

        Args:
            newcomers: The room of the nodes that ask to join, in bytes.
        """
        is_one = has_one_redis_group(change.placed)
        # Nothing forces a move into one group, so it must leave Redis able to take writes.
        is_optional = is_one and not has_one_redis_group((view.change or view).placed)
        rooms = {
            node: space.writable_bytes if is_optional else space.room_bytes
            for node, space in self._spaces(view).items()
        }
        if not rooms:
            return ""
        gains, granted = self._gains(view, change), self._gains(view, view.change)
        for node, room_bytes in (rooms | dict(newcomers)).items():
            # The change in progress was judged before, or this one may be its remedy.
            granted_bytes = max(0, granted.get(node, _Gain()).net_bytes)
            gain_bytes = gains.get(node, _Gain()).net_bytes - granted_bytes
            if gain_bytes > room_bytes:
                text = f"{_lack(node, 'would get about', gain_bytes, room_bytes)}: {_REMEDY}"
                if is_one and self.redis_gains(view, change).get(node, 0) > 0:
                    text += ". It would hold all of Redis"
                    text += (
                        "" if is_optional else f", unless you run {MANY_GROUPS_COMMAND} first"
                    )
                return text
        return ""

    def redis_gains(self, view: RingView, change: Change) -> dict[NodeId, int]:
        """Return by how many bytes Redis grows or shrinks on each node whose share changes.

        This is empty unless Redis has one Raft group before the change, or after it.
        """
        redis = self._services.schema().keyspace(REDIS)
        if redis is None or not _counts_redis_apart(view, change):
            return {}
        present = TokenMap(replace(view, change=None))
        future = TokenMap(replace(view, members=change.members, change=None))
        nodes = dict.fromkeys((*present.nodes, *future.nodes))
        shares = {node: present.share(node, self._services.place(redis)) for node in nodes}
        held = {
            node: it.redis_bytes for node, it in self._spaces(view).items() if shares.get(node)
        }
        whole_bytes = max(held.values(), default=0)
        if held:
            whole_bytes = max(
                whole_bytes, int(sum(held.values()) / sum(shares[it] for it in held))
            )
        gains = {}
        for node, had in shares.items():
            share = future.share(node, redis_placement(change.placed))
            if share != had:
                gains[node] = int(share * whole_bytes - held.get(node, had * whole_bytes))
        return gains

    def crowding(self, view: RingView, change: Change) -> Obstacle | None:
        """Name a node that a healing might leave without room for writes."""
        spaces = self._spaces(view)
        if not spaces:
            return None
        gains, granted = self._gains(view, change), self._gains(view, view.change)
        is_recent = self._services.env.now_ns() < self._needed_until_ns
        for node, gain in gains.items():
            if (space := spaces.get(node)) is None:
                continue
            room_bytes = space.writable_bytes if gain.grows else space.room_bytes
            gain_bytes = gain.peak_bytes - granted.get(node, _Gain()).peak_bytes
            if gain_bytes > room_bytes or _overflows(gain, space):
                text = _lack(node, "might get", max(0, gain_bytes), room_bytes)
                remedy = _REMEDY
                if self.redis_gains(view, change).get(node, 0) > 0:
                    remedy += (
                        f", or spread Redis with {MANY_GROUPS_COMMAND} while all nodes are up"
                    )
                return Obstacle(Cause.NO_ROOM, text, remedy, nodes=(node,))
            if is_recent and room_bytes < self._needed_bytes.get(node, 0):
                text = f"node {short(node)} ran out of room at the last attempt"
                return Obstacle(Cause.NO_ROOM, text, _REMEDY, nodes=(node,))
        return None

    def overflow(self, view: RingView) -> Obstacle | None:
        """Name the nodes that receive rows in the view's change, and have run out of room."""
        spaces = self._spaces(view)
        full = {node: space for node, space in spaces.items() if space.level >= Level.FULL}
        if not full:
            return None
        # Each poll of the driver asks this, and a large ring takes milliseconds to place.
        if (basis := (view.epoch, self._services.tables.digest())) != self._basis:
            self._basis, self._receivers = basis, self._gains(view, view.change)
        gains = self._receivers
        nodes = tuple(it for it in gains if it in full and _overflows(gains[it], full[it]))
        if not nodes:
            return None
        text = f"node {short(nodes[0])}, which receives rows, is full"
        return Obstacle(Cause.NO_ROOM, text, _REMEDY, nodes=nodes)

    def ring_changed(self, view: RingView) -> None:
        """Remember the nodes that a healing has filled, or the same estimate would repeat it."""
        before, self._view = self._view or view, view
        if view.members != before.members:
            self._needed_bytes = {}
        elif is_healing(view) and not is_healing(before):
            self._before_healing = self._spaces(view)
        elif is_healing(before) and not is_healing(view) and (full := self.overflow(before)):
            spaces = self._spaces(before)
            self._needed_until_ns = self._services.env.now_ns() + RETRY_AFTER_NS
            for node in full.nodes:
                space = spaces[node]
                taken = space.used_bytes - self._before_healing.get(node, space).used_bytes
                self._needed_bytes[node] = max(int(RETRY_ROOM * taken), space.headroom_bytes)

    def _spaces(self, view: RingView) -> dict[NodeId, Space]:
        return {it.node: space for it in view.everyone if (space := self._disks.of(it.node))}

    def _gains(self, view: RingView, change: Change | None) -> dict[NodeId, _Gain]:
        """Return the gain of each node that receives some range in a change."""
        if change is None:
            return {}
        gains = self._even_gains(view, change)
        for node, redis_bytes in self.redis_gains(view, change).items():
            if redis_bytes >= 0 or node in gains:
                grows, net_bytes, peak_bytes = gains.get(node, _Gain())
                peak_bytes += max(0, redis_bytes)
                gains[node] = _Gain(
                    grows or redis_bytes > 0, net_bytes + redis_bytes, peak_bytes
                )
        return gains

    def _even_gains(self, view: RingView, change: Change) -> dict[NodeId, _Gain]:
        """Return the gains from the keyspaces that are placed by token."""
        present = TokenMap(replace(view, change=None))
        moving = TokenMap(replace(view, change=change))
        held: dict[NodeId, float] = dict.fromkeys(moving.nodes, 0)
        coming, going = held.copy(), held.copy()
        sources: dict[NodeId, dict[tuple[NodeId, ...], None]] = {}
        growing: dict[NodeId, bool] = {}
        for replication, rows in self._rows(present, change).items():
            leaves: Counter[NodeId] = Counter()
            for part in moving.ranges(replication):
                old, new = part.sides or (part.replicas, part.replicas)
                count = len(part.leaves)
                for node in part.replicas if count else ():
                    held[node] += rows * count / LEAVES * (node in old)
                    if node not in old:
                        coming[node] += rows * count / LEAVES
                        leaves[node] += count
                        sources.setdefault(node, {})[tuple(sorted(old))] = None
                    elif node not in new:
                        going[node] += rows * count / LEAVES
                        leaves[node] -= count
            growing |= dict.fromkeys(+leaves, True)
        spaces = self._spaces(view)
        live = {node: spaces[node].live_bytes for node in present.owners if node in spaces}
        if _counts_redis_apart(view, change):
            live = {node: max(0, live[node] - spaces[node].redis_bytes) for node in live}
        row_bytes = sum(live.values()) / max(1, sum(held[node] for node in live))
        least_bytes = min((live[it] / held[it] for it in live if held[it]), default=0)
        excess = {node: live[node] - least_bytes * held[node] for node in live}
        gains = {}
        for node, sets in sources.items():
            skewed = coming[node] * least_bytes + _shared_bytes([*sets], excess)
            net_bytes = int((coming[node] - going[node]) * row_bytes)
            peak_bytes = int(max(coming[node] * row_bytes, skewed))
            gains[node] = _Gain(node in growing, net_bytes, peak_bytes)
        return gains

    def _rows(self, present: TokenMap, change: Change) -> dict[Replication, float]:
        """Estimate the ring's rows from this node's, by their present and future replication."""
        services = self._services
        placed = {each.keyspace: each.replication for each in change.placed}
        found: dict[Replication, float] = {}
        for keyspace in filter(may_hold_rows, services.tables.keyspaces()):
            now = services.place(keyspace)
            assert isinstance(now, Replication)
            target = placed.get(keyspace.name, target_of(now))
            if now.has_one_group or target.has_one_group:
                continue
            # A node without tokens has no sample, and takes all keyspaces to be alike.
            rows = 1.0
            if services.node in present.owners:
                share = present.share(services.node, now)
                held = sum(services.store.summary(each.id).rows for each in keyspace.tables)
                rows = held / share if share else 0
            replication = MovingReplication(now.factors, now.strategy, target)
            found[replication] = found.get(replication, 0) + rows
        return found


def _counts_redis_apart(view: RingView, change: Change) -> bool:
    return has_one_redis_group(view.placed) or has_one_redis_group(change.placed)


def _overflows(gain: _Gain, space: Space) -> bool:
    """Return whether a receiver is too full; one whose share shrinks only has to take the rows."""
    return space.level >= (Level.FULL if gain.grows else Level.EXHAUSTED)


def _shared_bytes(
    replica_sets: list[tuple[NodeId, ...]], excess: Mapping[NodeId, float]
) -> float:
    """Return how much of the nodes' excess may be in the ranges of some replica sets."""
    left, total = dict(excess), 0.0
    for replicas in replica_sets:
        known = [node for node in replicas if node in left]
        shared = min((left[node] for node in known), default=0)
        total += shared
        for node in known:
            left[node] -= shared
    return total


def _lack(node: NodeId, verb: str, gain_bytes: int, room_bytes: int) -> str:
    return (
        f"node {short(node)} {verb} {bytes_text(gain_bytes)} of data, and has room for "
        f"{bytes_text(room_bytes)}"
    )
