"""Applies ring changes from the ring's log, and drives a pending change to completion.

::

    begin     the log decides a view with a pending change (`anel.metadata.change_requests`);
              requests now need both old and new replicas, and the new ones fetch their rows
    drive     the first live member polls all nodes for their progress
                old epoch fenced, new replicas up to date    complete the change
                a joining node stays dead                    continue without it
                another receiving node stays dead            wait if healing will take it out
                                                             (`anel.node.healing`); else roll back
                a healing must not end, or cannot            `anel.node.healing_watch` rolls back
    end       former replicas hand over what is left and delete it (`anel.repair.unowned_rows`)

There is one change at a time, and later requests are added to it. The driver keeps no state of its
own: if it dies, the next live member takes over, and rows that have moved do not move again.

Source: CORRECTNESS 20 and 21; docs/design/ring-changes.md#ring-changes.
"""

import logging
from collections.abc import Callable, Collection
from functools import partial
from typing import Protocol

from anel.data.log_entry import EntryKind
from anel.data.replication import target_of
from anel.data.schema.schema_state import Stamp
from anel.env import Env, NodeId, short
from anel.errors import InvalidRequest, NotReady
from anel.flow import Flow, Signal, pause
from anel.internode.messages import REPLY, MessageType, body_of, pack_control, request_of
from anel.internode.poll import Poll, Replies, body
from anel.internode.requests import Requests
from anel.membership.membership import Membership
from anel.metadata.built_in_placement import BUILT_IN, may_hold_rows
from anel.metadata.change_draft import Placements
from anel.metadata.change_requests import Done
from anel.metadata.log import RingLog
from anel.repair.range_transfer import RangeTransfer
from anel.ring.change_messages import AskProgress, Progress
from anel.ring.next_members import given_up_for
from anel.ring.obstacle import Obstacle
from anel.ring.ring import Ring
from anel.ring.ring_view import RingView, decode, encode
from anel.ring.sources import is_covered, is_fenced, move_of, sources_of
from anel.storage.store import Store, synced

_log = logging.getLogger("anel.ring")

DRIVE_MS = 150  # The interval between polls of a change's progress.
ASK_TIMEOUT_MS = 2_000
WAYS_OUT = (
    "start them, cancel the change (anel ring --give-up), or drop the data that only they held "
    "(anel ring --accept-loss)"
)
DEAD_RECEIVER_TIMEOUT_NS = 30_000_000_000  # How long a change waits for a dead receiving node.
_DEAD_RECEIVERS = (
    "the ring change (%s) cannot end without node %s, which must receive rows and has been dead "
    "for %d s; it is cancelled, unless it can go on for other nodes that join"
)


class GroupsPort(Protocol):
    """What a ring change needs to know about this node's Raft groups (`anel.raft.groups`)."""

    def is_in_place(self) -> bool:
        """Return whether this node's groups own all ranges that the ring view assigns to them."""

    def percent_arrived(self) -> int:
        """Return the percentage of incoming ranges whose snapshots have arrived."""

    def missed(self) -> list[NodeId]:
        """Return the dead members of those groups that have lost their majority."""


