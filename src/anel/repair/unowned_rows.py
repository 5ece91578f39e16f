"""Removes the rows of ranges that this node no longer owns, after a final handover.

Before a change ends, enough of the new replicas have merged what the old ones held. But not all
of them have, and a write at ONE may exist only here, where it is no longer read. So::

    the ring is stable, and a leaf has rows here that now belong to other nodes
        each current replica is compared, and sent what it lacks, until all have it on disk
        where the range has lost copies, one of them reads its part files, and is sent the bad ones
        the rows and the states of conditional writes are removed here

The removal waits for replicas that are down, except that a passed node neither gets nor gives rows
of serial tables. A node that is short of space waits only for the live ones, if they are a majority:
it may hold what a change brought it before that was rolled back. Nor does it wait for any reading.

Equal stubs do not show that a replica's files are sound. Where the number of copies stays, a new
replica has just received them.

Source: CORRECTNESS 21, 31 and 33; Cassandra's `nodetool cleanup`, which needs an operator and hands
nothing over.
"""

import logging
from collections.abc import Callable, Sequence
from functools import partial
from typing import Protocol

from anel.env import NodeId, short
from anel.flow import gather, pause
from anel.jobs import Job
from anel.limits import SLICE_NS_MAX
from anel.repair.exchange import Exchange, Totals, Way
from anel.repair.leaves import Comparison, ComparisonStatus, Span, compare_with, runs_of
from anel.repair.range_transfer import RANGES_AT_ONCE
from anel.repair.services import RepairServices, RepairTable
from anel.ring.sources import majority
from anel.ring.token_range import TokenRange
from anel.storage.summary import leaf_bounds

LOOK_MS = 1_000
TRIES = 10  # Attempts while an owner replies BUSY.

_log = logging.getLogger("anel.repair")


class StatesRemover(Protocol):
    """Deletes this node's Paxos acceptor states (`anel.paxos.acceptor_move`)."""

    def remove(self, start: bytes, end: bytes) -> bool:
        """Remove some states between two store keys; return whether more remain."""


