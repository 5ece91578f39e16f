"""Deletes the parts of versions that nothing refers to: replaced, deleted or never finished.

::

    the owner's rows           -> versions in use
    lists                      -> mark the other versions; collect those marked an age ago
    lists again, for files     -> less the parts that other versions have
    delete parts, then lists      as of an age ago

A scan can miss a reference that is copied from rows ahead of it to rows behind it. But a new
reference is committed only within a lease after a write to the version's list. So a version is
marked only if that lease had ended before the scan, and any later write voids the mark. The *age*
between mark and deletion is longer than a lease, so a request that has read a reference has the
time to renew it (`anel.doors.kit.parts.lease`).

Most objects' parts are gone before a sweep meets them (`anel.doors.kit.parts.reclaimer`). A sweep
reads all names and lists, so it waits until that is worth it (`anel.doors.kit.parts.pace`).

Files share equal parts. A writer lists each part before it stores it, and always stores it again.
So a part that comes into use meanwhile is either seen by the second pass, or is younger than its
deletion and stays.

Source: CORRECTNESS 29; docs/design/s3.md#garbage-collection and
docs/design/write-and-read.md#clock-steps.
"""

from collections.abc import Awaitable, Callable, Container, Iterator
from dataclasses import dataclass, field
from functools import partial
from hashlib import sha1

from anel.data import mutation, row
from anel.data.mutation import (
    PARTITION_DELETION,
    PREFIX_HEAD_SIZE,
    Deletion,
    prefix_of_key,
    suffix_in,
)
from anel.data.schema.schema import FILES
from anel.doors.kit.parts.pace import pace_of
from anel.doors.kit.parts.store import PartStore
from anel.doors.kit.ring import is_first_alive, spawn
from anel.errors import AnelError
from anel.files.rows import (
    LISTS,
    MARK_NUMBER,
    PART_BYTES,
    PEERS,
    RENEWAL_NUMBER,
    TORRENT_NUMBER,
    Part,
    cells_of,
    list_suffix,
    prefix_of,
    read_list,
    written,
)
from anel.jobs import Job
from anel.limits import (
    FILE_SWEEP_PERIOD_MS,
    FILE_SWEEP_PERIOD_MS_MAX,
    FILE_UNNAMED_MS,
    FILES_SWEPT_PARTS_MAX,
)
from anel.printable import duration_text
from anel.storage.space.waiting import StageName, Waiting
from anel.storage.summary import after

MARK = list_suffix(MARK_NUMBER)
_RENEWAL = list_suffix(RENEWAL_NUMBER)
_PAUSE_FACTOR = 10  # A pause is at least so many times as long as the sweep before it.


@dataclass(slots=True)
class _Unused:
    """What a sweep knows of a version to which it found no reference.

    All times are write timestamps, in microseconds.

    Attributes:
        parts: The keys of the version's parts, by number.
        marked_write: The value of `last_write` when a sweep marked the version as unused, or
            None if it has no mark.
    """

    parts: dict[int, bytes] = field(default_factory=dict)
    last_write: int = 0
    marked_write: int | None = None
    marked_at: int = 0
    is_renewed: bool = False

    def add(self, key: bytes, raw: bytes) -> None:
        if suffix_in(key) == MARK:
            self.marked_write = int.from_bytes(cells_of(raw, 0)[b"unused"], "big")
            self.marked_at = row.stamp_of(raw)
        else:
            self.last_write = max(self.last_write, row.stamp_of(raw))
            self.parts |= _parts_in(key, raw)
            self.is_renewed |= suffix_in(key) == _RENEWAL

    @property
    def numbers(self) -> list[int]:
        """The numbers of its list's rows, once it is marked."""
        return [*self.parts, *[RENEWAL_NUMBER] * self.is_renewed, MARK_NUMBER]


