"""What the doors of a ring acknowledged while it was recorded, and which reads did not show it.

All acknowledged writes of one record are merged to one: the least that its replicas must hold
in the end, and any read from then on. So memory follows the number of records, not of writes.
What conditional requests wrote is taken from their rounds as it is decided, or from what Raft groups
bring into the rows.
"""

import time
from collections.abc import Callable, Iterable, Sequence
from typing import Any, NamedTuple, TypeAlias

from anel.data import row
from anel.data.mutation import FIRST_ROW_KIND, decode, merge_record
from anel.data.schema.keyspace import Table
from anel.paxos.value import Value

BYTES_MAX = 64 << 20  # Of keys and records: as much as a whole node takes.
STALE_KEPT_MAX = 1_000  # The others are counted.

Done: TypeAlias = Callable[[Any], None]


class Promise(NamedTuple):
    """What was acknowledged of one record.

    Attributes:
        suffix: The record's place in its partition.
        record: All acknowledged writes of it, merged.
        truncated_at: Of its table when the last one was made: a later truncation voids it.
        at_ns: When the last one was acknowledged, monotonic.
    """

    suffix: bytes
    record: bytes
    truncated_at: int
    at_ns: int


class StaleRead(NamedTuple):
    """A read of one row that did not show a write acknowledged before it began.

    Attributes:
        key: The store key; `anel.testing.between.keys_in` takes it apart.
        ms: How long before the read the last such write was acknowledged.
    """

    key: bytes
    ms: float


class Recording:
    """The recording of one ring; touched on its loop only.

    Attributes:
        is_on: Something is recorded.
        promises: By store key.
        conditional: Partitions that conditional requests changed.
        writes: Acknowledged ones that were recorded.
        unrecorded: Those for which there was no room: nothing is known of them.
        reads: Reads of single rows that were compared.
        stale: Those that were stale, up to a bound.
        stale_count: All that were.
        covered_to: Tells up to which timestamp tombstones cover a record, None for none.
    """

    def __init__(self) -> None:
        self.covered_to: Callable[[bytes, bytes], int | None] = lambda *_: None
        self.is_on = False
        self._clear()

    def begin(self) -> None:
        """Record from now on, anew."""
        self._clear()
        self.is_on = True

    def end(self) -> None:
        """Record nothing more, and forget what was."""
        self.is_on = False
        self._clear()

    def _clear(self) -> None:
        self.promises: dict[bytes, Promise] = {}
        self.conditional: dict[bytes, None] = {}
        self.writes = self.unrecorded = self.reads = self.stale_count = 0
        self.stale: list[StaleRead] = []
        self._bytes = 0

    # ------------------------------------------------------------------ from the doors

    def of_writes(self, mutations: Sequence[tuple[Table, bytes]], done: Done) -> Done:
        """Return what takes the outcome of writes, and records them if there is no failure."""
        if not self.is_on:
            return done

        def told(outcome: object) -> None:
            if outcome is None and self.is_on:
                self.writes += 1
                for table, mutation in mutations:
                    _, prefix, records = decode(mutation)
                    self._promise(prefix, records, table.truncated_at)
            done(outcome)

        return told

    def chosen(self, prefix: bytes, value: Value, truncated_at: int) -> None:
        """Record what a partition's round decided."""
        if self.is_on:
            self.writes += 1
            self.conditional[prefix] = None
            for _, records in value:
                self._promise(prefix, records, truncated_at)

    def applied(
        self, prefix: bytes, records: Iterable[tuple[bytes, bytes]], table: Table | None
    ) -> None:
        """Record what a group's member brings into its rows; what others have brought counts once."""
        if (
            self.is_on
            and table is not None
            and self._promise(prefix, records, table.truncated_at)
        ):
            self.writes += 1
            self.conditional[prefix] = None

    def of_read(self, key: bytes, done: Done) -> Done:
        """Return what takes a row that is read, and compares it with what was promised by now."""
        promise = self.promises.get(key) if self.is_on else None
        if promise is None:
            return done
        began_ns = time.monotonic_ns()

        def told(outcome: object) -> None:
            if isinstance(outcome, bytes):
                self.reads += 1
                if not shows(outcome, promise, self.covered_to(key, promise.suffix)):
                    self._note_stale(StaleRead(key, (began_ns - promise.at_ns) / 1e6))
            done(outcome)

        return told

    def _note_stale(self, read: StaleRead) -> None:
        self.stale_count += 1
        if len(self.stale) < STALE_KEPT_MAX:
            self.stale.append(read)

    def _promise(
        self, prefix: bytes, records: Iterable[tuple[bytes, bytes]], truncated_at: int
    ) -> bool:
        """Note what a partition must show from now on; tell whether that is more than before."""
        is_more = False
        for suffix, record in records:
            key = prefix + suffix
            former = self.promises.get(key)
            if former is not None and former.truncated_at == truncated_at:
                record = merge_record(suffix, former.record, record)
                if record == former.record:
                    continue
            size = len(record) - (len(former.record) if former else -len(key))
            if self._bytes + size > BYTES_MAX:
                self.unrecorded += 1
                continue
            self._bytes += size
            self.promises[key] = Promise(suffix, record, truncated_at, time.monotonic_ns())
            is_more = True
        return is_more


def shows(held: bytes, promise: Promise, covered_to: int | None) -> bool:
    """Return whether a row shows what was promised, or what has replaced it since."""
    if promise.suffix[0] < FIRST_ROW_KIND:
        return True  # A tombstone shows by what it hides.
    merged = row.merge(held, promise.record) if held else promise.record
    if merged == held:
        return True
    now_ms = time.time_ns() // 1_000_000
    seen = row.live(row.decode(held) if held else (), now_ms, covered_to)
    return row.live(row.decode(merged), now_ms, covered_to) == seen
