"""Tells the ring what the token map does not show: the state of this node's Raft groups.

Ranges move between groups during a ring change and after its rollback, and a member may lack its
rows for hours. So while any member is dead or passed, every node gossips a report with its health
report, and the validator of healing and passing goes by the reports (`anel.node.validator`).

With a poll before each decision, all nodes would poll all for as long as one is dead, since every
node's status must give the same reasons.

Source: CORRECTNESS 32 and 33; docs/design/health.md#passing-a-dead-node.
"""

from enum import IntFlag
from typing import Protocol
from zlib import crc32

import msgspec

from anel.coordinator.replica import Replica
from anel.env import Env, NodeId
from anel.flow import Flow, pause
from anel.limits import LEAVES
from anel.membership.membership import Membership
from anel.raft.election import QUIET_TIMEOUT_MS
from anel.raft.groups import Groups
from anel.raft.member import Member
from anel.raft.ranges.lost_ranges import LostRanges
from anel.raft.ranges.ownership import Span, without
from anel.repair.refill import Refill
from anel.ring.ring import Ring

# Between two polls of one node, for each member. The ring thus sends few messages a second.
_POLL_MS = 1_000


class Trouble(IntFlag):
    """What is wrong with a node's groups. Sent between nodes: never renumber."""

    MISPLACED = 1  # They lack ranges that the ring assigns to them, or hold others.
    LAGGING = 2  # A live follower of this node needs a snapshot.
    REFILLING = 4  # This node has dropped or lost its rows, and can copy more of them now.
    NO_MAJORITY = 8  # One of them holds ranges, and has no quorum without dead nodes.
    LACKS_LOG = 16  # This node was passed, and no leader sends it the entries that it dropped.


class GroupReport(msgspec.Struct, frozen=True, array_like=True):
    """One node's report. It is short, since it shares a gossip state with the health report.

    Attributes:
        basis: A checksum of the epoch and the dead members that the node knew of.
        troubles: A set of `Trouble`.
        unserved: The greatest share of any keyspace for which the node finds no leader in the ring.
    """

    basis: int
    troubles: int
    unserved: float


class Host(Protocol):
    """The parts of a node that the watch reads (`anel.node.parts`)."""

    env: Env
    ring: Ring
    membership: Membership
    replica: Replica
    groups: Groups
    lost_ranges: LostRanges
    refill: Refill


