"""Rewrites a store's files without the data that was removed from them.

RocksDB compacts by itself only where later writes push it to. The compactor asks for the rest,
one short key range at a time, in a thread of its own.

Source: docs/design/space.md#full-disks and docs/design/storage.md#blob-files.
"""

from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import groupby, pairwise
from pathlib import Path
from typing import Protocol

from anel.data.mutation import TABLE_SIZE
from anel.errors import DiskFailed
from anel.jobs import JobRecord
from anel.limits import LEAVES, MIB
from anel.storage.binding.classes import BottommostLevelCompaction, CompactOptions, Rdict
from anel.storage.key_spaces import ENTRY_STATE, META
from anel.storage.rocks_options import FAMILIES, Compactions, compaction_options
from anel.storage.space.blob_collector import BlobCollector
from anel.storage.space.compaction_cost import is_worth_compacting
from anel.storage.space.freed_ranges import FreedRanges, PurgedRanges
from anel.storage.space.guard import SpaceGuard
from anel.storage.space.option_changes import OptionChanges
from anel.storage.space.waiting import Waiting
from anel.storage.summary import TableSummary, after, leaf_bounds
from anel.storage.syncer import Syncer

_ADAPT_PERIOD_NS = 2_000_000_000
_COMPACTED_BYTES = 32 * MIB  # Per compaction: half a second, for which `close` waits.

_PAST_TABLES = b"\xff" * 32
_ALL_STATES = b"", b"\xff"
# Log entries and pending changes, which keep rows' values for a while.
_VALUE_STATES = b"", after(META)

type _Ranges = Sequence[tuple[bytes, bytes]]


class _Store(Protocol):
    found_corrupt: bool

    def now_ns(self) -> int: ...
    def read_from(self, family: Rdict, key: bytes) -> bytes | None: ...
    def families(self) -> tuple[Rdict, Rdict]: ...
    def tables(self) -> Sequence[bytes]: ...
    def summary(self, table: bytes) -> TableSummary: ...
    def has_indexes(self, table: bytes) -> bool: ...
    def database_bytes(self) -> int: ...
    def disk_bytes(self) -> int: ...
    def free_bytes(self) -> int: ...
    def fault(self, error: BaseException) -> Exception: ...


