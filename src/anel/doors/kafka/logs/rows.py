"""How a log is stored: the rows of its partition in the table `logs`.

Code that runs at the leader uses this module.

::

    abort, producer, at  the first offset and the marker of an aborted transaction
    batch, last offset   the time of its append, then the batch as it came, with its offset set
    mark, number         an offset, and the greatest timestamp before it; for searches by time
    part, last offset    stands in for older batches and their aborts (`logs.parts`)
    writer, producer     the epoch and the last five batches of an idempotent producer; expires
    deleted              stands in for the head of a deleted log, until no node has it cached
    head                 the log's bounds and counters
    due                  due when there are batches to remove, move or compact, or a transaction is overdue

A batch is keyed by its last offset, so the one around any offset is the first row of a forward
scan.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

import msgspec

from anel.data import row
from anel.doors.kafka.logs import batches
from anel.doors.kafka.logs.batches import Header
from anel.doors.kafka.logs.commands import Part, PartName, Policy
from anel.doors.kafka.participant import TransactionRef
from anel.doors.kit.object_rows import ObjectRows, object_in, suffix_of
from anel.limits import KAFKA_SKIPPED_ROWS_MAX
from anel.programs.program import Moment
from anel.programs.rows import ManyDeletedError, Rows
from anel.storage.store import Record

_CELL = b"\0batch"  # On disk, like the suffixes and the types below: never change.
_SHAPE = row.shape_of(row.encode([row.cell(_CELL, b"", 0)]))
_TIME_AT = row.HEADER_SIZE + len(_SHAPE) + 4
_BATCH_AT = _TIME_AT + 8

DELETED, HEAD, DUE = suffix_of(b"x"), suffix_of(b"y"), suffix_of(b"z")


def abort_row(producer_id: int, marker: int) -> bytes:
    return suffix_of(b"a%016x%016x" % (producer_id, marker))


def batch_row(last_offset: int) -> bytes:
    return suffix_of(b"b%016x" % last_offset)


def mark_row(number: int) -> bytes:
    return suffix_of(b"m%016x" % number)


def part_row(last_offset: int) -> bytes:
    return suffix_of(b"p%016x" % last_offset)


def writer_row(producer_id: int) -> bytes:
    return suffix_of(b"w%016x" % producer_id)


_OFFSET_AT = batch_row(0).index(b"0" * 16)
WRITERS = writer_row(0), writer_row(1 << 63)


def producer_id_in(writer_suffix: bytes) -> int:
    return int(writer_suffix[_OFFSET_AT : _OFFSET_AT + 16], 16)


class OpenTransaction(msgspec.Struct, array_like=True):
    ref: TransactionRef
    first_offset: int | None = None


class Abort(NamedTuple):
    first_offset: int
    marker: int


class Head(msgspec.Struct, array_like=True):
    """A log's bounds and counters. Every change of the log rewrites it.

    Attributes:
        start, end: The first offset that can be read, and the one that the next record gets.
        trimmed: The batches that end before this offset have been removed.
        size_bytes: The total size of the stored batches.
        oldest_ms, oldest_bytes: When the retention of the oldest of them began, and its size.
        is_truncated: Rows from before `start` may be left to remove.
        greatest_ms: The greatest timestamp that any record has had.
        first_mark, next_mark: The numbers of the stored marks.
        unmarked_bytes: Appended since the last mark, where small batches count for more.
        due_ms: The time in the due row, if there is one.
        dirty, dirty_ms: The first offset that was never compacted, and when the wait for the next
            compaction began.
        clean_bytes: The size of the batches before `dirty`.
        tombstones_before, tombstones_ms: Compaction may remove the null values before this
            offset at this time; the offset is 0 if there are none.
        transactions: The open ones, by producer id.
        last_abort: The offset of the latest marker that has aborted any records.
        moved, moved_bytes: The batches before this offset are in parts; `moved_bytes` is their
        size.
        next_part: The number of the next reservation.
        reserved, unused: The parts that may be being written, and those that must be deleted.
        rewrites: How often compaction has changed batches in rows.
        moves_ms: Unused; it keeps the place of a field in the stored head.
    """

    policy: Policy = Policy()
    start: int = 0
    end: int = 0
    trimmed: int = 0
    size_bytes: int = 0
    oldest_ms: int = 0
    oldest_bytes: int = 0
    is_truncated: bool = False
    greatest_ms: int = -1
    first_mark: int = 0
    next_mark: int = 0
    unmarked_bytes: int = 0
    due_ms: int | None = None
    dirty: int = 0
    dirty_ms: int = 0
    clean_bytes: int = 0
    tombstones_before: int = 0
    tombstones_ms: int = 0
    transactions: dict[int, OpenTransaction] = {}
    last_abort: int = -1
    moved: int = 0
    moved_bytes: int = 0
    next_part: int = 0
    reserved: list[PartName] = []
    unused: list[PartName] = []
    rewrites: int = 0
    moves_ms: int = 0

    def note_oldest(self, appended_ms: int, greatest_ms: int, size_bytes: int) -> None:
        """Note the oldest batch or part; it ages from its append or timestamp, whichever is later."""
        self.oldest_ms, self.oldest_bytes = max(appended_ms, greatest_ms), size_bytes

    @property
    def rows_start(self) -> int:
        """The offset from which the batches are in rows."""
        return max(self.moved, self.trimmed)

    @property
    def stable(self) -> int:
        """The end of the log for consumers that read only committed records."""
        if not self.transactions:
            return self.end
        firsts = (each.first_offset for each in self.transactions.values())
        return max(self.start, min((at for at in firsts if at is not None), default=self.end))


class Mark(NamedTuple):
    offset: int
    greatest_ms: int


class Writer(msgspec.Struct, array_like=True):
    """An idempotent producer.

    Attributes:
        recent: The first sequence, last sequence and base offset of its latest batches.
        closed: The number of its last transaction that has ended here.
    """

    epoch: int
    recent: list[tuple[int, int, int]] = []
    closed: int = 0


@dataclass(slots=True)
class StoredBatch:
    """A batch's row, whose parts are decoded only where they are needed."""

    raw: bytes

    @property
    def appended_ms(self) -> int:
        return int.from_bytes(self.raw[_TIME_AT:_BATCH_AT], "big")

    @property
    def header(self) -> Header:
        return batches.header_of(self.raw, _BATCH_AT)

    @property
    def data(self) -> memoryview:
        return memoryview(self.raw)[_BATCH_AT:]