class UnownedRows(Job):
    """Hands over and removes the rows that this node no longer owns.

    Args:
        is_claimed: Returns whether a Raft group still needs a table's leaves from first to
            last.
        is_short: Returns whether this node is short of disk space.

    Attributes:
        removed: The number of rows removed since the process started.
    """

    def __init__(
        self,
        services: RepairServices,
        states: StatesRemover,
        is_claimed: Callable[[bytes, int, int], bool] = lambda *_: False,
        is_short: Callable[[], bool] = lambda: False,
    ) -> None:
        super().__init__("hand over rows", services.env)
        self._services = services
        self._env = services.env
        self._states = states
        self._is_claimed = is_claimed
        self._is_short = is_short
        self._totals = Totals()
        self.clean_epoch = self._serial_clean_epoch = 0
        self._has_news = False
        self._copies: dict[bytes, int] = {}  # By table; see `_note_copies`.
        self._copies_basis: object = None
        self.removed = 0

    def start(self) -> None:
        """Start checking periodically for unowned rows."""
        self.every(LOOK_MS, self._run, when=self._is_due)

    def rows_came(self) -> None:
        """Look for unowned rows again, because rows have arrived from a node whose view may be old."""
        self._has_news = True
        self.clean_epoch = self._serial_clean_epoch = 0

    @property
    def is_clean(self) -> bool:
        """Whether this node holds no unowned rows at the current epoch."""
        return self.clean_epoch == self._services.ring.epoch

    @property
    def is_serial_clean(self) -> bool:
        """Whether it holds none of serial tables; those of others may wait for a passed node."""
        return self.is_clean or self._serial_clean_epoch == self._services.ring.epoch

    def unconfirmed_parts(self) -> int:
        """Count the rows of parts and their lists that stay until a replica has read its own."""
        services = self._services
        if not services.ring.is_formed or services.ring.token_map.is_moving or self.is_clean:
            return 0
        return sum(
            sum(summary.records_between(part.leaves.start, part.leaves.stop))
            for table in self._tables_of_parts()
            for summary in [services.store.summary(table.id)]
            for part in self._given_up(table)
            if self._needs_reading(table, part)
        )

    def _tables_of_parts(self) -> list[RepairTable]:
        """List the tables of which a replica may have files, even if this node has none."""
        takes_table = self._services.store.parts.takes_table
        return [table for table in self._services.tables.all() if takes_table(table.id)]

    def _given_up(self, table: RepairTable) -> list[TokenRange]:
        ranges = self._services.ring.token_map.ranges(table.replication)
        return [part for part in ranges if self._services.node not in part.replicas]

    def _needs_reading(self, table: RepairTable, part: TokenRange) -> bool:
        """Return whether a range of parts may have lost copies. After a restart that is unknown."""
        if not self._services.store.parts.takes_table(table.id) or self._is_short():
            return False
        return table.id not in self._copies or len(part.replicas) < self._copies[table.id]

    def _note_copies(self) -> None:
        """Note the most copies that each table of parts has had since this node was clean."""
        services = self._services
        basis = services.ring.epoch, services.tables.digest(), self.is_clean
        if basis == self._copies_basis:
            return
        self._copies_basis, before, self._copies = basis, self._copies, {}
        for table in self._tables_of_parts():
            count = len(services.ring.token_map.replicas(0, table.replication))
            if self.is_clean:
                self._copies[table.id] = count
            elif table.id in before:
                self._copies[table.id] = max(count, before[table.id])

    def _is_due(self) -> bool:
        services = self._services
        if services.ring.token_map.is_moving or services.store.recovering:
            return False
        self._note_copies()
        return not self.is_clean

    async def _run(self) -> None:
        services = self._services
        epoch, tables = services.ring.epoch, services.tables.all()
        if services.bounds.is_passed:
            await self._cleans([table for table in tables if not table.is_serial])
        elif services.ring.token_map.passed and not self.is_serial_clean:
            if await self._cleans([table for table in tables if table.is_serial]):
                self._serial_clean_epoch = epoch
            elif self._is_short():
                await self._cleans([table for table in tables if not table.is_serial])
        elif await self._cleans(tables):
            self.clean_epoch = epoch

    async def _cleans(self, tables: list[RepairTable]) -> bool:
        """Clear some tables; return whether they have no unowned rows at the present epoch."""
        epoch = self._services.ring.epoch
        self._has_news = False
        self.waiting_for = await self._look(tables)
        return not (self.waiting_for or self._has_news) and self._services.ring.epoch == epoch

    async def _look(self, tables: list[RepairTable]) -> str:
        services = self._services
        epoch, missing = services.ring.epoch, ""
        for table in tables:
            if not services.store.summary(table.id).is_complete:
                return "this node's store to be read to its end"
            clearings = [partial(self._clear, table, it, epoch) for it in self._given_up(table)]
            obstacles = await gather(self._env, clearings, at_most=RANGES_AT_ONCE)
            missing = missing or next(filter(None, obstacles), "")
            # One table may be waiting for the very space that a later one would free.
            if missing and not self._is_short():
                break
        return missing

    async def _clear(self, table: RepairTable, part: TokenRange, epoch: int) -> str:
        """Hand over and remove one range of a table; return what blocks that, or "".

        This stops if the epoch changes, since the range may be returning to this node.
        """
        summary = self._services.store.summary(table.id)
        leaves = part.leaves
        if summary.span(leaves.start, leaves.stop - 1):
            spans = [span for span in runs_of(list(leaves)) if summary.span(*span)]
            owners = self._owners(table, part)
            gifts = [partial(self._give, table, owner, spans) for owner in owners]
            if missing := next(filter(None, await gather(self._env, gifts)), ""):
                return missing
            until_ns = self._env.now_ns() + SLICE_NS_MAX
            for span in spans:
                if self._needs_reading(table, part) and (
                    missing := await self._have_read(table, owners[0], span)
                ):
                    return missing
                has_more = True
                while has_more:
                    if self._services.ring.epoch != epoch:
                        return "the ring to be stable"
                    if self._is_claimed(table.id, *span):
                        return "Raft groups to hand over ranges"
                    has_more = self._remove(table, span)
                    if has_more or self._env.now_ns() >= until_ns:
                        await pause(self._env, 1)
                        until_ns = self._env.now_ns() + SLICE_NS_MAX
        start = leaf_bounds(table.id, leaves.start)[0]
        end = leaf_bounds(table.id, leaves.stop - 1)[1]
        while self._services.ring.epoch == epoch:
            if not self._states.remove(start, end):
                return ""
            await pause(self._env, 1)
        return "the ring to be stable"

    def _owners(self, table: RepairTable, part: TokenRange) -> Sequence[NodeId]:
        """List the replicas that must have a range's rows before they are removed here."""
        services = self._services
        passed = services.ring.token_map.passed if table.is_serial else ()
        owners = [owner for owner in part.replicas if owner not in passed] or part.replicas
        living = [*filter(services.membership.is_alive, owners)]
        return living if self._is_short() and len(living) >= majority(part.replicas) else owners

    async def _give(self, table: RepairTable, owner: NodeId, spans: list[Span]) -> str:
        services = self._services
        found = await self._compare(table, owner, spans)
        if found.verdict is not ComparisonStatus.COMPARED:
            said = "no answer" if found.verdict is None else found.verdict.name
            return f"node {short(owner)} to take over rows ({said})"
        exchange = Exchange(services, self._totals, peer=owner, table=table, way=Way.THERE)
        summary = services.store.summary(table.id)
        runs = runs_of([leaf for leaf in found.differing if summary.leaf(leaf)])
        if not await exchange.reconcile(*runs):
            return f"node {short(owner)} to take over rows ({exchange.failure})"
        return ""

    async def _have_read(self, table: RepairTable, owner: NodeId, span: Span) -> str:
        """Have a replica read its files, and replace the bad ones; return what blocks that."""
        exchange = Exchange(
            self._services,
            self._totals,
            peer=owner,
            table=table,
            way=Way.THERE,
            reads_files=True,
        )
        if not await exchange.reconcile(span):
            return f"node {short(owner)} to read its part files ({exchange.failure})"
        return ""

    async def _compare(
        self, table: RepairTable, owner: NodeId, spans: list[Span]
    ) -> Comparison:
        tries = 1
        while True:
            found = await compare_with(
                self._services,
                owner,
                table=table.id,
                truncated_at=table.truncated_at,
                spans=spans,
            )
            if found.verdict is not ComparisonStatus.BUSY or tries == TRIES:
                return found
            tries += 1
            # With jitter, or two nodes in lockstep would collide forever.
            await pause(self._env, 1 + self._env.random.randrange(LOOK_MS))

    def _remove(self, table: RepairTable, span: Span) -> bool:
        """Remove some of a span's rows from the store; return whether any are left."""
        store = self._services.store
        before = store.summary(table.id).rows
        has_more = store.remove(table.id, *span)
        self.removed += before - store.summary(table.id).rows
        return has_more