class Compactor(JobRecord):
    """The queue of a store's own compactions, and the trackers that fill it.

    Args:
        thread: Runs the queue. If None, only RocksDB's automatic compactions run.
        folder: The database's folder.
        write_fault: Translates RocksDB's error of a write.

    Attributes:
        freed, purged: The store notes there what its writes and purges have removed.
    """

    def __init__(
        self,
        store: _Store,
        guard: SpaceGuard,
        thread: Syncer | None,
        folder: Path,
        write_fault: Callable[[Exception], Exception],
    ) -> None:
        super().__init__("compact the store", store.now_ns)
        self.thread = thread
        self.freed = FreedRanges(_COMPACTED_BYTES)
        self.purged = PurgedRanges()
        self.blobs = BlobCollector(store, guard, folder, self._queue, self._compact_keys)
        self._store, self._guard, self._folder = store, guard, folder
        self._write_fault = write_fault
        self._options = OptionChanges(store.families)
        self._steps: deque[Callable[[], None]] = deque()
        self._adapt_due_ns = 0
        self._must_compact = self._is_closed = False

    def request_all(self) -> None:
        """Compact the whole store, one part after the other; a second call only waits its turn."""
        self._must_compact = True
        self.blobs.request(is_thorough=True)

    def request_table(self, table: bytes) -> None:
        """Compact a table's key range, one part after the other.

        That removes the blob files without a live value; `BlobCollector` handles the others.
        """
        self.blobs.request()
        runs = _runs_of(table, self._store.database_bytes())
        # In a small store, a file of deletion markers may overlap nothing, and only move down.
        self.request(runs, [_VALUE_STATES, _entries_of(table)], is_forced=len(runs) == 1)

    def request(self, records: _Ranges, states: _Ranges, *, is_forced: bool = False) -> None:
        """Compact some ranges of records, and then some of states."""
        if self.thread is not None:
            compact = partial(self._compact, self._store.families()[0], is_forced=is_forced)
            self._queue(
                *(partial(compact, *each) for each in records),
                partial(self._compact_states, states),
            )

    def queue_due(self) -> None:
        """Queue the compactions that have become worthwhile."""
        now_ns, guard = self._store.now_ns(), self._guard
        if now_ns >= self._adapt_due_ns:
            self._adapt_due_ns = now_ns + _ADAPT_PERIOD_NS
            self._adapt_to_disk()
        if not self._store.found_corrupt:
            if freed := self.freed.take(now_ns):
                self.request(freed, [_VALUE_STATES])
            if (self._must_compact or guard.wants_compaction) and not self._steps:
                self._compact_all()

    def collect_blobs(self, until_ns: int) -> bool:
        """Move large values until this time; return whether more are waiting."""
        if self.thread is None or self._store.found_corrupt:
            return False
        try:
            return self.blobs.work(until_ns)
        except Exception as error:  # noqa: BLE001 - rocksdict has no exception classes.
            self.fail(self._write_fault(error))
            return False

    def waiting(self) -> Iterator[Waiting]:
        size_bytes = max(self.blobs.garbage_bytes, self.freed.erased_bytes)
        what = "deleted or overwritten values"
        yield Waiting("compaction", size_bytes, what, self._outlook(), is_upper_bound=True)

    def _outlook(self) -> str:
        if self._guard.compactions is Compactions.PAUSED:
            return (
                "their files must be rewritten, and the disk has no room for that: free 64 MiB"
            )
        if self._steps or self._must_compact or self.blobs.is_moving:
            return "their files are being rewritten without them"
        if self.failures_in_a_row:
            return f"rewriting their files has failed; `anel reclaim` tries again: {self.last_error}"
        if self.blobs.has_left_files:
            return "their files lack the room to be rewritten, or local backups or twins share them"
        return (
            "they share files with live data, which are rewritten after further deletions; "
            "`anel reclaim` does that now"
        )

    def close(self) -> None:
        """Drop the queue, whose steps hold the column families open."""
        self._is_closed = True
        self._steps.clear()
        self.blobs.close()

    def _compact_all(self) -> None:
        """Compact every table. Small ones that follow each other are compacted together."""
        store = self._store
        self._must_compact = False
        self.freed.erased_bytes = 0
        self._guard.written_bytes, self._guard.wants_compaction = 0, False
        self.blobs.request()
        rows = {table: store.summary(table).rows for table in store.tables()}
        row_bytes = store.database_bytes() / max(1, sum(rows.values()))
        bounds, size_bytes = [b""], 0.0
        for table, count in rows.items():
            size_bytes += count * row_bytes
            if size_bytes >= _COMPACTED_BYTES:
                bounds += [end for _, end in _runs_of(table, int(count * row_bytes))]
                size_bytes = 0
        self.request(list(pairwise([*bounds, _PAST_TABLES])), [_ALL_STATES])

    def _compact_keys(self, family: Rdict, keys: list[bytes]) -> None:
        """Compact the ranges that hold some keys, which drops their earlier values."""
        if family is self._store.families()[1]:
            self._queue(partial(self._compact, family, min(keys), max(keys)))
            return
        size_bytes = family.property_int_value("rocksdb.live-sst-files-size") or 0
        keys, ranges = sorted(keys), []
        for table, _ in groupby(key[:TABLE_SIZE] for key in keys):
            for start, end in _runs_of(table, size_bytes):
                if inside := keys[bisect_left(keys, start) : bisect_left(keys, end)]:
                    ranges.append((inside[0], inside[-1]))
        self._queue(*(partial(self._compact, family, *each) for each in ranges))

    def _adapt_to_disk(self) -> None:
        """Change RocksDB's options to suit the free space, and compact after a purge."""
        if self.thread is None or self._steps or self._store.found_corrupt:
            return
        steps: list[Callable[[], None]] = []
        if (affordable := self._guard.affordable_compactions()) is not self._guard.compactions:
            steps.append(partial(self._set_compactions, affordable))
            # Tables from before may each overlap too much for a small compaction.
            self._must_compact |= affordable is Compactions.SMALL
        if self._options.should_repeat():
            steps.append(self._options.repeat)
        if self._guard.compactions is not Compactions.PAUSED and (
            purged := self.purged.take(self._store.now_ns())
        ):
            steps.append(partial(self._compact_purged, *purged))
        self._queue(*steps)

    def _queue(self, *steps: Callable[[], None]) -> None:
        """Queue steps for the thread. If one fails, the whole queue is given up."""
        is_busy = bool(self._steps)
        self._steps += steps
        if steps and not is_busy:
            self._run_next()

    def _run_next(self) -> None:
        assert self.thread is not None
        self._guard.is_compacting = True
        self.thread.run(self._steps[0], partial(self._on_step_done, self.begin_run()))

    def _on_step_done(self, end_run: Callable[[], int], error: BaseException | None) -> None:
        if self._is_closed:
            return
        self._steps.popleft()
        self._guard.is_compacting = False
        if error is not None:
            self._steps.clear()  # Harmless: RocksDB compacts eventually.
            self.fail(self._store.fault(error))
        end_run()
        if self._steps:
            self._run_next()
        elif error is None:
            self._adapt_due_ns = 0

    # The steps, which run in the thread.

    def _set_compactions(self, compactions: Compactions) -> None:
        for name in FAMILIES:
            self._options.set(name, compaction_options(name, compactions))
        self._guard.compactions = compactions

    def _compact_states(self, ranges: _Ranges) -> None:
        """Compact some states, unless that would mostly rewrite indexes."""
        states = self._store.families()[1]
        if is_worth_compacting(states, ranges):
            for start, end in ranges:
                self._compact(states, start, end)
        elif self._guard.can_flush():
            states.flush()  # This frees the commit log.

    def _compact_purged(self, first: bytes, last: bytes) -> None:
        """Remove the deletion markers of a purged range."""
        began_ns = self._store.now_ns()
        records, states = self._store.families()
        self._compact(records, first, last, is_forced=True)
        if self._store.has_indexes(first[:TABLE_SIZE]):  # Their scans meet markers too.
            self._compact(states, *_entries_of(first[:TABLE_SIZE]))
        self.purged.rest(began_ns, self._store.now_ns())

    def _compact(
        self, family: Rdict, start: bytes, end: bytes, *, is_forced: bool = False
    ) -> None:
        """Rewrite a range's files without the removed data.

        Args:
            is_forced: Also rewrite the files of the last level that nothing is merged into.
        """
        if self._guard.affordable_compactions() is Compactions.PAUSED:
            if self._guard.can_flush():
                family.flush()  # This frees the commit log.
            return
        options = CompactOptions()
        options.set_exclusive_manual_compaction(False)  # Or writes would soon be refused.
        if is_forced:
            options.set_bottommost_level_compaction(BottommostLevelCompaction.force_optimized())
        errors = self._background_errors()
        family.compact_range(start, end, options)
        if self._background_errors() != errors:
            family.flush()  # Raises RocksDB's own error, unless it has recovered already.
            raise DiskFailed(f"a compaction failed; see {self._folder / 'LOG'}")

    def _background_errors(self) -> int | None:
        """Return how many flushes and compactions have failed; the default family counts all."""
        return self._store.families()[0].property_int_value("rocksdb.background-errors")


def _entries_of(table: bytes) -> tuple[bytes, bytes]:
    return ENTRY_STATE + table, after(ENTRY_STATE + table)


def _runs_of(table: bytes, size_bytes: int) -> list[tuple[bytes, bytes]]:
    """Split a table of some size into key ranges that each take one short compaction."""
    runs = min(LEAVES, 1 + size_bytes // _COMPACTED_BYTES)
    bounds = [leaf_bounds(table, LEAVES * run // runs)[0] for run in range(runs)]
    return list(pairwise([*bounds, after(table)]))
