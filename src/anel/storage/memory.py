"""An in-memory store that simulates crashes and disk faults, for the simulation and tests.

It keeps an undo log of the changes that no completed sync covers. A crash undoes a random
number of the latest of them, as if the kernel had written only part of the commit log::

    changes    synced ........ | covered by the sync under way .... | not covered
                               `---- a crash keeps any prefix of these ----'

Simulated bit flips and I/O errors make reads fail with RocksDB's own words, so that the same
`Triage` judges them.

Source: CORRECTNESS 5, 6 and 25.
"""

import errno
import os
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from random import Random
from typing import NoReturn

from anel.data.row import merged
from anel.errors import DiskFailed, Overloaded
from anel.storage.commit import Durability, GroupCommit
from anel.storage.integrity.named_states import declared
from anel.storage.integrity.triage import Condition, Triage
from anel.storage.journal.memory import MemoryJournal
from anel.storage.journal.records import POSITION_STATE, replay
from anel.storage.journal.writer import Journal
from anel.storage.key_spaces import ENTRY_STATE, META, RECOVERING
from anel.storage.large_rows import CHANGE_STATE, NUMBER_SIZE
from anel.storage.parts.disk import MemoryDisk
from anel.storage.parts.stubs import file_of, filled, hollow, is_stub
from anel.storage.records import RecordStore
from anel.storage.sorted_map import SortedMap
from anel.storage.store import Changes, Page, Record
from anel.storage.summary import DIRTY_STATE, LEAF_STATE, after
from anel.storage.syncer import Done, ImmediateSyncer

type Undo = list[tuple[SortedMap, bytes, bytes | None]]
"""How to undo one write: (map, key, previous value) for each key."""

UNDO_MAX = 200_000  # Even without syncs (durability none), a kernel writes back eventually.
_IO_ERROR = f"IO error: While pread: 000001.sst: {os.strerror(errno.EIO)}"


class _ReadError(Exception):
    """Stands for an exception of rocksdict."""


@dataclass
class ReadFaults:
    """What is wrong with a simulated disk. It outlives restarts.

    Attributes:
        rotten: The records with a flipped bit.
        has_rotten_log: The commit log has one.
        bad_sectors: The records whose reads fail with EIO.
        is_down: So do all reads of records, and all scans of states.
        glitches: The errors of the next reads, one for each.
    """

    rotten: set[bytes] = field(default_factory=set)
    has_rotten_log: bool = False
    bad_sectors: set[bytes] = field(default_factory=set)
    is_down: bool = False
    glitches: list[str] = field(default_factory=list)


