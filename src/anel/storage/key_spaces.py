"""The two ordered key spaces in which a store keeps everything, and the operations on them::

records    prefix + suffix -> value     one row or deletion each
states     m name -> value              the node's named states (`Store`'s `meta`)
           t, l, d ...                  see anel.storage.summary
           c ...                        see anel.storage.large_rows
           u, v, w ...                  see anel.storage.parts.states
           x table ...                  index entries derived from records: see `Store.derive`
           j -> number                  see anel.storage.journal.records
           r -> damage                  the store is recovering, and why
"""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from contextlib import suppress

from anel.errors import CorruptData
from anel.storage.space.freed_ranges import SMALL_BYTES, WORTH_MARKERS
from anel.storage.store import Changes, Page, Record
from anel.storage.summary import after

META = b"m"  # On disk since format 1, like all names of states: never renumber.
ENTRY_STATE = b"x"
RECOVERING = b"r"


class KeySpaces(ABC):
    """Reads and writes bytes; `anel.storage.records` gives the records their meaning."""

    # What a subclass supplies.

    @abstractmethod
    def _read(self, key: bytes) -> bytes | None:
        """Read one record; callers hand its exceptions to `Triage.reread`."""

    def _read_many(self, keys: list[bytes]) -> list[bytes | None]:
        """Read several records as `_read` does."""
        return [self._read(key) for key in keys]

    @abstractmethod
    def as_written(self, key: bytes) -> bytes | None:
        """Read one record as stored: perhaps a stub, and without its pending changes."""

    @abstractmethod
    def withdraw(self, key: bytes, old: bytes, states: Changes) -> None:
        """Remove a record as if it had never arrived, and write states; this is never Overloaded."""

    @abstractmethod
    def _put(self, key: bytes, value: bytes) -> None:
        """Write one record."""

    @abstractmethod
    def write(self, records: Changes, states: Changes, *, may_wait: bool = True) -> None:
        """Write to both key spaces atomically.

        A write of only states waits for a RocksDB stall to end, because such writes are rare
        and have no client to return an error to. `may_wait=False` makes it fail instead.
        """

    @abstractmethod
    def _drop(self, table: bytes, states: Changes) -> None:
        """Atomically remove a table's records and summary states, and write `states`."""

    @abstractmethod
    def _erase(self, start: bytes, end: bytes, states: Changes) -> None:
        """Remove the records with start <= key < end and write states, all or nothing."""

    @abstractmethod
    def _erase_states(self, start: bytes, end: bytes, states: Changes) -> None:
        """Remove the states with start <= name < end and write others, all or nothing."""

    @abstractmethod
    def read_state(self, name: bytes) -> bytes | None:
        """Read one value from the key space of states, or None if it is absent."""

    @abstractmethod
    def states(
        self, start: bytes, end: bytes, count_max: int, bytes_max: int = 1 << 62
    ) -> list[Record]:
        """Read states with start <= name < end, in order, until a limit is reached."""

    @abstractmethod
    def _states_back(self, start: bytes, end: bytes, count_max: int) -> list[Record]:
        """Read states from the greatest name down."""

    @abstractmethod
    def scan(self, start: bytes, end: bytes, records_max: int, bytes_max: int) -> Page:
        """Read a page of records in key order, as stored: with stubs, without pending changes."""

    @abstractmethod
    def _scan_back(self, start: bytes, end: bytes, records_max: int, bytes_max: int) -> Page:
        """Read records from the greatest key down."""

    @abstractmethod
    def fault(self, error: Exception) -> Exception:
        """Convert an exception from a read or write to an error of `anel.errors`."""

    def _write_fault(self, error: Exception) -> Exception:
        """Convert an exception from a write to an error of `anel.errors`."""
        return self.fault(error)

    @abstractmethod
    def disk_bytes(self) -> int:
        """Return how much disk the store takes."""

    def free_bytes(self) -> int | None:
        """Return the free space of the store's disk, or None if it has no limit."""
        return None

    def free_inodes(self) -> int | None:
        """Return how many more files the store's file system can create, if it has a limit."""
        return None

    def has_room(self, size_bytes: int) -> bool:
        """Return whether the disk has room for a write that could as well wait."""
        return True

    def garbage_bytes(self) -> int:
        """Return how much of `disk_bytes` a compaction is known to free."""
        return 0

    def erased_bytes(self) -> int:
        """Return the size of the large rows that were deleted since the last `compact`."""
        return 0

    @abstractmethod
    def fill_disk(self, *, is_full: bool) -> None:
        """Simulate a full disk, or end that simulation; for tests."""

    @abstractmethod
    def reclaim(self, table: bytes) -> None:
        """Reclaim the disk space of a table's removed records, in the background."""

    def reclaim_if_worth(self, table: bytes, records: int, size_bytes: int) -> None:
        """Reclaim a table after some records were removed, or later if they are very few."""
        self.reclaim(table)

    def _size_if_small(self, table: bytes, rows: int) -> int:
        """Return the size of a table with its indexes, or at least `SMALL_BYTES` if it is large."""
        if rows >= WORTH_MARKERS:
            return SMALL_BYTES
        with suppress(CorruptData):  # The store has recorded the damage.
            records, more = self.scan(table, after(table), WORTH_MARKERS, SMALL_BYTES)
            entries = ENTRY_STATE + table
            records += self.states(entries, after(entries), WORTH_MARKERS, SMALL_BYTES)
            if not more and len(records) < WORTH_MARKERS:
                return sum([len(key) + len(value) for key, value in records])
        return SMALL_BYTES

    @abstractmethod
    def close(self, *, flush: bool = True) -> None:
        """Close the store and release its files."""

    # Named states and index entries; see `Store`.

    def put_meta(self, name: bytes, value: bytes | None) -> None:
        """Write or delete one named state."""
        self.write((), ((META + name, value),))

    def put_metas(self, changes: Sequence[tuple[bytes, bytes | None]]) -> None:
        """Write several named states, all or nothing."""
        self.write((), [(META + name, value) for name, value in changes])

    def get_meta(self, name: bytes) -> bytes | None:
        return self.read_state(META + name)

    def metas(
        self, prefix: bytes, start: bytes, count_max: int, bytes_max: int = 1 << 62
    ) -> list[Record]:
        """List named states that begin with `prefix`, from the name `start` on."""
        first = META + max(prefix, start)
        found = self.states(first, after(META + prefix), count_max, bytes_max)
        return [(name[1:], value) for name, value in found]

    def entries(self, start: bytes, end: bytes, count_max: int) -> list[Record]:
        """List the index entries with start <= name < end, in order."""
        found = self.states(ENTRY_STATE + start, ENTRY_STATE + end, count_max)
        return [(name[1:], value) for name, value in found]

    def entries_back(self, start: bytes, end: bytes, count_max: int) -> list[Record]:
        """List the index entries with start <= name < end, from the greatest name down."""
        found = self._states_back(ENTRY_STATE + start, ENTRY_STATE + end, count_max)
        return [(name[1:], value) for name, value in found]

    def put_entries(self, entries: Changes, changes: Changes) -> None:
        """Write index entries and named states atomically; see `Store`."""
        states = as_states(entries)
        states += [(META + name, value) for name, value in changes]
        self.write((), states, may_wait=False)

    def drop_entries(self, prefix: bytes, changes: Changes) -> None:
        """Remove all index entries that begin with a prefix, and write named states."""
        start = ENTRY_STATE + prefix
        self._erase_states(start, after(start), [(META + name, of) for name, of in changes])


def as_states(entries: Changes) -> list[tuple[bytes, bytes | None]]:
    return [(ENTRY_STATE + name, value) for name, value in entries]
