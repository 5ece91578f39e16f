"""Recovers ranges whose groups lack the members or the room to finish their work.

A group's log cannot resolve these cases, so a node polls the others for the ranges they hold::

    lost        no group claims a range after an accepted loss: the first live node gives it a
                new group through the ring's log (`Keyspaces.restart_ranges`)
    orphaned    a range is sealed for a group of which no member is left: the source reopens
                whatever the target did not hand on, with the rows as of the seal
    stranded    a group without a majority still lists ranges that are open in their desired
                groups by now: each member dissolves its replica
    outrun      a member without room takes no entries, so it misses the `Drop` that would give it
                room: it learns of that step from the other members

The first two cases are detected by finding that no node claims a range. A poll can miss a range
that moves from a node not yet asked to one that has answered. Within one epoch a range moves at
most twice: once to finish a handover, and once to its desired group. Three complete polls in one
epoch therefore find it.

Opening a range takes a later stamp than the seal before it, so stamps order a range's owners.

A member cannot go by a ring change that it saw complete, since a node that was down saw none.
Dissolving rests on positive evidence, and so needs no complete poll.

Source: CORRECTNESS 17; docs/design/raft.md#handovers.
"""

import logging
from collections.abc import Iterable

import msgspec

from anel.data.replication import Replication
from anel.env import Env, NodeId
from anel.flow import Flow, Signal
from anel.internode.messages import REPLY, MessageType, body_of, pack_control, request_of
from anel.internode.poll import Poll, Replies, body
from anel.internode.requests import Requests
from anel.limits import LEAVES
from anel.membership.membership import Membership
from anel.raft.groups import Groups
from anel.raft.member import Member
from anel.raft.ranges.keyspaces import Keyspaces
from anel.raft.ranges.ownership import Drop, Group, Leaving, Open, Span, without
from anel.ring.ring import Ring

_log = logging.getLogger("anel.ring")

POLLS = 3
_TIMEOUT_MS = 2_000


class RangesRequest(msgspec.Struct, frozen=True, array_like=True):
    """The body of GROUP_RANGES: asks a node which ranges its groups claim."""

    epoch: int


class RangesReply(msgspec.Struct, frozen=True, array_like=True):
    """The ranges that a node's groups hold, at the node's epoch.

    Attributes:
        spans: See `Groups.claimed_spans`.
        owned: (group id, first leaf, last leaf, stamp of the opening) for the ranges being served.
        moving: (first leaf, last leaf, stamp of the seal) for the ranges that this node is handing
            over, or could still open.
        ends: The term and index of the last entry in each group's log, by group id.
        restarted: See `Keyspaces.restarted`.
        led: The ids of the groups that the node leads.
    """

    epoch: int
    spans: tuple[Span, ...]
    owned: tuple[tuple[int, int, int, int], ...]
    moving: tuple[tuple[int, int, int], ...]
    ends: dict[int, tuple[int, int]] = {}
    restarted: tuple[tuple[int, int, int], ...] = ()
    led: tuple[int, ...] = ()


