"""Brings this node back after serial tables were purged without it (`anel.node.passing`).

::

    passed      it serves plain tables, but no serial ones, and takes no part in Raft groups
    witnesses   for each of its ranges, a live and undamaged node must have all that it had
    drop        it forgets its Raft logs, removes its serial rows, adopts the fence, and syncs
    unmark      its own entry in the ring's log ends the mark
    refill      the groups' leaders send snapshots; then its serial rows may be read again

A crash before the mark has ended starts all this again. Without witnesses the node keeps its rows,
and stays passed, until an operator accepts their loss.

Source: CORRECTNESS 33; decision 0128.
"""

import logging
from collections.abc import Iterable
from typing import Protocol

from anel.coordinator.replica import Replica
from anel.data.log_entry import LOG_TABLE_ID, EntryKind
from anel.data.schema.schema_state import Stamp
from anel.env import NodeId, short
from anel.errors import Overloaded, StorageError
from anel.flow import Flow, Signal, pause
from anel.limits import LEAVES
from anel.node import healing
from anel.raft.ranges.keyspaces import Keyspaces
from anel.raft.ranges.lost_ranges import LostRanges, RangesReply, opened_since
from anel.raft.ranges.ownership import Span, by_keyspace, without
from anel.repair.leaves import runs_of
from anel.repair.serial_purging import SerialPurging
from anel.ring.ring_view import RingView, encode
from anel.storage.store import synced

META = b"lacks-serial"  # Present from the drop until the rows are back. On disk: never change.
RETRY_MS = 500

_log = logging.getLogger("anel.ring")


class Host(healing.Host, Protocol):
    """The parts of a node that its return needs (`anel.node.parts`)."""

    replica: Replica
    group_keyspaces: Keyspaces
    lost_ranges: LostRanges
    serial_purging: SerialPurging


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
        self.obstacle = ""

    def ring_changed(self, view: RingView) -> None:
        """Follow this node's mark. Call it before a message of the view's epoch is handled."""
        bounds, store = self._bounds, self._node.store
        if self._is_old_copy(view):
            store.distrust("an old copy of it was put back, without later deletions")
        self._view = view
        is_marked = self._marked_at(view) is not None
        bounds.is_passed = is_marked or (view.passed is not None and store.found_corrupt)
        bounds.lacks_serial = bounds.is_passed or (
            view.passed is not None and store.get_meta(META) is not None
        )

    def _is_old_copy(self, view: RingView) -> bool:
        """Return whether this node's mark has ended without this store having dropped its rows."""
        before, store = self._view, self._node.store
        returned_at = dict(view.returned).get(self._node.settings.node, 0)
        if before is None or before.epoch >= returned_at or store.recovering:
            return False
        return self._marked_at(before) is None or store.get_meta(META) is None

    def beat(self) -> None:
        """Begin the return if it is due. Call this once a second."""
        if self._bounds.lacks_serial and (self._flow is None or self._flow.done):
            self._flow = Flow(self._node.env, self._run)

    def stop(self) -> None:
        if self._flow is not None:
            self._flow.close()

    def accept_loss(self) -> None:
        """Drop the old rows although no other node may have some of them."""
        self._has_accepted_loss = True

    def _marked_at(self, view: RingView) -> int | None:
        return dict(view.passed or ()).get(self._node.settings.node)

    async def _run(self) -> None:
        node, dropped_for = self._node, None
        while self._bounds.lacks_serial and not node.store.found_corrupt:
            mark = self._marked_at(node.ring.view)
            if mark is None:
                if node.groups.is_in_place() and node.serial_purging.has_caught_up:
                    node.store.put_meta(META, None)
                    self._bounds.lacks_serial = False
                    _log.info("this node has its serial rows again")
            elif mark == dropped_for:
                await self._unmark(mark)
            elif witnesses := await self._witnesses(mark):
                await self._drop(witnesses)
                dropped_for, self._has_accepted_loss = mark, False
                continue
            await pause(node.env, RETRY_MS)

    # ------------------------------------------------------------------ witnesses

    async def _witnesses(self, mark: int) -> list[NodeId]:
        """List the nodes that have all that this one would drop; none if they do not."""
        node, epoch = self._node, self._node.ring.epoch
        replies = {
            peer: reply
            for peer, reply in (await node.lost_ranges.poll(epoch)).items()
            if reply.epoch == epoch == node.ring.epoch
            and peer not in node.ring.token_map.passed
            and not node.membership.is_recovering(peer)
        }
        obstacle = self._obstacle_in(list(replies.values()), mark)
        if obstacle and obstacle != self.obstacle:
            _log.warning("this node keeps its outdated serial rows, since %s", obstacle)
        self.obstacle = obstacle
        return [] if obstacle else list(replies)

    def _obstacle_in(self, replies: list[RangesReply], mark: int) -> str:
        keyspaces = self._node.group_keyspaces
        if not replies:
            return "no undamaged node answers"
        tables = self._serial_tables()
        if tables is None:
            return "it has not yet read its store and the ring's schema"
        if self._has_accepted_loss:
            return ""
        stored = tuple(self._stored_spans(tables))
        restarted = opened_since(mark, (run for each in replies for run in each.restarted))
        if without(stored, restarted) != stored:
            return "the ring has lost all other copies of some of them"
        held = self._held_elsewhere(replies)
        lacking = [*without(stored, opened_since(0, held))]
        for first, last, since in self._owned_ranges():
            lacking += without([(first, last)], opened_since(since, held))
        for number, _ in by_keyspace(lacking):
            if not keyspaces.is_gone(number):
                name = keyspaces.name_of(number) or f"number {number}"
                return f"no live, undamaged node has all its rows of keyspace {name}"
        return ""

    def _held_elsewhere(self, replies: list[RangesReply]) -> list[tuple[int, int, int]]:
        """List the peers' ranges with the stamps of their openings, except where they lag.

        This node may have acknowledged entries between its return and hearing of its mark.
        """
        ends = {it.group.id: it.log.acknowledged for it in self._node.groups.suspended or ()}
        held: list[tuple[int, int, int]] = []
        for reply in replies:
            held += reply.moving
            held += (
                (first, last, since)
                for group, first, last, since in reply.owned
                if reply.ends[group] >= ends.get(group, (0, 0))
            )
        return held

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
        self.obstacle = ""

    async def _remove(self, table: bytes, span: Span) -> None:
        store, env = self._node.store, self._node.env
        while any(store.summary(table).records_between(span[0], span[1] + 1)):
            try:
                store.remove(table, *span)
            except (Overloaded, StorageError) as error:
                self.obstacle = f"its disk refuses to remove them: {error}"
                await pause(env, RETRY_MS)
            await pause(env, 1)

    async def _unmark(self, mark: int) -> None:
        node = self._node

        def make(_: Stamp) -> tuple[str, bytes] | None:
            view = node.ring.view
            if self._marked_at(view) != mark:
                return None
            what = f"node {short(node.settings.node)} has dropped its serial rows"
            return what, encode(view.unpassing(node.settings.node))

        decided: Signal[object] = Signal()
        node.log.propose(EntryKind.RING, make, decided.fire)
        await decided
