"""Finds ranges that no group holds any more, after an operator has accepted a loss of disks.

The first live node asks every remaining node which ranges its groups own or are about to open.
Ranges that nobody claims get new groups through the ring's log (`Keyspaces.restart_ranges`).

A poll can miss a range that moves from a node not yet asked to one that has answered. Within one
epoch a range moves at most twice: once to finish a handover, and once to its desired group. A
range that three polls in the same epoch all miss is therefore lost.
"""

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
from anel.raft.ranges.keyspaces import Keyspaces
from anel.raft.ranges.ownership import Span, without
from anel.ring.ring import Ring

POLLS = 3
_TIMEOUT_MS = 2_000


class RangesRequest(msgspec.Struct, frozen=True, array_like=True):
    """The body of GROUP_RANGES: asks a node which ranges its groups claim."""

    epoch: int


class RangesReply(msgspec.Struct, frozen=True, array_like=True):
    """A node's epoch, and its `Groups.claimed_spans`."""

    epoch: int
    spans: tuple[Span, ...]


class LostRanges:
    """Searches for lost ranges once in each epoch, in a ring that has accepted a loss."""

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

    def on_timer(self) -> None:
        """Start a search if one is due and this is the first live node."""
        view = self._ring.view if self._ring.is_formed else None
        if (
            view is None
            or not view.accepted_losses
            or self._searched == view.epoch
            or view.is_switching
        ):
            return
        is_idle = self._flow is None or self._flow.done
        if is_idle and next(iter(self._alive()), None) == self._ring.self_id:
            self._flow = Flow(self._env, self._search)

    def stop(self) -> None:
        """Cancel the search."""
        if self._flow is not None:
            self._flow.close()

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

    def _alive(self) -> list[NodeId]:
        own, is_alive = self._ring.self_id, self._membership.is_alive
        return [node for node in self._remaining() if node == own or is_alive(node)]

    async def _search(self) -> None:
        epoch = self._ring.epoch
        replications = {
            number: Replication(each.factors, each.strategy)  # Without a pending change.
            for number, each in self._groups.replications().items()
        }
        lost = tuple((number * LEAVES, (number + 1) * LEAVES - 1) for number in replications)
        for _ in range(POLLS):
            others = [node for node in self._remaining() if node != self._ring.self_id]
            answered: Signal[Replies[RangesReply]] = Signal()
            Poll(
                self._env,
                self._requests,
                others,
                (MessageType.GROUP_RANGES, RangesRequest(epoch)),
                read=body(RangesReply),
                timeout_ms=_TIMEOUT_MS,
                done=answered.fire,
            )
            replies = await answered
            is_one_epoch = all(each.epoch == epoch for each in replies.values())
            if len(replies) < len(others) or not is_one_epoch or self._ring.epoch != epoch:
                return
            for spans in (
                self._groups.claimed_spans(),
                *(each.spans for each in replies.values()),
            ):
                lost = without(lost, spans)
        if not lost:
            self._searched = epoch
            return
        decided: Signal[object] = Signal()
        self._keyspaces.restart_ranges(epoch, replications, lost, decided.fire)
        await decided

    def on_ranges_request(self, peer: NodeId, message: bytes) -> None:
        """Reply with this node's claimed ranges; fetch the sender's ring view if it is newer."""
        if body_of(message, RangesRequest).epoch > self._ring.epoch:
            self._ring.pull(peer)
        answer = RangesReply(self._ring.epoch, tuple(self._groups.claimed_spans()))
        kind = MessageType.GROUP_RANGES | REPLY
        self._env.send(peer, pack_control(kind, request_of(message), answer))
