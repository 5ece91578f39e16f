"""Moves ranges from one group to another; this replaces Raft's membership changes.

The leader of the source group X drives the handover to the target group Y::

    copy    X still serves the ranges. Their rows are streamed to the members of Y that are not
            in X (`anel.raft.snapshot`) until little is missing, and Y elects a leader
    Seal    X logs that it stops serving them. For a few milliseconds nobody does, while the
            last changes are copied; then X's leader sends OPEN to Y
    Open    Y logs that it owns the ranges, and serves them
    Drop    X logs that Y has them, and may begin its next handover

Before the seal, a handover can be abandoned. After it, every leader of X carries it through, and
if the ring has changed again, Y hands the ranges on. If Y is lost altogether, X takes
them back (`anel.raft.ranges.lost_ranges`).

Safety never depends on the desired placement, which may be stale. Ownership is decided by each
group's log alone, and no member accepts an `Open` without having its rows (`anel.raft.follower`).
"""

from collections.abc import Callable

import msgspec

from anel.env import NodeId
from anel.internode.messages import MessageType, pack_control
from anel.limits import NS_PER_MS
from anel.raft.member import Member
from anel.raft.ranges.ownership import Drop, Group, Open, RangeStep, Seal, Span
from anel.raft.snapshot import STAGED_MS, LastPage, SnapshotSender, handover_end

TIMEOUT_MS = 30_000  # How long to wait for silent members of the target group.
SHORT_TIMEOUT_MS = 1_000  # The same, if sealing without them does not reduce the live copies.
READY_MS = 500  # How long the target's "ready" stays valid.


class OpenRequest(msgspec.Struct, frozen=True, array_like=True):
    """The body of OPEN: asks the target group to open sealed ranges, or whether it is ready.

    Attributes:
        to: The target group.
        source: The id of the source group.
        sealed: The stamp of the seal, or 0 to ask only whether the target has a leader.
        schema: The version that the target must share first (`anel.raft.leading.schema_check`).
    """

    to: Group
    source: int
    sealed: int
    spans: tuple[Span, ...]
    schema: int = 0


class OpenReply(msgspec.Struct, frozen=True, array_like=True):
    """The body of OPEN_REPLY.

    Attributes:
        sealed: The stamp of the seal that was opened, or 0 for "ready".
        target: The id of the group that replies.
    """

    sealed: int
    target: int


class Handover:
    """Drives a leader's outgoing handovers, one at a time.

    Args:
        propose: Proposes a step in the source group.
        count_alive: Counts the members of the source group that are responding.

    Attributes:
        senders: The transfers to the target's members that are not in the source group.
    """

    def __init__(
        self,
        member: Member,
        propose: Callable[[RangeStep], None],
        count_alive: Callable[[], int],
    ) -> None:
        self._member = member
        self._host = member.host
        self._propose = propose
        self._count_alive = count_alive
        self._move: tuple[Group, tuple[Span, ...]] | None = None
        self.senders: dict[NodeId, SnapshotSender] = {}
        self._ready_ns = -READY_MS * NS_PER_MS
        self._schema: int | None = None  # That of the first OPEN after the seal.

    def on_timer(self, now_ns: int) -> None:
        """Start, continue or abandon the handover, according to the log and the placement."""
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
            is_old = sender.is_done and now_ns - sender.heard_ns > STAGED_MS // 2 * NS_PER_MS
            if sender.is_lost or is_old:  # The receiver has lost the rows, or soon will.
                self.senders[node] = self._new_sender(node, move[1])
            else:
                sender.on_timer(now_ns)
        self._advance(now_ns)

    def _begin(self, move: tuple[Group, tuple[Span, ...]]) -> None:
        self._move = to, spans = move
        self._ready_ns = -READY_MS * NS_PER_MS
        self._schema = None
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
            if now_ns - self._ready_ns < READY_MS * NS_PER_MS and self._is_copied(now_ns):
                self._propose(Seal(to, spans))
        elif self._can_open(to) and self._member.has_current_schema():
            # It must not rise, or a series of changes could keep the target from catching up.
            version = self._host.schema.altered_at
            self._schema = version if self._schema is None else min(self._schema, version)
            self._request_open(leaving.sealed, self._schema)

    def _is_copied(self, now_ns: int) -> bool:
        """Return whether to seal: all target members have nearly all rows, or a majority does.

        A majority is enough only once the others have been silent for a while.
        """
        lacking = [sender for sender in self.senders.values() if not sender.is_nearly_done]
        if not lacking:
            return True
        assert self._move is not None
        to = self._move[0]
        having = len(to.members) - len(lacking)
        timeout_ms = SHORT_TIMEOUT_MS if having >= self._count_alive() else TIMEOUT_MS
        has_waited = all(
            now_ns - sender.heard_ns > timeout_ms * NS_PER_MS for sender in lacking
        )
        return has_waited and having >= to.majority

    def _can_open(self, to: Group) -> bool:
        """Return whether a quorum of the target group has all the sealed rows."""
        voters, majority = self._host.voters(to)
        senders = self.senders
        return sum(node not in senders or senders[node].is_done for node in voters) >= majority

    def _request_open(self, sealed: int, schema: int = 0) -> None:
        assert self._move is not None
        to, spans = self._move
        group = self._member.group.id
        request = OpenRequest(to, group, sealed, spans, schema)
        message = pack_control(MessageType.GROUP_OPEN, to.id, request)
        for node in to.members:
            self._host.send(node, message)

    def on_ownership_changed(self) -> None:
        """Continue at once after a seal, since the ranges are unavailable until they are opened."""
        leaving = self._member.log.ownership.leaving
        if leaving is None:
            self._move, self.senders = None, {}
        else:  # Posted, so that this tick's rows are in the store first.
            self._host.env.post(self._advance_now)

    def _advance_now(self) -> None:
        if self._member.lead is not None:
            self.on_timer(self._host.env.now_ns())

    def on_snapshot_reply(self, peer: NodeId, message: bytes) -> None:
        sender = self.senders.get(peer)
        if sender is not None:
            sender.on_snapshot_reply(message)
            if sender.is_done:
                self._advance(self._host.env.now_ns())

    def on_open_reply(self, sealed: int, target: int) -> None:
        """Propose `Drop` if the target has opened the ranges, or note that it is ready."""
        if sealed:
            self._propose(Drop(sealed))
        elif self._move is not None and target == self._move[0].id:
            self._ready_ns = self._host.env.now_ns()