class MemoryStore(RecordStore):
    """Implements `Store` in memory.

    Args:
        now_ns: The monotonic clock.
        durability: See `GroupCommit`.
        sync: Gets a callback to run when the simulated disk has completed a sync. If None,
            syncs complete at once.
        fatal: Called with the error of a failed sync (see `fail_syncs`). If None, it is raised.
        triage: That of the store which this one follows.

    Attributes:
        fail_syncs: When set, each sync that completes from now on fails with it.
        has_refused: A write was refused. As in RocksDB, all writes and syncs then fail until
            the store is reopened.
        is_slow: When set, every write of records is refused with Overloaded.
    """

    SCRUB_PERIOD_S_MAX = 1 << 40
    SCRUB_RECORDS_PER_S = 8  # No spontaneous corruption here, and simulated time is expensive.

    def __init__(
        self,
        now_ns: Callable[[], int],
        *,
        durability: Durability = "group",
        sync: Callable[[Callable[[], None]], None] | None = None,
        fatal: Callable[[BaseException], None] | None = None,
        triage: Triage | None = None,
    ) -> None:
        self._records = SortedMap()
        self._states = SortedMap()
        self._faults = ReadFaults()
        self.undo: list[Undo] = []
        self._undo_first = 0  # The number of the change that `undo` begins with.
        self.sync = sync
        self.fail_syncs: Exception | None = None
        self.has_refused = False
        self.is_slow = False
        self._is_open = True
        self.disk = MemoryDisk()
        commit = GroupCommit(durability, fatal or _raise, now_ns=now_ns)
        super().__init__(now_ns, commit, triage or Triage(now_ns), self.disk, _Filer(self))
        self.commit.begin_with(self._begin_sync, lambda: bool(self.undo))
        self.journal_disk = MemoryJournal(self._sync_journal, now_ns)
        if durability == "group" and sync is not None:
            self.journal = Journal(self.journal_disk, commit, self.has_room)
        self._get = self._records.values.get

    # Simulation of crashes and faults.

    def crash(
        self,
        random: Random,
        *,
        sync: Callable[[Callable[[], None]], None] | None = None,
        fatal: Callable[[BaseException], None] | None = None,
    ) -> MemoryStore:
        """Return the store that a process started after a crash would find.

        It holds everything that a completed sync covered, a random prefix of the changes after
        that, and what its journal has. This store must not be used any more.
        """
        self.close(flush=False)
        kept = random.randint(0, len(self.undo))
        for undo in reversed(self.undo[kept:]):
            for where, key, old in reversed(undo):
                if old is None:
                    where.remove(key)
                else:
                    where.put(key, old)
        self.journal_disk.lose_power(random)
        return self._successor(sync, fatal)

    def reopen(
        self,
        *,
        sync: Callable[[Callable[[], None]], None] | None = None,
        fatal: Callable[[BaseException], None] | None = None,
    ) -> MemoryStore:
        """Return the store that a process would find after a clean shutdown."""
        if self._is_open:
            self.close()
        return self._successor(sync, fatal)

    def copy(self) -> MemoryStore:
        """Return the store that a process would find if all writes so far had been synced."""
        store = MemoryStore(self._now_ns, durability=self.commit.durability, sync=self.sync)
        records, states = dict(self._records.values), dict(self._states.values)
        if self.journal is not None:
            states |= self.journal.unstored
            states.pop(POSITION_STATE, None)
        store.disk.files = dict(self.disk.files)
        store.adopt(SortedMap(records), SortedMap(states), set(self._faults.rotten))
        return store

    def fill_disk(self, *, is_full: bool) -> None:
        """Simulate a full disk, or end that simulation."""
        self.is_full = is_full

    def durable(self, key: bytes) -> bytes | None:
        """Return the value of a record that would survive a crash at this moment."""
        first = CHANGE_STATE + key
        before: dict[bytes, bytes | None] = {}  # The values as of the last sync.
        for undo in self.undo:
            for where, name, old in undo:
                if name == key if where is self._records else name.startswith(first):
                    before.setdefault(name, old)
        value = before.pop(key, self._records.values.get(key))
        if value and is_stub(value):
            data = self.disk.files.get(file_of(value).number)
            return data and filled(hollow(value), data)
        beside = dict.fromkeys([*before, *self._states.keys(first, after(first))])
        changes = [
            before.get(name, self._states.values.get(name))
            for name in beside
            if len(name) == len(first) + NUMBER_SIZE
        ]
        return merged([value or b"", *filter(None, changes)]) if any(changes) else value

    def rot(self, key: bytes) -> None:
        """Flip a bit of one record: reading it raises CorruptData from now on."""
        self._faults.rotten.add(key)
        self._get = self._read

    def break_sector(self, key: bytes) -> None:
        """Make every read of one record fail with EIO from now on."""
        self._faults.bad_sectors.add(key)
        self._get = self._read

    def fail_reads(self, *, is_down: bool) -> None:
        """Make all reads fail with EIO, also after restarts, or end that and all glitches."""
        self._faults.is_down, self._faults.glitches = is_down, []
        if is_down:
            self._get = self._read

    def glitch(self, count: int, *, has_bad_bytes: bool = False) -> None:
        """Make the next reads fail with EIO, or the first of them with a wrong checksum."""
        first = "Corruption: a read fails its checksum" if has_bad_bytes else _IO_ERROR
        self._faults.glitches = [first] + [_IO_ERROR] * (count - 1)
        self._get = self._read

    def rot_some(self, random: Random, *, is_unreadable: bool = False) -> bytes | None:
        """Damage a random record, and return its key; None if there are no records."""
        keys = self._records.keys(b"", None)
        if not keys:
            return None
        key = random.choice(keys)
        (self.break_sector if is_unreadable else self.rot)(key)
        return key

    def rot_log(self) -> None:
        """Flip a bit in the commit log, which the next start will detect."""
        self.found_corrupt = self._faults.has_rotten_log = True
        self.damage = "the commit log fails its checksum before its end"

    @property
    def has_flaw(self) -> bool:
        """Whether the disk has damage that will not pass."""
        faults = self._faults
        return bool(faults.rotten or faults.bad_sectors) or faults.has_rotten_log

    @property
    def is_rotten(self) -> bool:
        """Whether the store has a flipped bit, detected or not."""
        return self.has_flaw or self.found_corrupt

    # The `Store` interface.

    def disk_bytes(self) -> int:
        """Estimate how much disk the same data would take, uncompressed."""
        return self.parts.size_bytes + sum(
            len(key) + len(value)
            for where in (self._records, self._states)
            for key, value in where.values.items()
        )

    def reclaim(self, table: bytes) -> None:
        """Do nothing: removed records take no space here."""

    def close(self, *, flush: bool = True) -> None:
        """Close the store; with `flush`, all writes count as synced."""
        assert self._is_open, "closed twice"
        self.commit.close()
        self.parts.queue.close()
        if flush and not self.is_halted:
            self.upkeep.checkpoint_all()
            self.undo.clear()
            self.journal_disk.finish()
        self._is_open = False

    # The abstract methods of `RecordStore`.

    def _read(self, key: bytes) -> bytes | None:
        self._reach_disk()
        if key in self._faults.bad_sectors:
            raise _ReadError(_IO_ERROR)
        if key in self._faults.rotten:
            raise _ReadError(f"Corruption: record {key.hex()} fails its checksum")
        return self._records.values.get(key)

    def _reach_disk(self) -> None:
        if self._faults.is_down:
            raise _ReadError(_IO_ERROR)
        if self._faults.glitches:
            raise _ReadError(self._faults.glitches.pop(0))

    def _begin_scan_of_states(self) -> None:
        try:
            self._reach_disk()
        except _ReadError as error:
            self.triage.reread(error, self._reach_disk)

    def drop_cached(self, file: str) -> None:
        pass  # It has no cache.

    def examine(self, file: str, done: Callable[[Condition], None]) -> None:
        faults = self._faults
        if faults.is_down:
            done(Condition.DISK_DOWN)
        else:
            done(Condition.UNREADABLE if faults.bad_sectors else Condition.READABLE)

    def _put(self, key: bytes, value: bytes) -> None:
        self._admit(holds_records=True)
        records = self._records
        self.undo.append([(records, key, records.values.get(key))])
        records.put(key, value)

    def write(self, records: Changes, states: Changes, *, may_wait: bool = True) -> None:
        self._admit(holds_records=bool(records) or not may_wait)
        for name, value in states:
            if value is not None and name.startswith(META):
                assert declared(name[1:]), f"declare {name[1:]!r} in `named_states.py`"
        undo: Undo = []
        for where, changes in ((self._records, records), (self._states, states)):
            for key, value in changes:
                _change(where, key, value, undo)
        self.undo.append(undo)

    def _drop(self, table: bytes, states: Changes) -> None:
        kinds = (LEAF_STATE, DIRTY_STATE, CHANGE_STATE, ENTRY_STATE)
        own_states = [(self._states, kind + table, after(kind + table)) for kind in kinds]
        self._delete_ranges([(self._records, table, after(table)), *own_states], states)

    def _erase(self, start: bytes, end: bytes, states: Changes) -> None:
        changes = (self._states, CHANGE_STATE + start, CHANGE_STATE + end)
        self._delete_ranges([(self._records, start, end), changes], states)

    def _erase_states(self, start: bytes, end: bytes, states: Changes) -> None:
        self._delete_ranges([(self._states, start, end)], states)

    def _delete_ranges(
        self, ranges: list[tuple[SortedMap, bytes, bytes]], states: Changes
    ) -> None:
        """Delete ranges of keys and change some states, as one batch."""
        self._admit(holds_records=False)
        undo: Undo = []
        for where, start, end in ranges:
            for key in where.keys(start, end):
                _change(where, key, None, undo)
        for name, value in states:
            _change(self._states, name, value, undo)
        self.undo.append(undo)

    def read_state(self, name: bytes) -> bytes | None:
        return self._states.values.get(name)

    def states(
        self, start: bytes, end: bytes, count_max: int, bytes_max: int = 1 << 62
    ) -> list[Record]:
        self._begin_scan_of_states()
        values = self._states.values
        found: list[Record] = []
        size = 0
        for name in self._states.some_keys(start, end, count_max):
            if size >= bytes_max:
                break
            found.append((name, values[name]))
            size += len(name) + len(values[name])
        return found

    def _states_back(self, start: bytes, end: bytes, count_max: int) -> list[Record]:
        self._begin_scan_of_states()
        values = self._states.values
        return [(name, values[name]) for name in self._states.last_keys(start, end, count_max)]

    def scan(self, start: bytes, end: bytes, records_max: int, bytes_max: int) -> Page:
        keys = self._records.some_keys(start, end, records_max + 1)
        return self._page(keys, records_max, bytes_max)

    def _scan_back(self, start: bytes, end: bytes, records_max: int, bytes_max: int) -> Page:
        keys = self._records.last_keys(start, end, records_max + 1)
        return self._page(keys, records_max, bytes_max)

    def _page(self, keys: list[bytes], records_max: int, bytes_max: int) -> Page:
        records: list[Record] = []
        size = 0
        for key in keys:
            if len(records) == records_max or (records and size >= bytes_max):
                return Page(records, more=True)
            value = self.as_written(key)
            assert value is not None
            records.append((key, value))
            size += len(key) + len(value)
        return Page(records, more=False)

    def fault(self, error: Exception) -> Exception:
        return error

    # Helpers.

    def _admit(self, *, holds_records: bool) -> None:
        assert self._is_open, "a closed store was written to"
        if self.is_halted:
            raise self.triage.refusal()
        if self.is_full or self.has_refused:
            self.has_refused = True
            raise DiskFailed("the disk is full; free some space and restart the node")
        if self.is_slow and holds_records:
            raise Overloaded("the disk cannot keep up with the writes; retry shortly")
        if len(self.undo) > UNDO_MAX:
            self._forget_undo(self._undo_first + UNDO_MAX // 2)

    def _begin_sync(self, done: Done) -> None:
        covered = self._undo_first + len(self.undo)

        def complete() -> None:
            if not self._is_open:
                return
            error = self.fail_syncs
            if self.has_refused and error is None:
                error = DiskFailed("the disk refused an earlier write")
            if error is None:
                self._forget_undo(covered)
            done(error)

        if self.sync is None:
            complete()
        else:
            self.sync(complete)

    def _sync_journal(self, done: Callable[[], None]) -> None:
        def complete() -> None:
            if not self._is_open or self.commit.is_closed:
                return
            if self.fail_syncs is None:
                done()
            else:
                self.commit.fail(self.fail_syncs)

        if self.sync is None:
            complete()
        else:
            self.sync(complete)

    def _replay_journal(self) -> None:
        if (position := self._states.values.get(POSITION_STATE)) is not None:
            for name, value in replay(bytes(self.journal_disk.data), position).states:
                self._states.put(name, value)
            self._states.remove(POSITION_STATE)

    def _forget_undo(self, covered: int) -> None:
        count = covered - self._undo_first
        if count > 0:
            del self.undo[:count]
            self._undo_first = covered

    def _successor(
        self,
        sync: Callable[[Callable[[], None]], None] | None,
        fatal: Callable[[BaseException], None] | None,
    ) -> MemoryStore:
        durability = self.commit.durability
        store = MemoryStore(
            self._now_ns, durability=durability, sync=sync, fatal=fatal, triage=self.triage
        )
        if self.found_corrupt:
            store.start_recovering(self.damage)
        else:
            self._replay_journal()
            store.disk.files = dict(self.disk.files)
            store.adopt(self._records, self._states, set())
            store._inherit(self._faults)
        return store

    def start_recovering(self, damage: str) -> None:
        """Start as an empty replacement for a store that was found damaged."""
        self._states.put(RECOVERING, damage.encode())
        self._load()

    def adopt(self, records: SortedMap, states: SortedMap, rotten: set[bytes]) -> None:
        """Start with the contents of an earlier store."""
        self._records = records
        self._states = states
        self._get = records.values.get
        self._load()
        self._inherit(ReadFaults(rotten))

    def _inherit(self, faults: ReadFaults) -> None:
        self._faults = faults
        if faults != ReadFaults():
            self._get = self._read


class _Filer:
    """Implements `Syncer`. A job and its callback each wait for as long as a simulated fsync."""

    def __init__(self, store: MemoryStore) -> None:
        self._store = store

    def run(self, blocking: Callable[[], None], done: Done) -> None:
        later = self._store.sync or (lambda step: step())
        later(
            lambda: ImmediateSyncer().run(blocking, lambda error: later(partial(done, error)))
        )


def _change(where: SortedMap, key: bytes, value: bytes | None, undo: Undo) -> None:
    undo.append((where, key, where.values.get(key)))
    if value is None:
        where.remove(key)
    else:
        where.put(key, value)


def _raise(error: BaseException) -> NoReturn:
    raise error