class LostRanges:
    """Looks for lost, orphaned and stranded ranges, and answers other nodes' polls.

    Attributes:
        silent: The nodes for whose replies a recovery is waiting.
    """

    def __init__(
        self,
        env: Env,
        requests: Requests,
        ring: Ring,
        membership: Membership,
        keyspaces: Keyspaces,
        groups: Groups,
    ) -> None:
        self._env = env
        self._requests = requests
        self._ring = ring
        self._membership = membership
        self._keyspaces = keyspaces
        self._groups = groups
        self._flow: Flow | None = None
        self._searched = 0  # The last epoch at which a search found nothing lost.
        self.silent: list[NodeId] = []

    def on_timer(self) -> None:
        """Start a recovery if there is anything to recover and none is running."""
        if not self._groups.is_on or not (self._flow is None or self._flow.done):
            return
        if (
            self._is_search_due()
            or self._orphans()
            or self._groups.stranded()
            or self._outrun()
        ):
            self._flow = Flow(self._env, self._recover)
        else:
            self.silent = []

    def stop(self) -> None:
        if self._flow is not None:
            self._flow.close()

    async def _recover(self) -> None:
        if self._is_search_due():
            await self._restart_lost()
        if self._orphans():
            await self._reopen_orphaned()
        if self._groups.stranded():
            await self._dissolve_stranded()
        if self._outrun():
            await self._learn_drops()

    # ------------------------------------------------------------------ polls

    def _remaining(self) -> list[NodeId]:
        """List the ring's nodes, except those whose present disk has been accepted as lost."""
        view = self._ring.view
        incarnations, accepted_losses = (
            dict(view.incarnations or ()),
            dict(view.accepted_losses),
        )
        return [
            member.node
            for member in view.everyone
            if incarnations.get(member.node, 0) > accepted_losses.get(member.node, -1)
        ]

    async def poll(self, epoch: int) -> Replies[RangesReply]:
        """Ask all remaining nodes; return the replies that came, and this node's own."""
        own = self._ring.self_id
        answered: Signal[Replies[RangesReply]] = Signal()
        Poll(
            self._env,
            self._requests,
            [node for node in self._remaining() if node != own],
            (MessageType.GROUP_RANGES, RangesRequest(epoch)),
            read=body(RangesReply),
            timeout_ms=_TIMEOUT_MS,
            done=answered.fire,
        )
        return await answered | {own: self._own_reply()}

    async def served(self) -> list[Span] | None:
        """List the ranges whose groups have a leader; None if a live node does not answer."""
        replies = await self.poll(self._ring.epoch)
        if any(self._membership.is_alive(it) for it in self._remaining() if it not in replies):
            return None
        return [
            (first, last)
            for each in replies.values()
            for group, first, last, _ in each.owned
            if group in each.led
        ]

    async def _poll_everyone(self, epoch: int) -> list[RangesReply] | None:
        """Return the replies of `POLLS` polls, or None if one is missing or of another epoch.

        A node whose ranges healing has moved need not answer.
        """
        found: list[RangesReply] = []
        for _ in range(POLLS):
            replies = await self.poll(epoch)
            heard = {*replies, *self._ring.view.vacated}
            self.silent = [node for node in self._remaining() if node not in heard]
            if self.silent or any(each.epoch != epoch for each in replies.values()):
                return None
            found += replies.values()
        return found

    def on_ranges_request(self, peer: NodeId, message: bytes) -> None:
        """Reply with this node's ranges; fetch the sender's ring view if it is newer."""
        if body_of(message, RangesRequest).epoch > self._ring.epoch:
            self._ring.pull(peer)
        kind = MessageType.GROUP_RANGES | REPLY
        self._env.send(peer, pack_control(kind, request_of(message), self._own_reply()))

    def _own_reply(self) -> RangesReply:
        groups = self._groups
        owned: list[tuple[int, int, int, int]] = []
        moves: list[Open | Leaving] = [*groups.receiver.staged_openings()]
        for id_, member in groups.members.items():
            ownership = member.log.ownership
            owned += [(id_, *run) for run in ownership.owned]
            moves += member.log.pending_openings
            if ownership.leaving is not None:
                moves.append(ownership.leaving)
        moving = tuple((*span, each.sealed) for each in moves for span in each.spans)
        ends = {id_: member.log.end for id_, member in groups.members.items()}
        claimed, restarted = tuple(groups.claimed_spans()), self._keyspaces.restarted()
        led = tuple(id_ for id_, member in groups.members.items() if member.lead is not None)
        return RangesReply(
            self._ring.epoch, claimed, tuple(owned), moving, ends, restarted, led
        )

    # ------------------------------------------------------------------ lost ranges

    def _is_search_due(self) -> bool:
        """Return whether this is the first live node, and has not searched in this epoch."""
        view = self._ring.view
        if not view.accepted_losses or self._searched == view.epoch or view.is_switching:
            return False
        own, is_alive = self._ring.self_id, self._membership.is_alive
        alive = (node for node in self._remaining() if node == own or is_alive(node))
        return next(alive, None) == own

    async def _restart_lost(self) -> None:
        epoch = self._ring.epoch
        replications = {
            number: Replication(each.factors, each.strategy)  # Without a pending change.
            for number, each in self._groups.replications().items()
        }
        lost = tuple((number * LEAVES, (number + 1) * LEAVES - 1) for number in replications)
        replies = await self._poll_everyone(epoch)
        if replies is None:
            return
        lost = without(lost, (span for each in replies for span in each.spans))
        if not lost:
            self._searched = epoch
            return
        decided: Signal[object] = Signal()
        self._keyspaces.restart_ranges(epoch, replications, lost, decided.fire)
        await decided

    # ------------------------------------------------------------------ orphaned ranges

    def _orphans(self) -> list[tuple[Member, Leaving]]:
        """List the local leaders whose handover's target group is lost, each with that handover."""
        return [
            (member, leaving)
            for member in self._groups.members.values()
            if member.lead is not None
            and (leaving := member.log.ownership.leaving) is not None
            and self._is_extinct(leaving.to)
        ]

    def _is_extinct(self, group: Group) -> bool:
        """Return whether every member was removed from the ring, or its loss was accepted."""
        view = self._ring.view
        present, losses = [each.node for each in view.everyone], dict(view.accepted_losses)
        return all(
            node not in present or incarnation <= losses.get(node, -1)
            for node, incarnation in zip(group.members, group.incarnations, strict=True)
        )

    async def _reopen_orphaned(self) -> None:
        """Take back the ranges that were sealed for a lost group.

        The leader proposes `Open` for those that no group has opened since the seal, and then
        `Drop`.
        """
        orphans = self._orphans()
        replies = await self._poll_everyone(self._ring.epoch)
        if replies is None:
            return
        for member, leaving in orphans:
            ownership, id_ = member.log.ownership, member.group.id
            if member.lead is None or ownership.leaving != leaving:
                continue
            opened = (run[1:] for each in replies for run in each.owned)
            unopened = without(leaving.spans, _after(leaving.sealed, opened))
            moving = _after(leaving.sealed, (run for each in replies for run in each.moving))
            if not unopened or ownership.last_opened.get(id_, 0) >= leaving.sealed:
                member.lead.propose(Drop(leaving.sealed))
            elif without(unopened, moving) == unopened:  # Otherwise wait for that handover.
                _log.warning(
                    "Raft group %016x takes back ranges from group %016x, which is lost; "
                    "any writes that only that group had are lost with it",
                    id_,
                    leaving.to.id,
                )
                member.lead.propose(Open(id_, leaving.sealed, unopened))

    # ------------------------------------------------------------------ stranded members

    async def _dissolve_stranded(self) -> None:
        """Dissolve the stranded members whose ranges have all been opened where they belong.

        Such a member would block every purge of tombstones, and its node could never leave. One
        whose ranges are not known to be elsewhere stays, since it may hold their last copy.
        """
        replies = await self.poll(self._ring.epoch)
        for member in self._groups.stranded():
            if self._keyspaces.are_gone(self._not_in_place(member, replies)):
                member.dissolve()

    def _not_in_place(self, member: Member, replies: Replies[RangesReply]) -> list[Span]:
        """List a member's ranges, except those that their desired groups have opened since."""
        in_place = [
            (*span, since)
            for each in replies.values()
            for group, first, last, since in each.owned
            for span in self._groups.assigned_to(group, (first, last))
        ]
        runs, leaving = [*member.log.ownership.owned], member.log.ownership.leaving
        if leaving is not None:
            runs += [(*span, leaving.sealed) for span in leaving.spans]
        return [
            span
            for first, last, since in runs
            for span in without([(first, last)], _after(since, in_place))
        ]

    # ------------------------------------------------------------------ outrun members

    def _outrun(self) -> list[Member]:
        """List the members that take no entries, and hold ranges that belong elsewhere."""
        groups, own = self._groups, self._ring.self_id
        if not groups.room.is_exhausted or self._ring.view.change is not None:
            return []
        return [
            member
            for id_, member in groups.members.items()
            if groups.room.stands_aside(own, member.group.members)
            and any(
                without([span], groups.assigned_to(id_, span))
                for span in without(member.log.ownership.spans, member.dropped_ahead)
            )
        ]

    async def _learn_drops(self) -> None:
        """Note the ranges that are in place elsewhere, and that a longer log has dropped."""
        replies = await self.poll(self._ring.epoch)
        for member in self._outrun():
            id_, log = member.group.id, member.log
            moved = without(log.ownership.spans, self._not_in_place(member, replies))
            for each in replies.values():
                if each.ends.get(id_, (0, 0)) > log.end:
                    owned = [(first, last) for of, first, last, _ in each.owned if of == id_]
                    dropped = without(moved, owned + opened_since(0, each.moving))
                    member.dropped_ahead += without(dropped, member.dropped_ahead)


def opened_since(stamp: int, runs: Iterable[tuple[int, int, int]]) -> list[Span]:
    """Return the spans of the (first leaf, last leaf, stamp) runs from `stamp` on."""
    return [(first, last) for first, last, each in runs if each >= stamp]


def _after(stamp: int, runs: Iterable[tuple[int, int, int]]) -> list[Span]:
    return opened_since(stamp + 1, runs)