class LogRows(ObjectRows):
    """The rows of one log. Batches are read as they were before this program."""

    def __init__(self, rows: Rows, moment: Moment) -> None:
        super().__init__(rows, moment)
        self._batches: dict[bytes, bytes] = {}

    @property
    def is_changed(self) -> bool:
        return bool(self._batches) or super().is_changed

    @property
    def timestamp(self) -> int:
        return self._moment.timestamp

    def batch(self, last_offset: int) -> StoredBatch | None:
        raw = self._rows.read(batch_row(last_offset))
        return stored_batch(raw) if raw and not row.is_deleted(raw) else None

    def batches(self, first: int, end: int, bytes_max: int = 0) -> Iterator[StoredBatch | int]:
        """Yield the batches whose last offset is at least `first` and below `end`.

        The last item is the offset that the scan has reached. That is `end`, unless it stopped
        in a long gap that compaction has left. For `bytes_max`, see `Rows.scan`.
        """
        found = self._rows.scan(
            batch_row(first),
            batch_row(end),
            deleted_max=KAFKA_SKIPPED_ROWS_MAX,
            bytes_max=bytes_max,
        )
        try:
            for _, raw in found:
                yield stored_batch(raw)
        except ManyDeletedError as gap:
            yield int(gap.suffix[_OFFSET_AT : _OFFSET_AT + 16], 16) + 1
        else:
            yield end

    def parts(self, first: int, end: int) -> Iterator[Part]:
        """Yield the parts whose last offset is at least `first` and below `end`.

        Deleted rows are no gap here, because a merged part holds their batches. So the scan does
        not stop among them; if there are many, it runs in slices.
        """
        for _, raw in self._rows.scan(part_row(first), part_row(end), counts_steps=True):
            if part := object_in(raw, Part, self._moment.now_ms):
                yield part

    def next_abort(self, producer_id: int, offset: int) -> Abort | None:
        """Return a producer's first abort whose marker is at an offset or behind it.

        Raises:
            ManyDeletedError: That abort has been removed.
        """
        bounds = abort_row(producer_id, offset), abort_row(producer_id + 1, 0)
        _, raw = next(self._rows.scan(*bounds, deleted_max=0), (b"", b""))
        return object_in(raw, Abort, self._moment.now_ms)

    def put_batch(
        self, last_offset: int, appended_ms: int, *pieces: bytes | memoryview
    ) -> None:
        value = appended_ms.to_bytes(8, "big"), *pieces
        self._batches[batch_row(last_offset)] = row.one_cell_row(_SHAPE, self.timestamp, value)

    def delete_batch(self, header: Header) -> None:
        last_offset = header.last_offset
        abort = abort_row(header.producer_id, last_offset)
        if header.attributes & batches.CONTROL and self.get(abort, Abort) is not None:
            self.delete(abort)
        self.erase_batch(last_offset)

    def erase_batch(self, last_offset: int) -> None:
        # The cell's tombstone replaces the value at once; a deletion alone keeps it until a purge.
        now = self._moment.timestamp
        entries = [row.row_deletion(now, now), row.tombstone(_CELL, now, now)]
        self._batches[batch_row(last_offset)] = row.encode(entries)

    def records(self) -> tuple[Record, ...]:
        return (*self._batches.items(), *super().records())


def stored_batch(raw: bytes) -> StoredBatch:
    if raw[1] != row.SIMPLE:  # It was restored over its own deletion.
        value = row.live(row.decode(raw), 0).cells[_CELL, b""].value
        raw = row.simple_row(_SHAPE, 0, [value])
    return StoredBatch(raw)
