"""Changes of the ring on one node: taken from the ring's log, and driven to their end.

::

    begin     the log has taken a view with a change in it (`anel.metadata.change_requests`): every
              request needs the old and the new replicas from now on, new ones fetch their rows
    drive     the first living member asks all others how far they are
                the old epoch is fenced, the new replicas cover the old    the view after
                a newcomer stays dead                                      without it
                another one that is to take rows stays dead                back to before
    end       the former owners hand over what is left, and remove it (`anel.repair.leftovers`)

One change at a time; what is asked for meanwhile is added to it. A node that dies takes nothing
with it: the view is on every disk, whoever is first now drives, and rows that moved need not
move again.

Source: CORRECTNESS 20 and 21; decision 0019.
"""

import logging
from collections.abc import Callable, Collection
from functools import partial
from typing import Protocol

from anel.data.log_entry import EntryKind
from anel.data.schema.schema_state import Stamp
from anel.env import Env, NodeId, short
from anel.errors import InvalidRequest
from anel.flow import Flow, Signal, pause
from anel.internode.messages import REPLY, MessageType, body_of, pack_control, request_of
from anel.internode.poll import Poll, Replies, body
from anel.internode.requests import Requests
from anel.membership.membership import Membership
from anel.metadata.change_requests import Done, Placements
from anel.metadata.log import RingLog
from anel.repair.range_transfer import RangeTransfer
from anel.ring.change_messages import AskProgress, Progress
from anel.ring.next_members import given_up_for
from anel.ring.ring import Ring
from anel.ring.ring_view import RingView, decode, encode
from anel.ring.sources import is_covered, is_fenced, move_of, sources_of
from anel.storage.store import Store, synced

_log = logging.getLogger("anel.ring")

DRIVE_MS = 150  # Between two looks at a change that is under way.
ASK_TIMEOUT_MS = 2_000
WAYS_OUT = (
    "start them, give the change up (anel ring --give-up), or give up what only they held "
    "(anel ring --accept-loss)"
)
PATIENCE_NS = 30_000_000_000  # For a dead node that was to take rows; then all is as before.


class GroupsPort(Protocol):
    """The node's Raft groups (`anel.raft.groups`)."""

    def is_in_place(self) -> bool:
        """Return whether they have all that the ring wishes them to have."""

    def percent_arrived(self) -> int:
        """Return how much of the ranges that the change brings here by snapshots has arrived."""

    def missed(self) -> list[NodeId]:
        """List dead members without which they cannot decide."""