class GroupWatch:
    """Makes this node's report, and keeps those of all nodes."""

    def __init__(self, node: Host) -> None:
        self._node = node
        self._reports: dict[NodeId, GroupReport] = {}
        self._flow: Flow | None = None
        self._unserved = 0.0

    def stop(self) -> None:
        if self._flow is not None:
            self._flow.close()

    # ------------------------------------------------------------------ the ring's reports

    def on_report(self, node: NodeId, report: GroupReport | None) -> None:
        """Keep what a node has gossiped, which may be this one."""
        members, reports = self._node.ring.members, self._reports | {node: report}
        self._reports = {each: it for each, it in reports.items() if it and each in members}

    def reporting(self, troubles: Trouble) -> tuple[NodeId, ...]:
        """List the live nodes whose latest report has any of some troubles."""
        return tuple(node for node, it in self._live_reports() if it.troubles & troubles)

    def unserved(self) -> float:
        """Return the greatest share of any keyspace that no Raft group serves."""
        return max((it.unserved for _, it in self._live_reports()), default=0)

    def is_any_stuck(self) -> bool:
        """Return whether some Raft group holds ranges, and can commit nothing."""
        return bool(self.reporting(Trouble.NO_MAJORITY) or self.unserved())

    def lacking_logs(self) -> tuple[NodeId, ...]:
        """List the nodes whose dropped entries keys wait for, if no absence explains that wait."""
        ring, membership = self._node.ring, self._node.membership
        if not self.unserved() or membership.dead or ring.token_map.passed:
            return ()
        is_refilling = any(map(membership.is_recovering, ring.members))
        return () if is_refilling else self.reporting(Trouble.LACKS_LOG)

    def unreported(self) -> list[NodeId]:
        """List the live members without a report for the present epoch and the present deaths."""
        basis, is_alive = self._basis(), self._node.membership.is_alive
        current = {node for node, it in self._reports.items() if it.basis == basis}
        return [it for it in self._node.ring.members if it not in current and is_alive(it)]

    def _live_reports(self) -> list[tuple[NodeId, GroupReport]]:
        living = filter(self._node.membership.is_alive, sorted(self._reports))
        return [(node, self._reports[node]) for node in living]

    def _basis(self) -> int:
        return crc32(b"".join(sorted(self._node.membership.dead)), self._node.ring.epoch)

    # ------------------------------------------------------------------ this node's report

    def measure(self) -> GroupReport | None:
        """Return this node's report, or None if nobody needs one. Call this once a second."""
        node = self._node
        if not node.groups.is_on or node.ring.view.is_switching:
            return None
        if node.groups.is_in_place():
            self._unserved = 0
        elif self._flow is None or self._flow.done:
            self._flow = Flow(node.env, self._find_unserved)
        is_any_away = node.membership.dead or node.ring.token_map.passed
        if not (is_any_away or self._unserved or self.unserved()):
            return None
        return GroupReport(self._basis(), int(self._troubles()), self._unserved)

    def _troubles(self) -> Trouble:
        node, groups = self._node, self._node.groups
        members, bounds = groups.members.values(), node.replica.bounds
        # An exhausted node takes no entries, so it lists ranges that have long moved on.
        holds_others = not groups.room.is_exhausted and any(
            it.log.ownership.leaving or groups.misplaced(it) for it in members
        )
        since_ns = node.env.now_ns() - QUIET_TIMEOUT_MS * groups.stretch * 1_000_000
        led = [it for it in members if it.leader and it.heard_ns > since_ns]
        is_sent_rows = any(it.log.needs_snapshot for it in led)
        lacks_log = any(it.log.end < it.log.forgotten and it not in led for it in members)
        has_dropped = bounds.lacks_serial and not bounds.is_passed
        found = {
            Trouble.MISPLACED: holds_others or not groups.is_in_place(),
            Trouble.LAGGING: any(map(self._has_laggard, members)),
            Trouble.REFILLING: is_sent_rows or node.refill.is_copying,
            Trouble.NO_MAJORITY: groups.missed(),
            # A group whose members have all dropped their logs is not even loaded.
            Trouble.LACKS_LOG: lacks_log or (has_dropped and not is_sent_rows),
        }
        return Trouble(sum(trouble for trouble, is_found in found.items() if is_found))

    def _has_laggard(self, member: Member) -> bool:
        """Return whether a leader has a follower that needs a snapshot, and can take one."""
        groups, group = self._node.groups, member.group
        return member.lead is not None and any(
            member.lead.match_index(peer) < member.log.compacted
            for peer, incarnation in zip(group.members, group.incarnations, strict=True)
            if peer in member.others and groups.is_reachable(peer)
            if not (peer in groups.passed or groups.is_gone(peer, incarnation))
            if peer not in groups.room.exhausted
        )

    async def _find_unserved(self) -> None:
        """Look for ranges without a leader, for as long as this node waits for some of its own.

        While every live node is in place, the token map tells which keys are served. A range
        counts once two polls in a row have missed it, since a poll may meet an election.
        """
        node = self._node
        before: list[Span] | None = None
        while True:
            await pause(node.env, _POLL_MS * len(node.ring.members))
            if node.groups.is_in_place():
                return
            served = await node.lost_ranges.served()
            if before is not None and served is not None:
                numbers = node.groups.replications()
                shares = (_share_outside(before + served, number) for number in numbers)
                self._unserved = float(f"{max(shares, default=0):.2g}")
            elif before is None and served is None:
                self._unserved = 0  # The last figure is too old by now.
            before = served


def _share_outside(spans: list[Span], number: int) -> float:
    """Return the share of a keyspace's leaves that lies in none of some spans."""
    left = without([(number * LEAVES, (number + 1) * LEAVES - 1)], spans)
    return sum(last - first + 1 for first, last in left) / LEAVES
