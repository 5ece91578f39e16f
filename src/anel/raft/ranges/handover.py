"""Giving ranges to another group, at the leader of the one that has them.

::

    the ring wishes ranges of group X in group Y
    copying    X serves them. Members of Y that are not in X get the rows (`copying`), again and
               again, until little is missing; Y chooses a leader
    Seal       X logs that they are Y's. Nobody serves them for some milliseconds
               what was written meanwhile is copied; then X's leader tells Y's to take them
    Open       Y logs that it has them, and serves them
    Drop       X logs that Y has them, and the next ranges may go

Until the seal the ring may wish otherwise, and nothing has happened. From the seal on X's leader,
whoever that is by then, sees it through; if the ring wishes otherwise, Y gives them back.

What the ring wishes may be old, or change at any moment: no promise rests on it. Whether a group
has a range stands in its log alone, and an opening enters the log of nobody who lacks rows
(`follower`).
"""

from collections.abc import Callable

import msgspec

from anel.env import NodeId
from anel.internode.messages import MessageType, pack_control
from anel.raft.member import Member
from anel.raft.ranges.ownership import Drop, Group, Open, Seal, Span, Step
from anel.raft.snapshot import STAGED_MS, LastPage, SnapshotSender, handover_end

PATIENCE_MS = 30_000  # For members of the new group that do not answer;
SHORT_PATIENCE_MS = 1_000  # but no longer than this where as many have the rows as now.
READY_MS = 500  # So long ago the new group had a leader.
_MS = 1_000_000


class OpenRequest(msgspec.Struct, frozen=True, array_like=True):
    """TAKE: open ranges in your group; or, where nothing is sealed yet, could you?

    Attributes:
        to: The group that is to have them.
        source: The id of the one that had them.
        sealed: The stamp of the seal; 0 for none.
        spans: The ranges.
    """

    to: Group
    source: int
    sealed: int
    spans: tuple[Span, ...]


class OpenReply(msgspec.Struct, frozen=True, array_like=True):
    """TOOK: what was sealed with this stamp is open; 0: this group has a leader."""

    sealed: int


class Handover:
    """The move that a leader is about.

    Args:
        member: The leader.
        log: Has a step logged, if it still makes sense by then.
        living: Counts the members of the present group that answer.
    """

    def __init__(
        self, member: Member, log: Callable[[Step], None], count_alive: Callable[[], int]
    ) -> None:
        self._member = member
        self._host = member.host
        self._propose = log
        self._count_alive = count_alive
        self._move: tuple[Group, tuple[Span, ...]] | None = None
        self.senders: dict[NodeId, SnapshotSender] = {}
        self._ready_ns = -READY_MS * _MS

    def tick(self, now_ns: int) -> None:
        """Do what is next."""
        leaving = self._member.log.ownership.leaving
        if leaving is not None:
            move = leaving.to, leaving.spans
        else:
            misplaced = self._host.misplaced(self._member)
            if misplaced is None:
                self._move, self.senders = None, {}
                return
            move = misplaced
        if move != self._move:
            self._begin(move)
        for node, sender in self.senders.items():
            is_old = sender.is_done and now_ns - sender.heard_ns > STAGED_MS // 2 * _MS
            if sender.is_lost or is_old:  # The node has forgotten it, or is about to.
                self.senders[node] = self._new_sender(node, move[1])
            else:
                sender.tick(now_ns)
        self._advance(now_ns)

    def _begin(self, move: tuple[Group, tuple[Span, ...]]) -> None:
        self._move = to, spans = move
        self._ready_ns = -READY_MS * _MS
        group = self._member.group
        self.senders = {
            node: self._new_sender(node, spans)
            for node, incarnation in zip(to.members, to.incarnations, strict=True)
            if not group.has(node, incarnation)
        }

    def _new_sender(self, node: NodeId, spans: tuple[Span, ...]) -> SnapshotSender:
        return SnapshotSender(self._member, node, spans, self._last_page)

    def _last_page(self) -> LastPage | None:
        leaving = self._member.log.ownership.leaving
        if leaving is None:
            return None
        return handover_end(Open(self._member.group.id, leaving.sealed, leaving.spans))

    def _advance(self, now_ns: int) -> None:
        if self._move is None:
            return
        to, spans = self._move
        leaving = self._member.log.ownership.leaving
        if leaving is None:
            self._request_open(0)
            if now_ns - self._ready_ns < READY_MS * _MS and self._is_copied(now_ns):
                self._propose(Seal(to, spans))
        elif self._can_open(to):
            self._request_open(leaving.sealed)

    def _is_copied(self, now_ns: int) -> bool:
        """Return whether all members of the new group have the rows, or enough have."""
        lacking = [sender for sender in self.senders.values() if not sender.is_nearly_done]
        if not lacking:
            return True
        assert self._move is not None
        to = self._move[0]
        having = len(to.members) - len(lacking)
        patience_ms = SHORT_PATIENCE_MS if having >= self._count_alive() else PATIENCE_MS
        has_waited = all(now_ns - sender.heard_ns > patience_ms * _MS for sender in lacking)
        return has_waited and having >= to.majority

    def _can_open(self, to: Group) -> bool:
        """Return whether so many members of the new group have all rows as decide in it."""
        voters, majority = self._host.voters(to)
        senders = self.senders
        return sum(node not in senders or senders[node].is_done for node in voters) >= majority

    def _request_open(self, sealed: int) -> None:
        assert self._move is not None
        to, spans = self._move
        group = self._member.group.id
        request = OpenRequest(to, group, sealed, spans)
        message = pack_control(MessageType.GROUP_OPEN, to.id, request)
        for node in to.members:
            self._host.send(node, message)

    def on_ownership_changed(self) -> None:
        """Act on what was logged: after a seal each millisecond counts."""
        leaving = self._member.log.ownership.leaving
        if leaving is None:
            self._move, self.senders = None, {}
        else:  # Once its rows can be read.
            self._host.env.post(self._tick_now)

    def _tick_now(self) -> None:
        if self._member.lead is not None:
            self.tick(self._host.env.now_ns())

    def on_snapshot_reply(self, peer: NodeId, message: bytes) -> None:
        """Hear that a node took a page of rows."""
        sender = self.senders.get(peer)
        if sender is not None:
            sender.on_snapshot_reply(message)
            if sender.is_done:
                self._advance(self._host.env.now_ns())

    def on_open_reply(self, sealed: int) -> None:
        """Hear that the other group has a leader, or has opened the ranges."""
        if sealed:
            self._propose(Drop(sealed))
        else:
            self._ready_ns = self._host.env.now_ns()
