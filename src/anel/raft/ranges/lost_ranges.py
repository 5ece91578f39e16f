"""Ranges of which no group is left: all who had them lost their disks, and that was accepted.

::

    an operator accepts the loss of a disk          the ring's view says so
    the first living node asks all that are left    which ranges do your groups have, or open?
    what none of them has                           an entry of the ring's log has it begin anew,
                                                    in the groups where the ring wishes it

While they are asked, a range may pass from a group that was not asked yet to one that was: at most
twice at one epoch, once to end a move that had begun, once to where it is wished by now. So what
three rounds at one epoch do not find is nowhere.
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
    """GROUP_HELD: which ranges have you?"""

    epoch: int


class RangesReply(msgspec.Struct, frozen=True, array_like=True):
    """The answer: at which epoch, and the ranges that groups here have, or are to open."""

    epoch: int
    spans: tuple[Span, ...]


class LostRanges:
    """The search for them.

    Args:
        env: The node's world.
        requests: The node's requests under way.
        ring: The node's ring.
        membership: Tells who lives.
        keyspaces: Those that groups agree on.
        groups: This node's.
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
        self._searched = 0  # The last epoch at which nothing was lost.

    def beat(self) -> None:
        """Search, if a loss was accepted and this node is the one to do it."""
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
        """End the search at its present step."""
        if self._flow is not None:
            self._flow.close()

    def _remaining(self) -> list[NodeId]:
        """List the members but for those whose present disk was given up."""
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
            number: Replication(each.factors, each.strategy)  # Not where it moves.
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
        """Answer which ranges groups have here."""
        if body_of(message, RangesRequest).epoch > self._ring.epoch:
            self._ring.pull(peer)
        answer = RangesReply(self._ring.epoch, tuple(self._groups.claimed_spans()))
        kind = MessageType.GROUP_RANGES | REPLY
        self._env.send(peer, pack_control(kind, request_of(message), answer))