class RingChanges:
    """The changes that this node takes part in and drives; the applier of RING entries.

    Attributes:
        begun, ended, given_up: How many changes this node has seen begin and end.
        waiting_for: What keeps the change under way, as far as this node drives it.
        progress: By node, how far each was when this node last asked.

    Args:
        env: The node's world.
        store: To know when the epoch is on disk.
        requests: The node's requests under way.
        ring: The node's ring.
        membership: Tells who lives.
        log: Decides.
        transfer: This node's own part.
        keyspaces: Where keyspaces are.
        groups: Tells whether the node's groups have what they are to have.
    """

    def __init__(
        self,
        *,
        env: Env,
        store: Store,
        requests: Requests,
        ring: Ring,
        membership: Membership,
        log: RingLog,
        transfer: RangeTransfer,
        keyspaces: Placements,
        groups: GroupsPort,
    ) -> None:
        self._env = env
        self._store = store
        self._requests = requests
        self._ring = ring
        self._membership = membership
        self._log = log
        self._transfer = transfer
        self._keyspaces = keyspaces
        self._groups = groups
        self._flow: Flow | None = None
        self._before: RingView | None = None
        self._dead_since: dict[NodeId, int] = {}
        self.begun = self.ended = self.given_up = 0
        self._lacking: tuple[NodeId, ...] = ()
        self.waiting_for = ""
        self.progress: dict[NodeId, Progress] = {}

    def stop(self) -> None:
        """End; whoever is first then drives on."""
        if self._flow is not None:
            self._flow.close()

    # ------------------------------------------------------------------ asking

    def give_up(self, done: Done) -> None:
        """Go back to what was before the change that is under way."""
        view = self._ring.view
        if view.change is None:
            done(InvalidRequest("no ring change is in progress"))
            return
        self._propose_next(view, f"given up: {view.change.what}", RingView.given_up, done)

    def accept_loss(self, done: Done) -> None:
        """Let the change under way end without what only nodes held that are dead now."""
        view = self._ring.view
        alive = self._membership.is_alive
        lost = tuple(member.node for member in view.members if not alive(member.node))
        if view.change is None or not lost:
            done(InvalidRequest("no ring change is waiting for a dead node"))
            return
        what = f"without {', '.join(map(short, lost))}: {view.change.what}"
        self._propose_next(view, what, lambda view: view.accepting(lost), done)

    def reincarnate(self, incarnation: int, accepts_loss: bool) -> None:
        """Replace this node's lost disk by its new one; see `RingView.reincarnate`."""
        self_id = self._ring.self_id
        self._propose_next(
            self._ring.view,
            f"node {short(self_id)} has a new disk",
            lambda view: view.reincarnate(self_id, incarnation, accepts_loss=accepts_loss),
            lambda _: None,
        )

    # ------------------------------------------------------------------ the log's applier

    def apply(self, body: bytes) -> None:
        """Take in the next view; one that came by another way already changes nothing."""
        self._adopt(body)

    def state(self) -> bytes:
        """Return the view that all entries so far amount to, or a later one."""
        return encode(self._ring.view) if self._ring.is_formed else b""

    def install(self, state: bytes) -> None:
        """Take in a view that this node has missed."""
        self._adopt(state)

    def _adopt(self, view: bytes) -> None:
        if view and self._ring.is_formed:  # A newcomer's first view is its admission's matter.
            self._ring.adopt(decode(view))

    # ------------------------------------------------------------------ between nodes

    def on_ring_progress(self, peer: NodeId, message: bytes) -> None:
        """Serve RING_PROGRESS: what is told is on disk by then."""
        if body_of(message, AskProgress).epoch > self._ring.epoch:
            self._ring.pull(peer)
        body = self._own_progress()
        reply = pack_control(MessageType.RING_PROGRESS | REPLY, request_of(message), body)
        self._store.when_durable(lambda: self._send(peer, reply), forced=True)

    def _send(self, peer: NodeId, reply: bytes) -> None:
        self._env.send(peer, reply)

    @property
    def percent(self) -> int:
        """How far this node is with the change; 100 only once its part is done."""
        groups = self._groups
        grouped = 100 if groups.is_in_place() else min(groups.percent_arrived(), 99)
        return min(self._transfer.percent, grouped)

    def _own_progress(self) -> Progress:
        transfer, epoch = self._transfer, self._ring.epoch
        return Progress(
            epoch,
            transfer.is_done(epoch) and self._groups.is_in_place(),
            list(transfer.skipped),
            self.percent,
            transfer.waiting_for,
            [*self._groups.missed()],
        )

    # ------------------------------------------------------------------ driving

    def ring_changed(self, view: RingView) -> None:
        """Drive a change that has begun, or has become more."""
        self.stop()
        self._flow = None
        self.progress = {}
        self.waiting_for = ""
        self._dead_since = {}
        before, self._before = self._before, view
        self._count(before, view)
        if view.change is not None:
            self._flow = Flow(self._env, partial(self._drive, view))

    def _count(self, before: RingView | None, view: RingView) -> None:
        present = (view.members, view.placed)
        if before is not None and before.change is not None:
            if view.change is not None and present == (before.members, before.placed):
                return  # The same change, which may have become more.
            is_done = present == (before.change.members, before.change.placed)
            self.ended += is_done
            self.given_up += not is_done
        self.begun += view.change is not None

    async def _drive(self, view: RingView) -> None:
        while self._ring.epoch == view.epoch:
            await pause(self._env, DRIVE_MS)
            if not self._is_first(view):
                continue
            await self._look(view)
            if dead := self._long_dead():
                names = ", ".join(map(short, dead))
                await self._end(view, f"given up: {names}", partial(given_up_for, dead))
            elif not self.waiting_for:
                what = view.change.what if view.change else ""
                await self._end(view, f"done: {what}", RingView.ended)

    def _is_first(self, view: RingView) -> bool:
        living = (
            member.node for member in view.members if self._membership.is_alive(member.node)
        )
        return next(living, None) == self._ring.self_id

    async def _look(self, view: RingView) -> None:
        """Ask everybody, and say in words what is missing."""
        others = [m.node for m in view.everyone if m.node != self._ring.self_id]
        answered: Signal[Replies[Progress]] = Signal()
        question = (MessageType.RING_PROGRESS, AskProgress(view.epoch))
        Poll(
            self._env,
            self._requests,
            others,
            question,
            read=body(Progress),
            timeout_ms=ASK_TIMEOUT_MS,
            done=answered.fire,
        )
        own = self._own_progress()
        is_kept = synced(self._store)
        replies = await answered
        await is_kept
        self.progress = dict(replies)
        self.progress[self._ring.self_id] = own
        self.waiting_for = self._missing(view.epoch)

    def _missing(self, epoch: int) -> str:
        """Say what keeps the change from its end; empty for nothing."""
        self._lacking = ()
        token_map = self._ring.token_map
        datacenter_of = token_map.datacenter_of.get
        missed = {NodeId(node) for told in self.progress.values() for node in told.missed}
        if missed:
            return self._who_is_silent(tuple(sorted(missed)), ())
        change = self._ring.view.change
        lost = [node for node in change.lost if node not in self.progress] if change else []
        acked = [node for node, told in self.progress.items() if told.epoch >= epoch] + lost
        replications = dict.fromkeys(each.replication for each, _, _ in self._keyspaces())
        for replication in replications:
            moving = dict.fromkeys(part.sides for part in token_map.ranges(replication))
            for sides in moving:
                if sides is None:
                    continue
                move = move_of(sides, replication, datacenter_of)
                if not is_fenced(move, acked):
                    return self._who_is_silent(sides.old, acked)
                merged = {}
                for node in sides.new:
                    told = self.progress.get(node)
                    if told is not None and told.epoch == epoch and told.is_done:
                        merged[node] = sources_of(node, move, is_able=partial(_was_heard, told))
                if not is_covered(move, merged, lost):
                    wanted = tuple(node for node in sides.new if node not in lost)
                    return self._who_lacks(wanted, epoch)
        return ""

    def _who_is_silent(self, old: tuple[NodeId, ...], acked: Collection[NodeId]) -> str:
        silent = [node for node in old if node not in acked]
        names = ", ".join(map(short, silent))
        if any(map(self._membership.is_alive, silent)):
            return f"nodes {names} to hear of the change"
        return f"nodes {names}, which are dead and held most copies of some rows: {WAYS_OUT}"

    def _who_lacks(self, nodes: tuple[NodeId, ...], epoch: int) -> str:
        lacking = []
        for node in nodes:
            told = self.progress.get(node)
            if told is None or told.epoch != epoch:
                self._lacking += (node,)
                lacking.append(f"node {short(node)}, which does not answer")
            elif not told.is_done:
                lacking.append(
                    f"node {short(node)}, {told.percent} % done"
                    + (f" and waiting for {told.waiting_for}" if told.waiting_for else "")
                )
        return "; ".join(lacking) or (
            f"replicas that are dead: too few are left to know what they held: {WAYS_OUT}"
        )

    def _long_dead(self) -> tuple[NodeId, ...]:
        """List the nodes that are to take rows and have been dead for so long."""
        now_ns = self._env.now_ns()
        dead = [node for node in self._lacking if not self._membership.is_alive(node)]
        self._dead_since = {node: self._dead_since.get(node, now_ns) for node in dead}
        return tuple(
            node for node, since in self._dead_since.items() if now_ns - since > PATIENCE_NS
        )

    async def _end(
        self, view: RingView, what: str, following: Callable[[RingView], RingView]
    ) -> None:
        decided: Signal[object] = Signal()
        self._propose_next(view, what, following, decided.fire)
        await decided

    def _propose_next(
        self,
        view: RingView,
        what: str,
        following: Callable[[RingView], RingView],
        done: Done,
    ) -> None:
        def make(_: Stamp) -> tuple[str, bytes] | None:
            is_present = self._ring.view == view and not self._ring.has_left
            return (what, encode(following(view))) if is_present else None

        self._log.propose(EntryKind.RING, make, done)

    # ------------------------------------------------------------------ once a second

    def retire_if(
        self, holds_nothing: Callable[[], bool], keep_nothing: Callable[[], None]
    ) -> None:
        """Leave the ring once no token is this node's, nor anything that others need.

        Args:
            holds_nothing: Tells whether that is so.
            keep_nothing: Called before it is proposed, so that it stays so.
        """
        view = self._ring.view
        own = view.member(self._ring.self_id)
        if own is None or own.tokens or view.change is not None or not holds_nothing():
            return
        position = self._log.position
        if position is None or position.configuration.store_of(own.node) is not None:
            return  # The log's voters are chosen anew first.

        def following(view: RingView) -> RingView:
            return view.without(own.node)

        keep_nothing()
        self._propose_next(view, f"node {short(own.node)} has left", following, lambda _: None)


def _was_heard(told: Progress, node: NodeId) -> bool:
    return node not in told.skipped
