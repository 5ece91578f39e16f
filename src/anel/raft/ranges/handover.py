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
from anel.raft.snapshot import HELD_MS, Copy, End, held_end

PATIENCE_MS = 30_000  # For members of the new group that do not answer;
SILENT_MS = 1_000  # but no longer than this where as many have the rows as now.
READY_MS = 500  # So long ago the new group had a leader.
_MS = 1_000_000


class Take(msgspec.Struct, frozen=True, array_like=True):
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


class Took(msgspec.Struct, frozen=True, array_like=True):
    """TOOK: what was sealed with this stamp is open; 0: this group has a leader."""

    sealed: int


class HandOver:
    """The move that a leader is about.

    Args:
        member: The leader.
        log: Has a step logged, if it still makes sense by then.
        living: Counts the members of the present group that answer.
    """

    def __init__(
        self, member: Member, log: Callable[[Step], None], living: Callable[[], int]
    ) -> None:
        self._member = member
        self._context = member.context
        self._log = log
        self._living = living
        self._move: tuple[Group, tuple[Span, ...]] | None = None
        self.copies: dict[NodeId, Copy] = {}
        self._ready_ns = -READY_MS * _MS

    def beat(self, now_ns: int) -> None:
        """Do what is next."""
        leaving = self._member.log.holding.leaving
        if leaving is not None:
            move = leaving.to, leaving.spans
        else:
            wished = self._context.wished(self._member)
            if wished is None:
                self._move, self.copies = None, {}
                return
            move = wished
        if move != self._move:
            self._begin(move)
        for node, copy in self.copies.items():
            is_old = copy.is_done and now_ns - copy.heard_ns > HELD_MS // 2 * _MS
            if copy.is_lost or is_old:  # The node has forgotten it, or is about to.
                self.copies[node] = self._copy(node, move[1])
            else:
                copy.beat(now_ns)
        self._go_on(now_ns)

    def _begin(self, move: tuple[Group, tuple[Span, ...]]) -> None:
        self._move = to, spans = move
        self._ready_ns = -READY_MS * _MS
        group = self._member.group
        self.copies = {
            node: self._copy(node, spans)
            for node, life in zip(to.members, to.lives, strict=True)
            if not group.has(node, life)
        }

    def _copy(self, node: NodeId, spans: tuple[Span, ...]) -> Copy:
        return Copy(self._member, node, spans, self._end)

    def _end(self) -> End | None:
        leaving = self._member.log.holding.leaving
        if leaving is None:
            return None
        return held_end(Open(self._member.group.id, leaving.sealed, leaving.spans))

    def _go_on(self, now_ns: int) -> None:
        if self._move is None:
            return
        to, spans = self._move
        leaving = self._member.log.holding.leaving
        if leaving is None:
            self._ask(0)
            if now_ns - self._ready_ns < READY_MS * _MS and self._is_copied(now_ns):
                self._log(Seal(to, spans))
        elif self._can_open(to):
            self._ask(leaving.sealed)

    def _is_copied(self, now_ns: int) -> bool:
        """Return whether all members of the new group have the rows, or enough have."""
        lacking = [copy for copy in self.copies.values() if not copy.is_near]
        if not lacking:
            return True
        assert self._move is not None
        to = self._move[0]
        having = len(to.members) - len(lacking)
        patience_ms = SILENT_MS if having >= self._living() else PATIENCE_MS
        is_over = all(now_ns - copy.heard_ns > patience_ms * _MS for copy in lacking)
        return is_over and having >= to.majority

    def _can_open(self, to: Group) -> bool:
        """Return whether so many members of the new group have all rows as decide in it."""
        over, copies = self._context.over, self.copies
        have = [
            node not in copies or copies[node].is_done
            for node, life in zip(to.members, to.lives, strict=True)
            if life > over.get(node, -1)
        ]
        return sum(have) >= min(to.majority, len(have))

    def _ask(self, sealed: int) -> None:
        assert self._move is not None
        to, spans = self._move
        group = self._member.group.id
        told = Take(to, group, sealed, spans)
        message = pack_control(MessageType.GROUP_TAKE, to.id, told)
        for node in to.members:
            self._context.send(node, message)

    def moved(self) -> None:
        """Act on what was logged: after a seal each millisecond counts."""
        leaving = self._member.log.holding.leaving
        if leaving is None:
            self._move, self.copies = None, {}
        else:  # Once its rows can be read.
            self._context.env.post(self._hurry)

    def _hurry(self) -> None:
        if self._member.lead is not None:
            self.beat(self._context.env.now_ns())

    def on_paged(self, peer: NodeId, message: bytes) -> None:
        """Hear that a node took a page of rows."""
        copy = self.copies.get(peer)
        if copy is not None:
            copy.on_paged(message)
            if copy.is_done:
                self._go_on(self._context.env.now_ns())

    def on_took(self, sealed: int) -> None:
        """Hear that the other group has a leader, or has opened the ranges."""
        if sealed:
            self._log(Drop(sealed))
        else:
            self._ready_ns = self._context.env.now_ns()
