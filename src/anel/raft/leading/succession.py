"""Which member should lead a group, and how its leader hands over to it.

In this order, the lead belongs with a member:

1. whose disk keeps up and has room;
2. in the datacenter that the setting `leader_datacenter` names;
3. that is not much farther from a majority than another one, counting the delays of lost packets;
4. that comes first in the group, which spreads the leaders over the ring.

A member that has lost the lead repeatedly gets it back only after a wait, which doubles each time.
A leader asks the others for their distances only while it is far from them. No rule of safety
depends on any of this.

Leaders obey `leader_datacenter` only while all live nodes gossip the same value, or two of them
would hand the lead back and forth during a rolling restart. Ordering the members by distance would
hand ranges over at each change of the network, because a group is named by its members.

Source: Ongaro (2014), section 3.10; docs/design/raft.md#leadership-transfer.
"""

from anel.env import NodeId
from anel.internode.messages import MessageType
from anel.internode.round_trips import FAR_MS
from anel.limits import NS_PER_MS
from anel.raft.election import ELECTION_TIMEOUT_MS, ELECTION_TIMEOUT_MS_MAX, QUIET_HEARTBEAT_MS
from anel.raft.member import Member
from anel.raft.messages import DISTANCE, TIMEOUT_NOW
from anel.raft.progress import ProgressTracker

# No entry is appended for this long and two round trips, so the target catches up.
_PAUSE_MS = 20
_RETRY_MS = 1_000  # Doubled after each failed transfer,
_DOUBLINGS_MAX = 6  # up to about a minute.
_ASK_EVERY_MS = 1_000
_CONVINCED_MS = 8_000  # A member must be the better place for this long without a break.
_LAGS = 4  # On a busy node, a round trip has about so many turns of its loop.


def distance_ns(member: Member) -> int | None:
    """Return the mean round trip from a member to its nearest majority; None if it is unknown."""
    host = member.host
    known = host.round_trips.by_peer
    means = sorted(
        known[node].mean_ns
        for node in member.others
        if node in known and host.is_reachable(node)
    )
    return means[member.majority - 2] if 0 < member.majority - 1 <= len(means) else None


def tell_distance(member: Member, leader: NodeId) -> None:
    """Answer a leader's DISTANCE. A busy node seems farther, since it would lead no better."""
    if (distance := distance_ns(member)) is not None:
        kind = MessageType.GROUP_DISTANCE_REPLY
        packed = DISTANCE.pack(kind, member.group.id, distance + _LAGS * member.host.lag_ns)
        member.host.env.send(leader, packed)


