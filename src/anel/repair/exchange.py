"""Makes one run of leaves equal on two replicas, whatever either of them lacks.

    page by page:  which records differ               (anel.repair.difference)
                   lacking or older here: merged into the store
                   lacking or older there: pushed as MOVE

Rows move as they are stored, and with them the tombstones that cover them. Each mutation's issue
time is just after the last truncation that was known when its rows were read, so a replica that has
truncated the table since then drops it (CORRECTNESS 12). No mutation is written once a purge has
passed the time at which its rows were read (CORRECTNESS 8).

Source: CORRECTNESS 1 (merging is a set union, so repeats and races are harmless), 12 and 23.
"""

from collections.abc import Iterator, Sequence
from enum import Enum

from anel.data.covers import newest_over
from anel.data.growth import taking_no_room
from anel.data.mutation import (
    FIRST_ROW_KIND,
    STATIC,
    encode,
    merge_record,
    prefix_of_key,
    token_of_key,
)
from anel.env import NodeId
from anel.errors import InvalidRequest, Overloaded, StorageError
from anel.flow import Signal
from anel.internode.messages import Status, pack_move
from anel.limits import (
    KIB,
    PURGE_TOMBSTONES_MAX,
    RANGE_BYTES_MAX,
    ROW_BYTES_MAX,
    WRITE_TIMEOUT_MS,
)
from anel.repair.difference import Finder
from anel.repair.leaves import Span
from anel.repair.services import RepairServices, RepairTable, Slices, mutate_status
from anel.storage.store import Record
from anel.storage.summary import leaf_bounds

_GROUP_BYTES_TARGET = 64 * KIB  # Per mutation, which then takes about 0.2 ms to merge.
_GROUP_RECORDS_MAX = 64
_PUSHES_IN_FLIGHT = 16


class Way(Enum):
    """The direction in which rows are copied between this node and its peer."""

    BOTH = "both"
    HERE = "here"
    THERE = "there"


class Totals:
    """Counts what repair has moved since the process started.

    Attributes:
        pulled: Records that were missing or older here.
        pushed: Records that were missing or older on a peer.
        moved_bytes: The bytes of requests, of records received and of mutations pushed.
        refused: Records that a merge would have made too large.
    """

    __slots__ = ("moved_bytes", "pulled", "pushed", "refused")

    def __init__(self) -> None:
        self.pulled = 0
        self.pushed = 0
        self.moved_bytes = 0
        self.refused = 0


