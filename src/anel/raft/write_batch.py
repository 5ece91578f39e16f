"""What all groups of a node change in one tick: one write to the store, then one fsync.

::

    messages      entries taken, terms and votes          put(name, value)
    end of tick   committed entries into the rows          merge(prefix, records)
                  new entries of the groups led here       put(name, value)
                  all of it                                write()
                  the fsync after it                       when_synced(callback)

Rows are merged and written within one call of the loop, so that nobody else writes between.
"""

from collections.abc import Callable, Iterable, Mapping
from functools import partial

from anel.data.mutation import (
    FIRST_ROW_KIND,
    TABLE_SIZE,
    merge_record,
    stamp_of_record,
    suffix_in,
)
from anel.env import Callback, Env
from anel.errors import Overloaded
from anel.limits import MIB
from anel.storage.store import Record, Store

_RETRY_MS = 10
_STATE_BYTES = 500  # Beside an entry: its name, and the callbacks that wait for it.
_NOTHING: Mapping[bytes, bytes] = {}
WAITING_BYTES_MAX = 2 * MIB  # For a disk that cannot keep up; then no entry is taken.


class WriteBatch:
    """What waits to be written.

    Args:
        env: The node's world.
        store: The node's.
        end_tick: Called at the end of each tick in which something is to be done; it writes.
        truncated_at: Tells up to which stamp a table's rows are void.

    Attributes:
        is_broken: The store is damaged: nothing is written any more, and nobody is told of it.
        is_held_up: The disk cannot keep up; rows that are applied cannot be read elsewhere yet.
        is_full: So much waits for it that no further entry is to be taken.
    """

    def __init__(
        self,
        env: Env,
        store: Store,
        end_tick: Callback,
        truncated_at: Callable[[bytes], int] = lambda _: 0,
    ) -> None:
        self.env = env
        self._store = store
        self._end_tick = end_tick
        self._truncated_at = truncated_at
        self._is_awake = False
        self._rows: dict[bytes, tuple[bytes, bytes]] = {}
        self._truncations: dict[bytes, int] = {}  # Of the tables of rows that are held up.
        self._states: dict[bytes, bytes | None] = {}
        self._waiting: list[Callback] = []
        self._forced: list[Callback] = []  # Those that wait for the disk whatever the setting.
        self._is_pausing = False
        self.is_broken = self.is_held_up = self.is_full = False

    def wake(self) -> None:
        """Have the end of this tick do something."""
        if not self._is_awake:
            self._is_awake = True
            self.env.post(self._end)

    def _end(self) -> None:
        self._is_awake = False
        self._end_tick()

    def put(self, name: bytes, value: bytes | None) -> None:
        """Write (None: delete) a named state."""
        self._states[name] = value
        self.wake()

    def state(self, name: bytes) -> bytes | None:
        """Read a named state as it will be."""
        if name in self._states:
            return self._states[name]
        return self._store.get_meta(name)

    def row(self, key: bytes) -> bytes:
        """Read a row as it will be; b"" where there is none."""
        if self.is_held_up:
            self._drop_truncated()
        if key in self._rows:
            return self._rows[key][1]
        return self._store.get(key) or b""

    def rows(self, keys: list[bytes]) -> list[bytes]:
        """Read some rows as they will be."""
        if not self._rows.keys().isdisjoint(keys):
            return [self.row(key) for key in keys]
        return [value or b"" for value in self._store.get_many(keys)]

    def waiting(self, start: bytes, end: bytes) -> list[bytes]:
        """List the keys from `start` up to `end` of rows that are not written yet."""
        self._drop_truncated()
        return [key for key in self._rows if start <= key < end]

    @property
    def waiting_bytes(self) -> int:
        """About how much memory all takes that is not written yet."""
        rows = sum(len(key) + len(merged) for key, (_, merged) in self._rows.items())
        states = sum(_STATE_BYTES + len(value or b"") for value in self._states.values())
        return rows + states

    def _hold(self, table: bytes) -> None:
        """Note that rows of a table wait for the disk, and may be truncated meanwhile."""
        self._drop_truncated()
        self._truncations[table] = self._truncated_at(table)

    def _drop_truncated(self) -> None:
        for table, before in self._truncations.items():
            if (now := self._truncated_at(table)) != before:
                self._truncations[table] = now
                self._rows = {
                    key: row for key, row in self._rows.items() if not key.startswith(table)
                }

    def merge(
        self, prefix: bytes, records: Iterable[Record], read: Mapping[bytes, bytes] = _NOTHING
    ) -> None:
        """Merge rows and tombstones of one partition; only within the call that also writes.

        Args:
            prefix: The partition's.
            records: Suffixes and values.
            read: Rows that this call has read already, by suffix.
        """
        if self.is_held_up:
            self._hold(prefix[:TABLE_SIZE])
        rows = self._rows
        for suffix, new in records:
            key = prefix + suffix
            if suffix[0] < FIRST_ROW_KIND:
                self._store.expect_tombstones(key[:TABLE_SIZE])
            if key in rows:
                old, present = rows[key]
                rows[key] = (old, merge_record(suffix, present, new))
                continue
            old = read[suffix] if suffix in read else self._store.get(key) or b""
            merged = merge_record(suffix, old, new) if old else new
            if merged != old:
                rows[key] = (old, merged)

    def merge_stored(self, records: Iterable[Record]) -> None:
        """Merge records as a store had them, except those of before their table's truncation."""
        for key, value in records:
            suffix = suffix_in(key)
            if stamp_of_record(suffix, value) > self._truncated_at(key[:TABLE_SIZE]):
                self.merge(key[: -len(suffix)], ((suffix, value),))

    def when_synced(self, callback: Callback, *, forced: bool = False) -> None:
        """Call back once all that was put so far is as durable as the setting asks.

        Args:
            callback: What to do then.
            forced: Whatever the setting: for votes.
        """
        (self._forced if forced else self._waiting).append(callback)
        self.wake()

    def write(self) -> None:
        """Write all that was put and merged.

        Raises:
            DiskFailed: The disk refuses, and the node cannot go on.
        """
        if self.is_broken or self._is_pausing:
            return
        if self.is_held_up:
            self._merge_again()
        if self._rows or self._states:
            try:
                self._store.write_rows(self._rows, list(self._states.items()))
            except Overloaded:
                self.is_held_up = self._is_pausing = True
                for table in dict.fromkeys(key[:TABLE_SIZE] for key in self._rows):
                    self._hold(table)
                self.is_full = self.waiting_bytes > WAITING_BYTES_MAX
                self.env.set_timer(_RETRY_MS, self._try_again)
                return
            self._rows, self._states = {}, {}
        if self.is_held_up:
            self.is_held_up = self.is_full = False
            self._truncations.clear()
        if self._waiting:
            waiting, self._waiting = self._waiting, []
            self._store.when_durable(partial(_call, waiting))
        if self._forced:
            waiting, self._forced = self._forced, []
            self._store.when_durable(partial(_call, waiting), forced=True)

    def _try_again(self) -> None:
        self._is_pausing = False
        self.wake()

    def _merge_again(self) -> None:
        """Repair may have written the same rows since, or a truncation have removed them."""
        self._drop_truncated()
        rows, self._rows = self._rows, {}
        self.merge_stored((key, merged) for key, (_, merged) in rows.items())


def _call(callbacks: list[Callable[[], None]]) -> None:
    for callback in callbacks:
        callback()