class Sweeper(Job):
    """Sweeps a keyspace's parts when that is due, while this is the live node with the lowest id.

    If that sweep must leave unused versions, two more follow: one marks those whose lease was still
    running, and one deletes them. What is left even then counts towards the next sweep.

    Args:
        in_use: Scans the owner's rows for the versions that they refer to.
        age_ms: How long an unused version is kept; longer than the store's lease.
        is_space_needed: Returns whether even little garbage is worth a sweep.
        is_clock_in_doubt: Returns whether the clock has just stepped forward. No sweep begins then,
            since it would take running leases for ended.
    """

    def __init__(
        self,
        store: PartStore,
        in_use: Callable[[], Awaitable[Container[bytes]]],
        age_ms: int = FILE_UNNAMED_MS,
        *,
        is_space_needed: Callable[[], bool] = bool,
        is_clock_in_doubt: Callable[[], bool] = bool,
    ) -> None:
        self._stage: StageName = "sweep files" if store.keyspace == FILES else "sweep objects"
        super().__init__(self._stage, store.backend)
        self._store = store
        self._in_use = in_use
        self._age_ms = age_ms
        self._is_space_needed = is_space_needed
        self._is_clock_in_doubt = is_clock_in_doubt
        self._pace = pace_of(store)
        self._waits_ms: list[int] = []  # Before each of the planned sweeps.
        self._ended_ms = 0
        self._left_bytes = 0  # What the last sweep left to the planned ones.

    def start(self, pause_ms: int = FILE_SWEEP_PERIOD_MS) -> None:
        self.after(pause_ms, self._on_timer)

    def request_sweep(self) -> None:
        """Start the next sweep now. Leases and ages stay as they are."""
        self._pace.request_sweep()
        if self.is_scheduled:  # Otherwise it is sweeping.
            self.start(0)

    def waiting(self) -> Iterator[Waiting]:
        if size_bytes := self._pace.unswept_bytes + self._left_bytes:
            what = "deleted files" if self._store.keyspace == FILES else "deleted objects"
            yield Waiting(self._stage, size_bytes, what, self._outlook(), is_upper_bound=True)

    def _outlook(self) -> str:
        if self.failures_in_a_row:
            return (
                f"the sweep that frees them has failed, and is tried again: {self.last_error}"
            )
        if not self._waits_ms and (due_ms := self._pace.due_in_ms()) > self._age_ms:
            return (
                "that is too little to start a sweep, and the next regular one is in "
                f"{duration_text(due_ms / 1000)}; `anel reclaim` starts it now"
            )
        waits_ms = self._waits_ms or [0, self._store.lease_ms, self._age_ms]
        passed_ms = abs(self._store.backend.now_ms() - self._ended_ms)
        left_ms = sum(waits_ms) - min(passed_ms, waits_ms[0]) + FILE_SWEEP_PERIOD_MS
        return (
            "they are kept in case a download still reads them, and a sweep frees them in about "
            f"{duration_text(left_ms / 1000)}; `anel reclaim` cannot shorten that"
        )

    def _on_timer(self) -> None:
        backend = self._store.backend
        if self._waits_ms and not is_first_alive(backend):
            self._waits_ms, self._left_bytes, self.failures_in_a_row = [], 0, 0
            self._pace.request_sweep()  # The node that sweeps now takes over.
        if self._pace.claim_sweep(is_space_needed=self._is_space_needed()):
            self._waits_ms = [0, self._store.lease_ms, self._age_ms]
        is_due = self._waits_ms and abs(backend.now_ms() - self._ended_ms) >= self._waits_ms[0]
        if is_due and not self._is_clock_in_doubt():
            spawn(
                self.sweep, partial(self._on_swept, self.begin_run(), self._pace.unswept_bytes)
            )
        else:
            self.start()

    def _on_swept(
        self, end_run: Callable[[], int], noted_bytes: int, left: int | AnelError
    ) -> None:
        backend = self._store.backend
        if isinstance(left, AnelError):
            self.fail(left)
        else:
            self._waits_ms = self._waits_ms[1:] if left else []
            self._ended_ms = backend.now_ms()
            self._pace.unswept_bytes -= noted_bytes  # The sweep has counted them anew.
            self._left_bytes = left * PART_BYTES if self._waits_ms else 0
            if left and not self._waits_ms:  # A long download may have held them.
                self._pace.note_parts(left)
        pause_ms = _PAUSE_FACTOR * end_run() // 1_000_000
        self.start(min(max(pause_ms, FILE_SWEEP_PERIOD_MS), FILE_SWEEP_PERIOD_MS_MAX))

    async def sweep(self) -> int:
        """Run one sweep, in batches of unused versions; return how many of their parts must stay."""
        store = self._store
        if (lists := store.table(LISTS)) is None:
            return 0
        began_ms = store.backend.now_ms()
        in_use = await self._in_use()
        batch: dict[bytes, _Unused] = {}
        count = left = 0
        async for page in store.ring.scan(lists, lists.id, after(lists.id)):
            for key, raw in page.rows:
                version = _version_in(key)
                if version in in_use or not cells_of(raw, 0):
                    continue
                if version not in batch and count >= FILES_SWEPT_PARTS_MAX:
                    left += await self._settle(batch, began_ms)
                    batch, count = {}, 0
                batch.setdefault(version, _Unused()).add(key, raw)
                count += 1
        return left + await self._settle(batch, began_ms)

    async def _settle(self, batch: dict[bytes, _Unused], began_ms: int) -> int:
        """Mark the versions whose lease has ended, and delete those whose mark is old enough.

        Return the number of parts in the versions that stay.
        """
        store, before_ms = self._store, began_ms - self._age_ms
        unmarked, abandoned = [], {}
        for version, each in batch.items():
            if each.marked_write != each.last_write:
                if each.last_write <= (began_ms - store.lease_ms) * 1000:
                    unmarked.append((version, each.last_write))
            elif each.marked_at <= before_ms * 1000:
                abandoned[version] = each
        await store.for_each(unmarked, self._mark)
        unused = {
            key: number for each in abandoned.values() for number, key in each.parts.items()
        }

        def spare(key: bytes, raw: bytes) -> None:
            if _version_in(key) not in abandoned:
                for part in _parts_in(key, raw).values():
                    unused.pop(part, None)

        async def delete_part(key: bytes) -> None:
            if unused[key] == TORRENT_NUMBER:
                await self._delete_swarm(key, before_ms)
            await store.delete_part(key, before_ms * 1000)

        async def delete_list(version: bytes) -> None:
            timestamps = dict.fromkeys(abandoned[version].numbers, before_ms * 1000)
            await store.delete_list(version, timestamps)

        if unused and store.shares_equal_parts:
            await store.scan(LISTS, spare)
        await store.for_each(unused, delete_part)
        await store.for_each(abandoned, delete_list)
        return sum(len(each.parts) or 1 for key, each in batch.items() if key not in abandoned)

    async def _mark(self, unused: tuple[bytes, int]) -> None:
        version, last_write = unused
        row_at = partial(written, {b"unused": last_write.to_bytes(8, "big")})
        await self._store.write(LISTS, version, MARK, row_at)

    async def _delete_swarm(self, torrent: bytes, before_ms: int) -> None:
        """Delete the clients that a torrent had at `before_ms`."""
        try:
            info = await self._store.part(Part(torrent))
        except AnelError:
            return  # An interrupted sweep has already deleted the swarm and the torrent.
        if (peers := self._store.backend.table(FILES, PEERS)) is None:
            return
        now = self._store.backend.now()
        prefix = prefix_of(peers, sha1(info, usedforsecurity=False).digest())
        deletion = mutation.encode_deletion(Deletion(before_ms * 1000, now))
        change = mutation.encode(now, prefix, [(PARTITION_DELETION, deletion)])
        await self._store.ring.write(peers, change, server_stamped=False)


def _version_in(key: bytes) -> bytes:
    return prefix_of_key(key)[PREFIX_HEAD_SIZE:]


def _parts_in(key: bytes, raw: bytes) -> dict[int, bytes]:
    """Return {number: key} of the part in a list's row; empty for a mark or a renewal."""
    listed = read_list(prefix_of_key(key), [(key, raw)], 0)
    return {number: part.digest for number, part in listed.items()}