class Exchange:
    """Exchanges the differing rows of one table between this node and one peer.

    Args:
        table: The table as it was when its leaves were compared.
        way: The direction in which rows are copied.
    """

    def __init__(
        self,
        services: RepairServices,
        totals: Totals,
        *,
        peer: NodeId,
        table: RepairTable,
        way: Way = Way.BOTH,
    ) -> None:
        self._services = services
        self._totals = totals
        self._peer = peer
        self._table = table
        self._pushes = way is not Way.HERE
        self._pulls = way is not Way.THERE
        self._slices = Slices(services.env, services.pace)
        self._finder = Finder(services, peer, table)
        self._read_at = 0
        self._has_left_out = self._is_peer_full = False
        self._obstacle = ""

    @property
    def failure(self) -> str:
        """Why `reconcile` failed, or "" if it has not."""
        return self._obstacle or ("a disk is full" if self._has_left_out else "")

    @property
    def lacks_room(self) -> bool:
        """Whether it has only left out rows, so that it can still exchange later deletions."""
        return self._has_left_out and not self._obstacle

    @property
    def read_bytes(self) -> int:
        """The bytes read from the local store."""
        return self._finder.read_bytes

    async def reconcile(self, span: Span) -> bool:
        """Make the leaves of a span equal. Return False if there is a `failure`."""
        start = leaf_bounds(self._table.id, span[0])[0]
        end = leaf_bounds(self._table.id, span[1])[1]
        try:
            while start < end and not self._obstacle:
                start = await self._reconcile_page(start, end)
        except (StorageError, Overloaded) as error:
            self._fail(str(error))
        return not self.failure

    async def _reconcile_page(self, start: bytes, end: bytes) -> bytes:
        asked = self._finder.asked_bytes
        self._read_at = self._services.bounds.clock.last_us
        found = await self._finder.look(start, end)
        await self._account(self._finder.asked_bytes - asked)
        if isinstance(found, str):
            return self._fail(found)
        lacking_here = found.lacking_here
        lacking_there: list[Record] = []
        for key, ours in found.lacking_there:
            value = lacking_here.get(key, b"")
            merged = merge_record(key[len(prefix_of_key(key)) :], ours, value)
            if merged == ours:
                lacking_here.pop(key, None)
            if merged != value and self._fits(merged):
                lacking_there.append((key, merged))
        await self._slices.breathe()
        if self._pushes:
            await self._push(lacking_there)
        if self._pulls:
            await self._pull(sorted(lacking_here.items()))
        return found.resume

    def _fits(self, merged: bytes) -> bool:
        if len(merged) <= ROW_BYTES_MAX:
            return True
        self._totals.refused += 1
        return False

    async def _pull(self, records: list[Record]) -> None:
        taken = self._services.admitted(records)
        self._has_left_out |= len(taken) < len(records)
        for group in _groups(taken):
            await self._slices.breathe()
            if not (self._is_current() and self._is_held(self._services.node, group)):
                return
            try:
                self._services.store.apply(
                    _mutation(self._table.truncated_at + 1, group), False
                )
            except InvalidRequest:
                self._totals.refused += len(group)
            else:
                self._totals.pulled += len(group)

    async def _push(self, records: Sequence[Record]) -> None:
        groups = list(_groups(records))
        for first in range(0, len(groups), _PUSHES_IN_FLIGHT):
            window = groups[first : first + _PUSHES_IN_FLIGHT]
            if not self._is_peer_full:
                await self._push_window(window)
            if self._is_peer_full and not self._obstacle:
                await self._push_window([*filter(None, map(self._deletions_in, window))])
            if self._obstacle:
                return

    async def _push_window(self, window: list[list[Record]]) -> None:
        mutations = [
            _mutation(self._table.truncated_at + 1, self._with_covers(group))
            for group in window
        ]
        await self._account(sum(len(mutation) for mutation in mutations))
        if self._is_current() and all(self._is_held(self._peer, group) for group in window):
            answers = [self._send(mutation) for mutation in mutations]
            for group, answer in zip(window, answers, strict=True):
                self._pushed(group, await answer)

    def _deletions_in(self, group: list[Record]) -> list[Record]:
        """Return those records of one partition that even an exhausted replica takes."""
        prefix = prefix_of_key(group[0][0])
        taken = dict(taking_no_room(prefix, self._with_covers(group), lambda _: None))
        return [record for record in group if record[0] in taken]

    def _with_covers(self, group: list[Record]) -> list[Record]:
        """Add the tombstones that cover these rows of one partition."""
        store = self._services.store
        if not store.has_tombstones(self._table.id):
            return group
        prefix = prefix_of_key(group[0][0])
        size = len(prefix)
        tombstones = store.page(prefix, prefix + STATIC, PURGE_TOMBSTONES_MAX, RANGE_BYTES_MAX)
        rows = [key[size:] for key, _ in group if key[size] >= FIRST_ROW_KIND]
        found = newest_over([(key[size:], value) for key, value in tombstones.records], rows)
        covers = {prefix + suffix: value for suffix, value in found}
        return [*covers.items(), *(record for record in group if record[0] not in covers)]

    def _send(self, mutation: bytes) -> Signal[Status | None]:
        epoch, read_at = self._services.ring.epoch, self._read_at
        return self._services.ask(
            self._peer,
            lambda request: pack_move(request, epoch, read_at, mutation),
            mutate_status,
            WRITE_TIMEOUT_MS,
        )

    def _pushed(self, group: Sequence[Record], status: Status | None) -> None:
        if status is Status.OK:
            self._totals.pushed += len(group)
        elif status is Status.TOO_LARGE:
            self._totals.refused += len(group)
        elif status is Status.DISK_FAILED:
            self._has_left_out = self._is_peer_full = True
        else:
            answer = "nothing" if status is None else status.name
            self._fail(f"the peer answered {answer} to a repair")

    async def _account(self, size_bytes: int) -> None:
        self._totals.moved_bytes += size_bytes
        await self._services.pace.take(size_bytes)

    def _is_current(self) -> bool:
        """Return whether no truncation, drop or purge has invalidated the rows read."""
        known = self._services.tables.get(self._table.id)
        if known is None or known.truncated_at != self._table.truncated_at:
            self._fail("the table was truncated or dropped meanwhile")
            return False
        bounds = self._services.bounds
        if bounds.is_dropping or not bounds.lets_pass(self._read_at):
            self._fail("deleted rows are being purged")
            return False
        if self._services.is_fenced(self._table.id):
            # Our own truncation would remove the rows that the peer received after its
            # truncation.
            self._fail("the table is being truncated")
            return False
        return True

    def _is_held(self, node: NodeId, group: Sequence[Record]) -> bool:
        """Return whether a node is still a replica of the rows that would be written to it.

        A node that has handed over a range has removed its rows. A row that arrived later would
        stay there unnoticed, miss its deletion and the purge, and reappear if the range
        returned.
        """
        if not self._services.is_replica(node, self._table.id, token_of_key(group[0][0])):
            self._fail("the ring has changed meanwhile")
            return False
        return True

    def _fail(self, reason: str) -> bytes:
        self._obstacle = reason
        return b"\xff"  # Sorts after all keys, which ends the caller's loop.


def _mutation(issued: int, group: Sequence[Record]) -> bytes:
    prefix = prefix_of_key(group[0][0])
    size = len(prefix)
    return encode(issued, prefix, [(key[size:], value) for key, value in group])


def _groups(records: Sequence[Record]) -> Iterator[list[Record]]:
    """Split sorted records into groups that each fit one mutation of one partition."""
    group: list[Record] = []
    prefix = b""
    size = 0
    for key, value in records:
        is_full = size >= _GROUP_BYTES_TARGET or len(group) >= _GROUP_RECORDS_MAX
        if group and (is_full or prefix_of_key(key) != prefix):
            yield group
            group = []
            size = 0
        prefix = prefix_of_key(key)
        group.append((key, value))
        size += len(key) + len(value)
    if group:
        yield group
