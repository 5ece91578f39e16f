"""Brings this node back after serial tables were purged without it (`anel.node.passing`).

::

    passed      it serves plain tables, but no serial ones, and takes no part in Raft groups
    witnesses   for each of its ranges, it counts the undamaged nodes that have all that it had
    drop        it forgets its Raft logs, removes its serial rows, adopts the fence, and syncs
    unmark      its own entry in the ring's log ends the mark
    refill      the groups' leaders send snapshots; then its serial rows may be read again

A crash before the mark has ended starts all this again. If the witnesses are no majority, then::

    it has missed no purge      it ends the mark, checks that again, and serves with its rows;
                                if a purge has come between, it marks itself again
    it has missed one           the other replicas had the rows at its mark, so one witness is
                                enough, once no live replica is still copying
    and there is no witness     it stays passed until an operator accepts the loss of its rows

A refill may wait for an operator, for room or for another dead node, while no key is served. So one
that has stalled does not count as copying.

Source: CORRECTNESS 33; docs/design/repair.md#purge and
docs/design/health.md#passing-a-dead-node.
"""

import logging
from collections import Counter
from collections.abc import Callable, Iterable
from enum import Enum, auto
from typing import Protocol

from anel.coordinator.replica import Replica
from anel.data.log_entry import LOG_TABLE_ID, EntryKind
from anel.data.schema.schema_state import Stamp
from anel.env import NodeId, short
from anel.errors import Overloaded, StorageError
from anel.flow import Flow, Signal, pause
from anel.limits import LEAVES
from anel.metadata.ring_changes import RingChanges
from anel.node import healing
from anel.node.group_watch import Trouble
from anel.raft.ranges.keyspaces import Keyspaces
from anel.raft.ranges.lost_ranges import LostRanges, RangesReply, opened_since
from anel.raft.ranges.ownership import Span, by_keyspace, without
from anel.repair.leaves import runs_of
from anel.repair.serial_purging import SerialPurging
from anel.ring.ring_view import RingView, encode
from anel.storage.integrity.notes import MISSED_PURGE
from anel.storage.store import synced

META = b"lacks-serial"  # Present from the drop until the rows are back. On disk: never change.
# Present while it tries to return with its rows. It then acts as passed even without a mark.
KEEPS_META = b"keeps-serial"  # On disk since format 7: never change.
RETRY_MS = 500
_UNHEARD = "it has not yet heard from enough nodes"

_log = logging.getLogger("anel.ring")


class Host(healing.Host, Protocol):
    """The parts of a node that its return needs (`anel.node.parts`)."""

    replica: Replica
    ring_changes: RingChanges
    group_keyspaces: Keyspaces
    lost_ranges: LostRanges
    serial_purging: SerialPurging


class _Step(Enum):
    """What a marked node does with its serial rows."""

    DROP = auto()
    KEEP = auto()
    GIVE_UP = auto()  # It drops them although some have no witness.