class Succession:
    """A leader's choice of its successor, during one term.

    Attributes:
        target: The member that should lead instead, if any.
        paused_until_ns: Until then the leader appends nothing.
        is_draining: TimeoutNow is sent as soon as the target has the whole log.
    """

    def __init__(self, member: Member, tracker: ProgressTracker) -> None:
        self._member = member
        self._host = member.host
        self._tracker = tracker
        self._term = member.log.term
        self._asked_ns = self._next_pause_ns = 0
        self._distances: dict[NodeId, int] = {}
        self._better_since_ns: dict[NodeId, int] = {}
        self.target: NodeId | None = None
        self.paused_until_ns = 0
        self.is_draining = False

    def on_timer(self, now_ns: int, *, may_transfer: bool) -> None:
        """Choose the target, and hand over to it if it is up to date or nearly so."""
        member = self._member
        best = self._choose(now_ns)
        progress = self._tracker.followers.get(best)
        self.target = None if progress is None else best
        if (
            progress is None
            or not may_transfer
            or now_ns - progress.last_ack_ns >= ELECTION_TIMEOUT_MS * NS_PER_MS
            or now_ns < member.next_transfer_ns
        ):
            self.is_draining = False
        elif member.log.applied == progress.match_index == member.log.last:
            self._transfer(best, now_ns)
        elif progress.next_index > member.log.last and now_ns >= self._next_pause_ns:
            self.is_draining = True
            self._pause(best, now_ns)
            self._next_pause_ns = now_ns + max(_RETRY_MS * NS_PER_MS, 20 * self._pause_ns(best))

    def on_progress(self) -> None:
        """Hand over if the target has caught up during the pause."""
        log, target, now_ns = self._member.log, self.target, self._host.env.now_ns()
        if target is None or now_ns >= self.paused_until_ns:
            self.is_draining = False
        elif log.applied == self._tracker.followers[target].match_index == log.last:
            self._transfer(target, now_ns)

    def _transfer(self, target: NodeId, now_ns: int) -> None:
        member = self._member
        failed = member.failed_transfers
        member.next_transfer_ns = now_ns + (_RETRY_MS << failed) * NS_PER_MS
        member.failed_transfers = min(failed + 1, _DOUBLINGS_MAX)
        self.is_draining = False
        kind = MessageType.GROUP_TIMEOUT_NOW
        self._host.env.send(target, TIMEOUT_NOW.pack(kind, member.group.id, self._term))
        self._pause(target, now_ns)

    def _pause(self, target: NodeId, now_ns: int) -> None:
        pause_ns = self._pause_ns(target)
        self.paused_until_ns = now_ns + pause_ns
        self._host.env.set_timer(pause_ns // NS_PER_MS + 1, self._member.wake)

    def _pause_ns(self, target: NodeId) -> int:
        far = self._host.round_trips.far
        return _PAUSE_MS * NS_PER_MS + 2 * max(
            far.get(target, 0), self._tracker.round_trip_ns()
        )

    # ------------------------------------------------------------------ choosing

    def _choose(self, now_ns: int) -> NodeId:
        member, host = self._member, self._host
        if (healthy := self._with_healthy_disk(now_ns)) is not None:
            return healthy
        best = self._best_placed(now_ns) if member.others else host.self_id
        if host.room.full:
            return min((best, host.self_id, *member.others), key=host.room.plight)
        return best

    def _with_healthy_disk(self, now_ns: int) -> NodeId | None:
        """Return the follower with the longest log, if this node's disk has stopped keeping up."""
        own, followers = self._tracker.own, self._tracker.followers
        if not self._host.batch.is_backlogged:
            own.disk_ok_ns = now_ns
        elif now_ns - own.disk_ok_ns > ELECTION_TIMEOUT_MS_MAX * NS_PER_MS:
            since_ns = now_ns - ELECTION_TIMEOUT_MS * NS_PER_MS
            healthy = [node for node, each in followers.items() if each.disk_ok_ns > since_ns]
            if len(healthy) >= self._member.majority:  # This node's vote would not be synced.
                return max(healthy, key=lambda node: followers[node].match_index)
        return None

    def _best_placed(self, now_ns: int) -> NodeId:
        host = self._host
        own, eligible = host.self_id, self._eligible(now_ns)
        if own not in eligible:
            return eligible[0]
        home = eligible[0]
        if home != own and self._is_near(home):
            return home
        if home == own and self._own_distance_ns() < 2 * FAR_MS * NS_PER_MS:
            self._better_since_ns.clear()
            return own
        self._ask_distances(eligible, now_ns)
        convincing = [
            node
            for node in eligible
            if now_ns - self._better_since_ns.get(node, now_ns) >= _CONVINCED_MS * NS_PER_MS
        ]
        return convincing[0] if convincing else own

    def _eligible(self, now_ns: int) -> list[NodeId]:
        """List this node and the members that may take over, as far as their site is preferred.

        The group's other members compete only by being nearer, so they come after this node.
        """
        host, followers = self._host, self._tracker.followers
        since_ns = now_ns - 2 * QUIET_HEARTBEAT_MS * NS_PER_MS
        members = [
            node
            for node in self._member.group.members
            if node == host.self_id
            or (
                node in followers
                and followers[node].last_ack_ns > since_ns
                and not host.lead_losses.is_held_off(node, now_ns)
            )
        ]
        members = [node for node in members if host.is_in_leader_datacenter(node)] or members
        first = self._member.group.members[0]
        return sorted(members, key=lambda node: (node != first, node != host.self_id))

    def _is_near(self, node: NodeId) -> bool:
        known = self._host.round_trips.by_peer.get(node)
        return known is None or known.mean_ns - _LAGS * self._host.lag_ns < FAR_MS * NS_PER_MS

    def _own_distance_ns(self) -> int:
        """Return this node's distance, less its own load, which would only move with the lead."""
        return max((distance_ns(self._member) or 0) - _LAGS * self._host.lag_ns, 0)

    def _ask_distances(self, eligible: list[NodeId], now_ns: int) -> None:
        """Judge the answers to the last question, and ask again."""
        if now_ns - self._asked_ns < _ASK_EVERY_MS * NS_PER_MS:
            return
        own_ns, margin_ns = self._own_distance_ns(), FAR_MS * NS_PER_MS
        self._better_since_ns = {
            node: self._better_since_ns.get(node, now_ns)
            for node, distance in self._distances.items()
            if 2 * (distance + margin_ns) < own_ns
            or (
                node == self._member.group.members[0] and distance < own_ns * 5 // 4 + margin_ns
            )
        }
        self._asked_ns, self._distances = now_ns, {}
        question = DISTANCE.pack(MessageType.GROUP_DISTANCE, self._member.group.id, 0)
        for node in eligible:
            if node != self._host.self_id:
                self._host.env.send(node, question)

    def on_distance(self, peer: NodeId, distance: int) -> None:
        self._distances[peer] = distance