class RingChanges:
    """The applier of RING entries, and this node's part in driving ring changes.

    Args:
        transfer: Fetches the rows of the ranges that this node gains.
        will_go_out: Returns whether healing will add to the change that a dead node goes out.
        objection: Returns why the change must not end, if so (`anel.node.healing_watch`).
        complete: Prepares a view for the ring's log (`anel.node.parts`).

    Attributes:
        begun, ended, given_up: How many changes this node has seen start, complete and roll back.
        waiting_for: What blocks the current change, in words. Only the driver sets it.
        progress: Each node's progress at the driver's last poll.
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
        will_go_out: Callable[[NodeId], bool],
        objection: Callable[[], Obstacle | None],
        complete: Callable[[RingView], RingView],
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
        self._will_go_out = will_go_out
        self._objection = objection
        self._complete = complete
        self._flow: Flow | None = None
        self._before: RingView | None = None
        self._dead_since: dict[NodeId, int] = {}
        self._moved = 0  # The highest sum of the nodes' percentages so far.
        self.begun = self.ended = self.given_up = 0
        self._lacking: tuple[NodeId, ...] = ()
        self.waiting_for = ""
        self.progress: dict[NodeId, Progress] = {}

    def stop(self) -> None:
        """Stop driving. The next live member takes over."""
        if self._flow is not None:
            self._flow.close()

    # ------------------------------------------------------------------ asking

    def give_up(self, done: Done) -> None:
        """Roll back the change in progress."""
        view = self._ring.view
        if view.change is None:
            done(InvalidRequest("no ring change is in progress"))
            return
        _log.warning("an operator cancels the ring change (%s)", view.change.what)
        self._propose_next(view, f"given up: {view.change.what}", RingView.given_up, done)

    def accept_loss(self, done: Done) -> None:
        """Let the change in progress complete without the data that only dead nodes hold."""
        view = self._ring.view
        alive = self._membership.is_alive
        lost = tuple(member.node for member in view.members if not alive(member.node))
        if view.change is None or not lost:
            done(InvalidRequest("no ring change is waiting for a dead node"))
            return
        what = f"without {', '.join(map(short, lost))}: {view.change.what}"
        self._propose_next(view, what, lambda view: view.accepting(lost), done)

    def change_group_layout(self, is_per_set: bool, done: Done) -> None:
        """Propose a view with one Raft group per replica set, or one per primary of a set."""

        def make(_: Stamp) -> tuple[str, bytes] | None:
            view = self._ring.view
            if view.has_group_per_set == is_per_set:
                return None
            if view.is_switching or not view.uses_raft:
                raise NotReady("the ring is switching to Raft groups")
            if view.change is not None:
                raise InvalidRequest(
                    f"the ring is changing ({view.change.what}): retry when it is done"
                )
            what = "set of replicas" if is_per_set else "primary of a set of replicas"
            return f"one Raft group for each {what}", encode(view.regrouped())

        self._log.propose(EntryKind.RING, make, done)

    def reincarnate(self, incarnation: int, accepts_loss: bool) -> None:
        """Propose a view that records this node's new disk; see `RingView.reincarnate`."""
        self_id = self._ring.self_id
        self._propose_next(
            self._ring.view,
            f"node {short(self_id)} has a new disk",
            lambda view: view.reincarnate(self_id, incarnation, accepts_loss=accepts_loss),
            lambda _: None,
        )

    # ------------------------------------------------------------------ the log's applier

    def apply(self, body: bytes) -> None:
        """Adopt a decided view. If the node already has it from a peer, nothing changes."""
        self._adopt(body)

    def state(self) -> bytes:
        """Return the current view, which may be newer than the last applied entry."""
        return encode(self._ring.view) if self._ring.is_formed else b""

    def install(self, state: bytes) -> None:
        """Adopt the view from another node's snapshot."""
        self._adopt(state)

    def _adopt(self, encoded: bytes) -> None:
        # A joining node gets its first view when it is admitted.
        if encoded and self._ring.is_formed:
            view, ring_id = decode(encoded), self._ring.view.ring_id
            # The log of a twin begins with its parent's entries, some of them not yet applied.
            self._ring.adopt(view if view.ring_id == ring_id else view.branched(ring_id))

    # ------------------------------------------------------------------ between nodes

    def on_ring_progress(self, peer: NodeId, message: bytes) -> None:
        """Handle RING_PROGRESS. The reply waits until the reported progress is durable."""
        if body_of(message, AskProgress).epoch > self._ring.epoch:
            self._ring.pull(peer)
        body = self._own_progress()
        reply = pack_control(MessageType.RING_PROGRESS | REPLY, request_of(message), body)
        self._store.when_durable(lambda: self._send(peer, reply), forced=True)

    def _send(self, peer: NodeId, reply: bytes) -> None:
        self._env.send(peer, reply)

    @property
    def percent(self) -> int:
        """This node's progress in the current change; 100 only once its part is done."""
        groups = self._groups
        grouped = 100 if groups.is_in_place() else min(groups.percent_arrived(), 99)
        return min(self._transfer.percent, grouped)

    def _own_progress(self) -> Progress:
        transfer, epoch = self._transfer, self._ring.epoch
        is_done = transfer.is_done(epoch) and self._groups.is_in_place()
        objection = self._objection() if is_done else None
        return Progress(
            epoch,
            is_done and objection is None,
            list(transfer.skipped),
            self.percent,
            f"a rollback, because {objection.text}" if objection else transfer.waiting_for,
            [*self._groups.missed()],
        )

    # ------------------------------------------------------------------ driving

    def ring_changed(self, view: RingView) -> None:
        """Restart the driver for a new view, if that view has a pending change."""
        self.stop()
        self._flow = None
        self.progress = {}
        self.waiting_for = ""
        self._dead_since, self._moved = {}, 0
        before, self._before = self._before, view
        self._count(before, view)
        if view.change is not None:
            self._flow = Flow(self._env, partial(self._drive, view))

    def _count(self, before: RingView | None, view: RingView) -> None:
        present = (view.members, view.placed)
        if before is not None and before.change is not None:
            if view.change is not None and present == (before.members, before.placed):
                return  # The same change, perhaps extended.
            is_done = present == (before.change.members, before.change.placed)
            self.ended += is_done
            self.given_up += not is_done
            if not is_done:
                text = "the ring change (%s) was cancelled; the node that did so has logged why"
                _log.warning(text, before.change.what)
        self.begun += view.change is not None

    async def _drive(self, view: RingView) -> None:
        what, logged = view.change.what if view.change else "", ""
        while self._ring.epoch == view.epoch:
            await pause(self._env, DRIVE_MS)
            if not self._is_first(view):
                continue
            await self._look(view)
            if dead := self._long_dead():
                names = ", ".join(map(short, dead))
                if logged != names:
                    _log.warning(
                        _DEAD_RECEIVERS,
                        what,
                        logged := names,
                        DEAD_RECEIVER_TIMEOUT_NS // 10**9,
                    )
                targets = [target_of(each.replication) for each, _, _ in self._keyspaces()]
                following = partial(given_up_for, dead, replications=[*dict.fromkeys(targets)])
                await self._end(view, f"given up: {names}", following)
            elif not self.waiting_for:
                await self._end(view, f"done: {what}", self._ended)

    def _ended(self, view: RingView) -> RingView:
        """Return the view after its change, which is judged again by the log's latest schema.

        Raises:
            NotReady: A keyspace has got its first table since the last poll.
        """
        if missing := self._missing(view.epoch):
            raise NotReady(f"the change waits for {missing}")
        return view.ended()

    def _is_first(self, view: RingView) -> bool:
        living = (
            member.node for member in view.members if self._membership.is_alive(member.node)
        )
        return next(living, None) == self._ring.self_id

    async def _look(self, view: RingView) -> None:
        """Poll all nodes for their progress, and update `waiting_for`."""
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
        """Describe what blocks the change, or return an empty string if it can complete."""
        self._lacking = ()
        token_map = self._ring.token_map
        datacenter_of = token_map.datacenter_of.get
        missed = {NodeId(node) for told in self.progress.values() for node in told.missed}
        if missed:
            return self._who_is_silent(tuple(sorted(missed)), ())
        change = self._ring.view.change
        lost = [node for node in change.lost if node not in self.progress] if change else []
        acked = [node for node, told in self.progress.items() if told.epoch >= epoch] + lost
        built_in = BUILT_IN if self._ring.view.uses_raft else ()
        keyspaces = (each for each, _, _ in self._keyspaces() if may_hold_rows(each))
        kinds = ((each.replication, each.name in built_in) for each in keyspaces)
        for replication, is_built_in in dict.fromkeys(kinds):
            moving = dict.fromkeys(part.sides for part in token_map.ranges(replication))
            for sides in moving:
                if sides is None:
                    continue
                move = move_of(sides, replication, datacenter_of)
                required = move.overall if is_built_in else move
                if not is_fenced(required, acked):
                    is_local = is_fenced(move.overall, acked)
                    return self._who_is_silent(sides.old, acked, is_local=is_local)
                merged = {}
                for node in sides.new:
                    told = self.progress.get(node)
                    if told is not None and told.epoch == epoch and told.is_done:
                        merged[node] = sources_of(node, move, is_able=partial(_was_heard, told))
                if not is_covered(required, merged, lost):
                    wanted = tuple(node for node in sides.new if node not in lost)
                    return self._who_lacks(wanted, epoch)
        return ""

    def _who_is_silent(
        self, old: tuple[NodeId, ...], acked: Collection[NodeId], *, is_local: bool = False
    ) -> str:
        silent = [node for node in old if node not in acked]
        names = ", ".join(map(short, silent))
        if any(map(self._membership.is_alive, silent)):
            return f"nodes {names} to hear of the change"
        rows = "some rows in their datacenter" if is_local else "some rows"
        return f"nodes {names}, which are dead and held most copies of {rows}: {WAYS_OUT}"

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
            f"dead replicas, whose data the remaining ones may lack: {WAYS_OUT}"
        )

    def _long_dead(self) -> tuple[NodeId, ...]:
        """Return the receiving nodes that have been dead for longer than DEAD_RECEIVER_TIMEOUT_NS.

        For a node that is already a member, the wait restarts whenever the change makes progress,
        since the change may complete without that node. Nodes that will go out are waited for.
        """
        now_ns = self._env.now_ns()
        dead = [node for node in self._lacking if not self._membership.is_alive(node)]
        moved = sum(told.percent for told in self.progress.values())
        if moved > self._moved:
            self._moved = moved
            for member in self._ring.view.members:
                self._dead_since.pop(member.node, None)
        self._dead_since = {node: self._dead_since.get(node, now_ns) for node in dead}
        return tuple(
            node
            for node, since in self._dead_since.items()
            if now_ns - since > DEAD_RECEIVER_TIMEOUT_NS and not self._will_go_out(node)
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
            if self._ring.view != view or self._ring.has_left:
                return None
            return what, encode(self._complete(following(view)))

        self._log.propose(EntryKind.RING, make, done)

    # ------------------------------------------------------------------ once a second

    def retire_if(
        self, holds_nothing: Callable[[], bool], keep_nothing: Callable[[], None]
    ) -> None:
        """Propose this node's exit from the ring, once it owns no tokens and no needed data.

        Args:
            holds_nothing: Returns whether the node has handed over all rows, hints and batches.
            keep_nothing: Called before the proposal, to stop the node from taking new hints.
        """
        view = self._ring.view
        own = view.member(self._ring.self_id)
        if own is None or own.tokens or own.node in view.out:
            return
        if view.change is not None or not holds_nothing():
            return
        position = self._log.position
        if position is None or position.configuration.store_of(own.node) is not None:
            return  # It must first be replaced as a voter of the log.

        def following(view: RingView) -> RingView:
            return view.without(own.node)

        keep_nothing()
        self._propose_next(view, f"node {short(own.node)} has left", following, lambda _: None)


def _was_heard(told: Progress, node: NodeId) -> bool:
    return node not in told.skipped
