"""Hands each message between members to this node's part in its group, in the role it is for."""

from collections.abc import Callable, Mapping
from functools import partial

from anel.env import NodeId
from anel.internode.messages import MessageType, body_of, pack_control, request_of
from anel.raft.backlog import Backlog
from anel.raft.election import Election
from anel.raft.follower import Follower
from anel.raft.leader import Leader
from anel.raft.member import GroupContext, Member
from anel.raft.messages import BEAT, BEAT_PART, HEARD_PART, PAGE, YIELD, Meet
from anel.raft.ranges.handover import Take, Took
from anel.raft.ranges.ownership import Group, Open
from anel.raft.snapshot import Incoming


class Part:
    """This node's part in one group, in all its roles."""

    __slots__ = ("backlog", "election", "follower", "member")

    def __init__(self, member: Member) -> None:
        self.member = member
        self.backlog = Backlog(member)
        self.follower = Follower(member)
        self.election = Election(member, self._lead)

    def _lead(self) -> None:
        self.member.lead = Leader(self.member)


class Messages:
    """The handlers of one node.

    Args:
        context: The groups'.
        parts: The node's, by the groups' ids.
        incoming: Takes pages of rows.
        join: Returns the node's part in a group, which may be new; None where it has none.
        wake: Returns its part in a group at rest that a peer speaks of.
        is_on: Tells whether the ring agrees by groups.
        rows_came: Called when rows were copied here.
    """

    def __init__(
        self,
        context: GroupContext,
        parts: Mapping[int, Part],
        incoming: Incoming,
        *,
        join: Callable[[Group], Member | None],
        wake: Callable[[NodeId, int], Part | None],
        is_on: Callable[[], bool],
        rows_came: Callable[[], None],
    ) -> None:
        self._context = context
        self._parts = parts
        self._incoming = incoming
        self._join = join
        self._wake = wake
        self._is_on = is_on
        self._rows_came = rows_came

    def on_beat(self, peer: NodeId, message: bytes) -> None:
        """Hear which groups a peer leads."""
        parts = [BEAT.pack(MessageType.GROUP_HEARD, 0)]
        for group, term, committed, question in BEAT_PART.iter_unpack(message[BEAT.size :]):
            part = self._part(peer, group)
            if part is not None:
                heard = part.follower.on_beat(peer, term, committed, question)
                parts.append(HEARD_PART.pack(*heard))
        self._context.env.send(peer, b"".join(parts))

    def on_heard(self, peer: NodeId, message: bytes) -> None:
        """Hear who follows."""
        for group, term, number, matched, applied in HEARD_PART.iter_unpack(
            message[BEAT.size :]
        ):
            member = self._member(group)
            if member is None or peer not in member.others:
                continue
            if term != member.log.term:
                member.hear_term(term)
            elif member.lead is not None:
                member.lead.on_heard(peer, number, matched, applied)

    # ------------------------------------------------------------------ messages of one group

    def _part(self, peer: NodeId, group: int) -> Part | None:
        """Return this node's part in a group; None where it, or the peer, has none."""
        part = self._parts.get(group) or self._wake(peer, group)
        return part if part is not None and peer in part.member.others else None

    def _member(self, group: int) -> Member | None:
        part = self._parts.get(group)
        return None if part is None else part.member

    def on_meet(self, peer: NodeId, message: bytes) -> None:
        """Hear who is in a group, or tell it."""
        told = body_of(message, Meet).group
        if told is not None:
            self._join(told)
        elif (member := self._member(request_of(message))) is not None:
            kind = MessageType.GROUP_MEET
            self._context.env.send(
                peer, pack_control(kind, member.group.id, Meet(member.group))
            )

    def on_vote(self, peer: NodeId, message: bytes) -> None:
        """A member asks for a vote."""
        part = self._part(peer, request_of(message))
        if part is not None:
            part.election.on_vote(peer, message)

    def on_voted(self, peer: NodeId, message: bytes) -> None:
        """A member voted."""
        part = self._part(peer, request_of(message))
        if part is not None:
            part.election.on_voted(peer, message)

    def on_append(self, peer: NodeId, message: bytes) -> None:
        """A leader sends an entry."""
        part = self._part(peer, request_of(message))
        if part is not None:
            part.follower.on_append(peer, message)

    def on_appended(self, peer: NodeId, message: bytes) -> None:
        """A member has an entry on disk, or lacks one before it."""
        part = self._part(peer, request_of(message))
        if part is not None and part.member.lead is not None:
            part.member.lead.on_appended(peer, message)

    def on_yield(self, peer: NodeId, message: bytes) -> None:
        """The leader would have this node lead."""
        part = self._part(peer, request_of(message))
        if part is not None and YIELD.unpack_from(message)[2] == part.member.log.term:
            part.election.stand()

    # ------------------------------------------------------------------ rows and ranges

    def on_page(self, peer: NodeId, message: bytes) -> None:
        """A node sends rows that this one lacks."""
        if self._is_on():
            part = self._parts.get(request_of(message))
            term = PAGE.unpack_from(message)[2]
            follows = (
                part is not None
                and peer in part.member.others
                and part.follower.follow(peer, term)
            )
            self._incoming.on_page(
                peer, message, part.member if part is not None and follows else None
            )
            self._rows_came()

    def on_paged(self, peer: NodeId, message: bytes) -> None:
        """A node took rows."""
        member = self._member(request_of(message))
        if member is not None and member.lead is not None:
            member.lead.on_paged(peer, message)

    def send(self, node: NodeId, message: bytes) -> None:
        """Send TAKE or TOOK to a node, which may be this one."""
        if node == self._context.self_id:
            handle = self.on_take if message[0] == MessageType.GROUP_TAKE else self.on_took
            self._context.env.post(partial(handle, node, message))
        else:
            self._context.env.send(node, message)

    def on_take(self, peer: NodeId, message: bytes) -> None:
        """A leader would give ranges to a group of this node."""
        take = body_of(message, Take)
        member = self._join(take.to)
        if member is None:
            return
        member.need()
        log = member.log
        sealed = None
        if take.sealed and log.holding.taken.get(take.source, 0) >= take.sealed:
            sealed = take.sealed
        elif member.lead is not None:
            if take.sealed:
                member.lead.log(Open(take.source, take.sealed, take.spans))
            elif not self._context.journal.is_held_up:  # Else it could not get the last rows.
                sealed = 0
        elif not log.term and take.to.members[0] == self._context.self_id:
            self._parts[take.to.id].election.stand()
        if sealed is not None:
            told = pack_control(MessageType.GROUP_TOOK, take.source, Took(sealed))
            self.send(peer, told)

    def on_took(self, _: NodeId, message: bytes) -> None:
        """A group can take ranges, or has taken them."""
        member = self._member(request_of(message))
        if member is not None and member.lead is not None:
            member.lead.on_took(body_of(message, Took).sealed)
