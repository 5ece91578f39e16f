"""Measures the deleted data that waits for a purge, and erases its values when space is short.

Without the erasure, one absent node would hold up the purge and keep all the others full. The keys
and the tombstones wait for the purge.

Source: CORRECTNESS 1, 4 and 31; decision 0095.
"""

from collections.abc import Iterable, Iterator
from itertools import islice
from operator import add
from typing import NamedTuple

from anel.data.element_lives import ElementLives
from anel.data.erasing import erased
from anel.data.mutation import FIRST_ROW_KIND, covered_to, prefix_of_key
from anel.data.purging import purged
from anel.data.row_expiry import RowExpiry
from anel.flow import pause
from anel.limits import KIB, SLICE_NS_MAX
from anel.repair.purging import PAUSE_MS
from anel.repair.services import RepairServices, RepairTable
from anel.storage.store import Record, Tombstones
from anel.storage.summary import leaf_bounds

_SAMPLED_LEAVES = 64  # Of each table.
_PAGES_MAX = 100  # Of one leaf.
_PAGE = 100, 256 * KIB  # In records and bytes: about a millisecond.


class Garbage(NamedTuple):
    """An estimate of what a purge would remove from one store."""

    rows: int = 0
    size_bytes: int = 0


class Estimate(NamedTuple):
    """A store's garbage by kind of table, since a dead node may hold up only that of plain ones."""

    serial: Garbage = Garbage()
    plain: Garbage = Garbage()

    @property
    def total(self) -> Garbage:
        return Garbage(*map(add, self.serial, self.plain))


class _Partitions:
    """Follows the records of a leaf in key order, and tells what covers each row."""

    def __init__(self, tombstones: Tombstones) -> None:
        self._tombstones = tombstones
        self._prefix = b""  # Of the last partition that began with a tombstone.

    def rows(self, records: Iterable[Record]) -> Iterator[tuple[bytes, bytes, int | None]]:
        """Yield each row's key and value, and the greatest tombstone's timestamp over it."""
        for key, value in records:
            prefix = prefix_of_key(key)
            suffix = key[len(prefix) :]
            if suffix[0] < FIRST_ROW_KIND:
                self._prefix = prefix
            elif prefix == self._prefix:
                yield key, value, covered_to(suffix, self._tombstones.over(prefix, (suffix,)))
            else:
                yield key, value, None


class _Tally:
    """Adds up what a purge up to an instant would remove from the pages of one leaf.

    Attributes:
        read: How many records it has seen.
    """

    def __init__(self, instant: int, expiry: RowExpiry | None, tombstones: Tombstones) -> None:
        self._instant, self._expiry = instant, expiry
        life_of = expiry and expiry.life_of
        self._lives = ElementLives(instant, life_of) if life_of else None
        self._partitions = _Partitions(tombstones)
        self.read = self.rows = self.size_bytes = 0

    def add(self, records: list[Record]) -> None:
        self.read += len(records)
        for key, value, covered in self._partitions.rows(records):
            left = purged(value, self._instant, covered)
            if (
                left
                and self._expiry is not None
                and self._expiry.has_ended(left, self._instant)
            ):
                left = b""
            suffix = key[len(prefix_of_key(key)) :]
            if self._lives is not None and self._lives.is_left_over(suffix, value, left):
                left = b""
            self.rows += not left
            self.size_bytes += len(value) - len(left) + (0 if left else len(key))


class GarbageScan:
    """Reads the leaves of a node's store that may hold garbage, in time slices.

    Its methods raise the errors of the store.

    Attributes:
        busy_ns: The time that it has spent working.
    """

    def __init__(self, services: RepairServices) -> None:
        self._services = services
        self._env = services.env
        self._store = services.store
        self._slice_ns = self._env.now_ns()
        self.busy_ns = 0

    async def estimate(self, instant: int, *, is_thorough: bool) -> Estimate:
        """Estimate from a sample of leaves what a purge up to `instant` would remove.

        Args:
            is_thorough: Read many pages of each leaf. The first says little about a large partition.
        """
        tables = list(self._services.tables.all())
        serial = [table for table in tables if table.is_serial]
        plain = [table for table in tables if not table.is_serial]
        return Estimate(
            await self._sample(serial, instant, is_thorough=is_thorough),
            await self._sample(plain, instant, is_thorough=is_thorough),
        )

    async def _sample(
        self, tables: Iterable[RepairTable], instant: int, *, is_thorough: bool
    ) -> Garbage:
        rows = size_bytes = 0.0
        for table in tables:
            summary = self._store.summary(table.id)
            leaves = summary.purgeable_leaves()
            sample = leaves[:: len(leaves) // _SAMPLED_LEAVES + 1]
            for leaf in sample:
                found = _Tally(instant, table.row_expiry, self._store.tombstones)
                await self._breathe()
                for records in islice(
                    self._pages(table, leaf), _PAGES_MAX if is_thorough else 1
                ):
                    found.add(records)
                    await self._breathe()
                [in_leaf] = summary.records_between(leaf, leaf + 1)
                weight = len(leaves) / len(sample) * in_leaf / max(1, found.read)
                rows += weight * found.rows
                size_bytes += weight * found.size_bytes
            await self._breathe()
        return Garbage(round(rows), round(size_bytes))

    async def erase(self) -> int:
        """Replace the values that deletions cover with tombstones; return the bytes saved."""
        saved = 0
        for table in self._services.tables.all():
            for leaf in self._store.summary(table.id).purgeable_leaves():
                await self._breathe()
                saved += await self._erase_leaf(table, leaf)
        return saved

    async def _erase_leaf(self, table: RepairTable, leaf: int) -> int:
        store, bounds = self._store, self._services.bounds
        summary, fences = store.summary(table.id), (bounds.fence, bounds.serial.fence)
        partitions, saved = _Partitions(store.tombstones), 0
        for records in self._pages(table, leaf):
            # A purge or a truncation may have removed the tombstones of earlier pages.
            is_purged = bounds.is_dropping or fences != (bounds.fence, bounds.serial.fence)
            if is_purged or store.summary(table.id) is not summary:
                break
            changes = {
                key: (value, left)
                for key, value, covered in partitions.rows(records)
                if (left := erased(value, covered)) != value
            }
            if changes:
                store.write_rows(changes, ())
                saved += sum(len(old) - len(new) for old, new in changes.values())
            await self._breathe()
        return saved

    def _pages(self, table: RepairTable, leaf: int) -> Iterator[list[Record]]:
        """Yield a leaf's records. Each page is read when it is asked for."""
        start, end = leaf_bounds(table.id, leaf)
        while True:
            page = self._store.page(start, end, *_PAGE)
            yield page.records
            if not page.more:
                return
            start = page.records[-1][0] + b"\0"

    async def _breathe(self) -> None:
        if (spent_ns := self._env.now_ns() - self._slice_ns) >= SLICE_NS_MAX:
            self.busy_ns += spent_ns
            await pause(self._env, PAUSE_MS)
            self._slice_ns = self._env.now_ns()