class PassedNode:
    """Takes this node from its mark back to a full member.

    Attributes:
        obstacle: Why it keeps its old rows for now, or "".
    """

    def __init__(self, node: Host) -> None:
        self._node = node
        self._bounds = node.replica.bounds
        self._flow: Flow | None = None
        self._view: RingView | None = None
        self._has_accepted_loss = False
        self._lost_incarnation: int | None = None  # Its groups are to go on without this one.
        self.obstacle = ""

    def ring_changed(self, view: RingView) -> None:
        """Follow this node's mark. Call it before a message of the view's epoch is handled."""
        bounds, store = self._bounds, self._node.store
        if self._is_old_copy(view):
            store.distrust(MISSED_PURGE)
        self._view = view
        is_marked = self._marked_at(view) is not None
        bounds.is_passed = is_marked or (
            view.passed is not None and (store.found_corrupt or self._keeps_rows)
        )
        bounds.lacks_serial = bounds.is_passed or (
            view.passed is not None and store.get_meta(META) is not None
        )

    @property
    def _keeps_rows(self) -> bool:
        return self._node.store.get_meta(KEEPS_META) is not None

    def _is_old_copy(self, view: RingView) -> bool:
        """Return whether this node's mark has ended without this store's having ended it."""
        before, store = self._view, self._node.store
        returned_at = dict(view.returned).get(self._node.settings.node, 0)
        if before is None or before.epoch >= returned_at or store.recovering:
            return False
        return self._marked_at(before) is None or not (store.get_meta(META) or self._keeps_rows)

    def beat(self) -> None:
        """Begin the return if it is due. Call this once a second."""
        if self._lost_incarnation == (incarnation := self._node.groups.incarnation):
            self._node.ring_changes.reincarnate(incarnation + 1, accepts_loss=True)
        if self._bounds.lacks_serial and (self._flow is None or self._flow.done):
            self._flow = Flow(self._node.env, self._run)

    def stop(self) -> None:
        if self._flow is not None:
            self._flow.close()

    @property
    def has_loss_to_accept(self) -> bool:
        """Whether this node keeps outdated rows, or keys wait for entries that it has dropped."""
        node = self._node
        if self._marked_at(node.ring.view) is not None:
            return bool(self.obstacle)
        return node.settings.node in node.group_watch.lacking_logs()

    def accept_loss(self) -> None:
        """Give up the rows and log entries that no other node may have."""
        if self._bounds.is_passed:
            self._has_accepted_loss = True
        else:
            self._leave_groups()

    def _leave_groups(self) -> None:
        """Become a new member, since this one votes for no log that lacks its dropped entries."""
        self._lost_incarnation = self._node.groups.incarnation

    def _marked_at(self, view: RingView) -> int | None:
        return dict(view.passed or ()).get(self._node.settings.node)

    async def _run(self) -> None:
        node, dropped_for = self._node, None
        while self._bounds.lacks_serial and not node.store.found_corrupt:
            mark = self._marked_at(node.ring.view)
            if not self._bounds.is_passed:
                if node.groups.is_in_place() and node.serial_purging.has_caught_up:
                    node.store.put_meta(META, None)
                    self._bounds.lacks_serial = False
                    _log.info("this node has its serial rows again")
            elif mark is None:
                await self._check_kept_rows()
            elif mark == dropped_for:
                await self._propose(RingView.unpassing, mark, "has dropped its serial rows")
            elif await self._drop_or_keep(mark):
                dropped_for = mark
                continue
            await pause(node.env, RETRY_MS)

    async def _drop_or_keep(self, mark: int) -> bool:
        """Ask for witnesses, and act on their replies; return whether the rows are dropped."""
        node, replies = self._node, await self._poll_whole_peers()
        # A node that has marked itself again does not know the epoch of its first mark.
        step = self._next_step(list(replies.values()), 0 if self._keeps_rows else mark)
        self._note(step if isinstance(step, str) else "")
        if step is _Step.KEEP:
            node.store.put_meta(KEEPS_META, b"\1")
            await synced(node.store)
            await self._propose(RingView.unpassing, mark, "returns with its serial rows")
        if step is _Step.GIVE_UP:
            self._leave_groups()
        if is_dropping := step in (_Step.DROP, _Step.GIVE_UP):
            await self._drop(list(replies))
        return is_dropping

    def _note(self, obstacle: str) -> None:
        if obstacle and obstacle != self.obstacle:
            _log.warning("this node keeps its outdated serial rows, since %s", obstacle)
        self.obstacle = obstacle

    # ------------------------------------------------------------------ a return with the rows

    async def _check_kept_rows(self) -> None:
        """Look for a missed purge once more, now that no later one can pass this node by."""
        if not self._may_keep_rows():
            await self._propose(RingView.passing, None, "is passed again")
        elif not self._has_current_gossip():
            self._note(_UNHEARD)
        else:
            _log.info("this node has missed no purge, and serves with its serial rows")
            self._node.serial_purging.rejoin()
            self._stop_keeping()

    def _may_keep_rows(self) -> bool:
        """Return whether the rows are those of a lagging replica, as far as this node has heard.

        After an accepted loss, their ranges may have begun anew in other groups.
        """
        node = self._node
        is_outdated = node.serial_purging.may_lack_deletions or node.ring.view.accepted_losses
        return not (is_outdated or node.store.recovering)

    def _has_current_gossip(self) -> bool:
        """Return whether the live peers' gossip is of this epoch, and would show any purge."""
        node, membership = self._node, self._node.membership
        peers = [
            it for it in membership.endpoints() if it.is_alive and it is not membership.own
        ]
        whole = filter(self._is_whole, (it.node for it in peers))
        return (
            2 * len(membership.dead) < len(node.ring.members)
            and all(it.states.get("ring_epoch") == node.ring.epoch for it in peers)
            and any(map(node.serial_purging.is_followed_by, whole))
        )

    def _stop_keeping(self) -> None:
        """Go by the mark alone again, and take part in the Raft groups if it has ended."""
        node = self._node
        node.store.put_meta(KEEPS_META, None)
        self.obstacle, self._has_accepted_loss = "", False
        self.ring_changed(node.ring.view)
        node.groups.ring_changed(node.ring.view, node.settings.replication)

    # ------------------------------------------------------------------ witnesses

    def _is_whole(self, peer: NodeId) -> bool:
        is_passed = peer in self._node.ring.token_map.passed
        return not (is_passed or self._node.membership.is_recovering(peer))

    async def _poll_whole_peers(self) -> dict[NodeId, RangesReply]:
        node, epoch = self._node, self._node.ring.epoch
        return {
            peer: reply
            for peer, reply in (await node.lost_ranges.poll(epoch)).items()
            if reply.epoch == epoch == node.ring.epoch
            if peer != node.settings.node and self._is_whole(peer)
        }

    def _next_step(self, replies: list[RangesReply], mark: int) -> _Step | str:
        """Return what to do with the rows, or why that has to wait."""
        node = self._node
        if not replies:
            return "no undamaged node answers"
        tables = self._serial_tables()
        if tables is None:
            return "it has not yet read its store and the ring's schema"
        stored = tuple(self._stored_spans(tables))
        restarted = opened_since(mark, (run for each in replies for run in each.restarted))
        if without(stored, restarted) != stored and not self._has_accepted_loss:
            return "the ring has lost all other copies of some of them"
        counts = self._count_witnesses(replies, stored)
        copies = {number: it.total for number, it in node.groups.replications().items()}
        if all(number in copies and 2 * counts[number] > copies[number] for number in counts):
            return _Step.DROP
        if self._may_keep_rows():
            return _Step.KEEP if self._has_current_gossip() else _UNHEARD
        unwitnessed = [number for number, count in counts.items() if not count]
        if self._has_accepted_loss:
            return _Step.GIVE_UP if unwitnessed else _Step.DROP
        if unwitnessed:
            name = node.group_keyspaces.name_of(unwitnessed[0]) or f"number {unwitnessed[0]}"
            return f"no live, undamaged node has all its rows of keyspace {name}"
        if not (node.serial_purging.may_lack_deletions or node.store.recovering):
            return "only a minority of the replicas has them, and the ring has accepted a loss"
        return self._copying_elsewhere() or _Step.DROP

    def _copying_elsewhere(self) -> str:
        """Say so if another replica is about to become a witness without this node's help."""
        own, watch = self._node.settings.node, self._node.group_watch
        if any(it != own for it in watch.reporting(Trouble.REFILLING | Trouble.LAGGING)):
            return "too few nodes have them until another replica has finished copying"
        return _UNHEARD if watch.unreported() else ""

    def _count_witnesses(
        self, replies: list[RangesReply], stored: tuple[Span, ...]
    ) -> dict[int, int]:
        """Return the fewest witnesses that any of this node's leaves has, by keyspace number."""
        ranges: dict[int, list[Span]] = {0: [*stored]}  # By the stamp of their opening.
        for first, last, since in self._owned_ranges():
            ranges.setdefault(since, []).append((first, last))
        gaps = [
            [it for since in ranges for it in without(ranges[since], opened_since(since, held))]
            for held in map(self._held_by, replies)
        ]
        # The count falls only where a range or a gap begins, so those leaves stand for all.
        leaves = dict.fromkeys(
            number * LEAVES + first
            for spans in (*ranges.values(), *gaps)
            for number, (first, _) in by_keyspace(spans)
            if not self._node.group_keyspaces.is_gone(number)
        )
        probes = [(leaf, leaf) for leaf in leaves]
        witnesses = Counter(leaf for lacking in gaps for leaf, _ in without(probes, lacking))
        most_first = sorted(leaves, key=witnesses.__getitem__, reverse=True)
        return {leaf // LEAVES: witnesses[leaf] for leaf in most_first}

    def _held_by(self, reply: RangesReply) -> list[tuple[int, int, int]]:
        """List a peer's ranges with the stamps of their openings, except where its log lags.

        This node may have acknowledged entries between its return and hearing of its mark.
        """
        ends = {it.group.id: it.log.acknowledged for it in self._node.groups.suspended or ()}
        owned = (
            (first, last, since)
            for group, first, last, since in reply.owned
            if reply.ends[group] >= ends.get(group, (0, 0))
        )
        return [*reply.moving, *owned]

    def _owned_ranges(self) -> Iterable[tuple[int, int, int]]:
        """Yield the ranges that this node's groups own or have sealed, with their stamps."""
        for member in self._node.groups.suspended or ():
            ownership = member.log.ownership
            yield from ownership.owned
            if ownership.leaving is not None:
                yield from (
                    (*span, ownership.leaving.sealed) for span in ownership.leaving.spans
                )

    def _stored_spans(self, tables: dict[bytes, int]) -> Iterable[Span]:
        """Yield the leaves in which this node has rows of some tables."""
        for table, number in tables.items():
            counts = self._node.store.summary(table).records_between(0, LEAVES)
            yield from runs_of(
                [number * LEAVES + leaf for leaf, rows in enumerate(counts) if rows]
            )

    def _serial_tables(self) -> dict[bytes, int] | None:
        """Map the serial tables with rows here to their keyspaces' numbers; None if it cannot yet."""
        node, found = self._node, {}
        for id_ in node.store.tables():
            table, summary = node.schema.table_by_id(id_), node.store.summary(id_)
            if table is None and id_ != LOG_TABLE_ID and not node.schema.is_dropped(id_):
                return None
            if (
                table is None
                or not table.is_serial
                or (summary.is_complete and not summary.rows)
            ):
                continue
            number = node.groups.number_of(table.keyspace)
            if number is None or not summary.is_complete:
                return None
            found[id_] = number
        return found

    # ------------------------------------------------------------------ the steps

    async def _drop(self, witnesses: list[NodeId]) -> None:
        node, store = self._node, self._node.store
        _log.warning("serial tables were purged without this node, which copies them anew")
        store.put_meta(META, b"\1")
        node.groups.forget()
        written: Signal[None] = Signal()  # Rows that wait in the batch must not come later.
        node.groups.batch.when_synced(lambda: written.fire(None), forced=True)
        await written
        for id_ in list(store.tables()):
            table = node.schema.table_by_id(id_)
            if table is not None and table.is_serial:
                for span in runs_of(range(LEAVES)):
                    await self._remove(id_, span)
        # Whatever this node has read from those rows must not be written anywhere.
        node.serial_purging.adopt(self._bounds.clock.now(), 0)
        for peer in witnesses:
            await node.serial_purging.learn_from(peer)
        await synced(store)
        self._stop_keeping()

    async def _remove(self, table: bytes, span: Span) -> None:
        store, env = self._node.store, self._node.env
        while any(store.summary(table).records_between(span[0], span[1] + 1)):
            try:
                store.remove(table, *span)
            except (Overloaded, StorageError) as error:
                self.obstacle = f"its disk refuses to remove them: {error}"
                await pause(env, RETRY_MS)
            await pause(env, 1)

    async def _propose(
        self, following: Callable[[RingView, NodeId], RingView], mark: int | None, how: str
    ) -> None:
        """Propose to set or end this node's mark, unless that has changed meanwhile."""
        node = self._node

        def make(_: Stamp) -> tuple[str, bytes] | None:
            view = node.ring.view
            if self._marked_at(view) != mark:
                return None
            what = f"node {short(node.settings.node)} {how}"
            return what, encode(following(view, node.settings.node))

        decided: Signal[object] = Signal()
        node.log.propose(EntryKind.RING, make, decided.fire)
        await decided
