r"""The language STREAM: appends changes to a shard, reads them by number, and clears outboxes.

Part of this module runs at the leader.

A shard is one partition of `anel_aws.streams`, with three kinds of row::

    head             its first number, its next one, and the time of its last record
    mark, item       the stamp of the item's last change that was appended
    record, number   one change

All of them expire, so a stream that is gone leaves nothing behind. The head lasts longest, since it
shows a late reader what it has missed. A shard whose head has expired starts again at the present
time in microseconds, which is above all its earlier numbers.

Numbers are consecutive within a *run*. A restore starts a new run at the present time, since
readers may hold numbers that were given after the backup. The head lists the earlier runs. Where a
restore has left a shard without a head, its first record starts that run.
"""

from bisect import bisect_left
from collections.abc import Iterator, Mapping
from hashlib import blake2b
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from anel.data import row
from anel.data.mutation import Deletion, encode_deletion, range_deletion_suffix
from anel.data.schema.schema import AWS
from anel.data.schema.schema_state import Column, TableDefinition
from anel.data.token import murmur3_token, prefix_of
from anel.doors.kit.backend import Table
from anel.doors.kit.changes.outbox import (
    OUTBOX,
    RETENTION_MS,
    ItemChange,
    Shard,
    outbox_in,
    outbox_row,
)
from anel.doors.kit.object_rows import suffix_of
from anel.doors.kit.ring import Ring
from anel.limits import DYNAMODB_PAGE_BYTES_MAX
from anel.programs.claims import require_unclaimed
from anel.programs.growth import must_go_on
from anel.programs.program import Language, Moment, Outcome, Program
from anel.programs.rows import Rows
from anel.storage.store import Record

STREAMS = "streams"
_COLUMNS = (Column("shard", "blob", "partition"), Column("entry", "blob", "clustering"))
_CELL = b"\0entry"  # On disk, like the three kinds of row: never change.
HEAD, _MARK, _RECORD = suffix_of(b"h"), b"m", b"r"
# Longer than any change that could still be appended.
_MARKS_LAST_MS = RETENTION_MS + 3_600_000
_HEAD_LASTS_MS = 366 * RETENTION_MS  # Longer than any reader stays away and then goes on.


class Append(msgspec.Struct, frozen=True, array_like=True, tag=0):
    """Appends changes, which must be in order for each item; the answer is empty.

    Attributes:
        restored_at: The `Table.restored_at` of their table.
    """

    changes: list[ItemChange]
    restored_at: int = 0


class ReadRecords(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """Reads up to `count` records from a number on, or from the oldest one if that is later."""

    shard: Shard
    start: int
    count: int


class Clear(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """Removes the changes up to a timestamp from a row's outbox, and returns the rest."""

    suffix: bytes
    up_to: int


class Erase(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """Deletes the records in the shard of a dropped table."""


class Keep(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """Writes an expiring row, for `anel.doors.kit.changes.outliving`."""

    suffix: bytes
    value: bytes
    expiry_ms: int


class Retire(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """Sets when the head expires, in a shard that gets no more records."""

    expiry_ms: int


class Records(msgspec.Struct, frozen=True, array_like=True):
    """The result of `ReadRecords`: consecutive changes of one shard.

    Attributes:
        first: The number of the first change, or where to continue if there is none.
        end: A lower bound for the number of the shard's next change.
        origin: The number at which the shard started, or started again without its earlier runs.
        expired: The bounds of the wanted numbers that have expired, in the first run that has any.
    """

    first: int
    end: int
    changes: list[ItemChange]
    origin: int
    expired: tuple[int, int] | None = None


class _Run(NamedTuple):
    first: int
    end: int
    last_ms: int


class _Head(NamedTuple):
    first: int
    end: int
    last_ms: int
    earlier: tuple[_Run, ...] = ()

    @property
    def runs(self) -> tuple[_Run, ...]:
        return (*self.earlier, _Run(self.first, self.end, self.last_ms))


_encode = msgspec.msgpack.encode
_decode_payload = msgspec.msgpack.Decoder(
    Append | ReadRecords | Clear | Erase | Keep | Retire
).decode
_decode_change = msgspec.msgpack.Decoder(ItemChange).decode
_decode_records = msgspec.msgpack.Decoder(Records).decode


def streams_table(ring: Ring) -> Table:
    return ring.own_table(AWS, STREAMS, TableDefinition(_COLUMNS, serial=True))


def shard_key(shard: Shard) -> bytes:
    return f"{shard.stream_id}/{shard.index}".encode()


def shard_program(
    table: Table, shard: Shard, request: Append | ReadRecords | Erase | Retire
) -> Program:
    key = shard_key(shard)
    prefix = prefix_of(table.id, murmur3_token(key), key)
    writes = not isinstance(request, ReadRecords)
    return Program(Language.STREAM, prefix, (), _encode(request), writes)


async def read_shard(ring: Ring, shard: Shard, start: int, count: int) -> Records:
    table = streams_table(ring)
    program = shard_program(table, shard, ReadRecords(shard, start, count))
    return _decode_records(await ring.run(table, program))


async def find_time(ring: Ring, shard: Shard, time_ms: int) -> int:
    """Return the number of the first record at or after `time_ms`, by binary search."""
    found = await read_shard(ring, shard, start=0, count=1)
    if not found.changes or found.changes[0].time_ms >= time_ms:
        return found.first
    low, high = found.first + 1, found.end
    while low < high:
        middle = (low + high) // 2
        found = await read_shard(ring, shard, middle, count=1)
        if found.changes and found.changes[0].time_ms >= time_ms and not found.expired:
            high = middle
        else:  # It is too early, or has just expired.
            low = middle + 1
    return low


@must_go_on  # A change that has committed must reach its stream.
def evaluate(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Evaluate a program; see `anel.programs.program.Evaluator`."""
    assert isinstance(rows, Rows)
    request = _decode_payload(payload)
    if isinstance(request, Append):
        return Outcome(b"", _append(request, rows, moment))
    if isinstance(request, Erase):
        return Outcome(b"", _erase(rows, moment))
    if isinstance(request, Keep):
        return Outcome(b"", ((request.suffix, _row(request.value, request.expiry_ms, moment)),))
    if isinstance(request, Retire):
        head = _value(rows.read(HEAD), moment)
        return Outcome(b"", ((HEAD, _row(head, request.expiry_ms, moment)),) if head else ())
    if isinstance(request, Clear):
        return _clear(request, rows.read(request.suffix), moment)
    return Outcome(_encode(_read(request, rows, moment)))


def _clear(clear: Clear, raw: bytes, moment: Moment) -> Outcome:
    outbox = outbox_in(raw)
    left = [change for change in outbox if change.stamp > clear.up_to]
    # Due indexes ignore the deletion of a partition, so an outbox below one must be cleared too.
    is_covered = not outbox and any(e.name == OUTBOX and e.value for e in row.decode(raw))
    is_changed = len(left) < len(outbox) or is_covered
    records = ((clear.suffix, outbox_row(left, moment)),) if is_changed else ()
    return Outcome(_encode(left), records)


def _erase(rows: Rows, moment: Moment) -> tuple[Record, ...]:
    """Delete all but the head, so that a restored table reuses no number that a reader holds."""
    if not (value := _value(rows.read(HEAD), moment)):
        return ()
    head = msgspec.msgpack.decode(value, type=_Head)
    deletion = encode_deletion(Deletion(moment.timestamp, moment.timestamp))
    emptied = _encode(_Head(head.end, head.end, head.last_ms))
    return (
        (range_deletion_suffix(HEAD[1:] + b"\0", b""), deletion),
        (HEAD, _row(emptied, moment.now_ms + _MARKS_LAST_MS, moment)),
    )


def _append(append: Append, rows: Rows, moment: Moment) -> tuple[Record, ...]:
    # A replacing restore truncates this table, also for streams that its backup lacks.
    restored_at = max(append.restored_at, rows.truncated_at)
    first, end, last_ms, earlier = _head(
        append.changes[0].feed.shard, rows, moment, restored_at
    )
    marks: dict[bytes, int] = {}
    records = []
    for change in append.changes:
        mark = _suffix(_MARK, blake2b(change.feed.key.json, digest_size=16).digest())
        appended = marks.get(mark) or int.from_bytes(_value(rows.read(mark), moment), "big")
        if change.stamp <= appended or change.time_ms + RETENTION_MS <= moment.now_ms:
            continue
        # Times never decrease, so records expire in the order of their numbers.
        last_ms = max(last_ms, change.time_ms)
        value = _encode(replace(change, time_ms=last_ms))
        records.append((record_suffix(end), _row(value, last_ms + RETENTION_MS, moment)))
        marks[mark] = change.stamp
        end += 1
    if not records:
        return ()
    since_ms = max(last_ms, moment.now_ms)
    for mark, stamp in marks.items():
        records.append(
            (mark, _row(stamp.to_bytes(8, "big"), since_ms + _MARKS_LAST_MS, moment))
        )
    head = _encode(_Head(first, end, last_ms, earlier))
    return (*records, (HEAD, _row(head, since_ms + _HEAD_LASTS_MS, moment)))


def _read(request: ReadRecords, rows: Rows, moment: Moment) -> Records:
    def is_retained(number: int) -> bool:
        return bool(_value(rows.read(record_suffix(number)), moment))

    runs = _head(request.shard, rows, moment).runs
    if len(runs) > 1 and runs[-1].first == runs[-1].end and request.start <= runs[-2].end:
        runs = runs[:-1]  # The shard's end jumps only with a record, so no reader seems to lag.
    expired, first, end = None, request.start, 0
    for run in runs:
        wanted = max(request.start, run.first)
        first, end = wanted, run.end
        if first < end and not is_retained(first):
            first += bisect_left(range(first, end), True, key=is_retained)
            expired = expired or (wanted, first)
        if first < end:
            break
    changes: list[ItemChange] = []
    size_bytes = 0
    end = min(first + request.count, end)
    for _, raw in rows.scan(record_suffix(first), record_suffix(max(first, end))):
        changes.append(_decode_change(_value(raw, moment)))
        if (size_bytes := size_bytes + len(raw)) >= DYNAMODB_PAGE_BYTES_MAX:
            break
    return Records(first, runs[-1].end, changes, runs[0].first, expired)


def _head(shard: Shard, rows: Rows, moment: Moment, restored_at: int = 0) -> _Head:
    if value := _value(rows.read(HEAD), moment):
        return msgspec.msgpack.decode(value, type=_Head)
    require_unclaimed(rows, "the stream")
    # An hour back, so that a reader whose leader's clock is ahead cannot skip the next records.
    start_ms = shard.enabled_ms if is_new(shard, moment.now_ms) else moment.now_ms - 3_600_000
    head = _Head(start_ms * 1000, start_ms * 1000, 0)
    return _with_new_run(head, moment.now_ms) if restored_at > head.first else head


def is_new(shard: Shard, now_ms: int) -> bool:
    """Return whether a shard without a head would start at its stream's first number."""
    return now_ms < shard.enabled_ms + RETENTION_MS


def numbers_in(head_row: bytes) -> Iterator[int]:
    """Yield the numbers of a shard's records, the newest first; some may have expired."""
    for run in reversed(_head_in(head_row).runs):
        yield from reversed(range(run.first, run.end))


def is_idle(head_row: bytes, now_ms: int) -> bool:
    """Return whether a shard's last record is so old that only its head is left."""
    return 0 < _head_in(head_row).last_ms <= now_ms - _MARKS_LAST_MS


def resumed_head(shard: Shard, head_row: bytes, now_ms: int) -> bytes:
    """Return a backup's head row with a new run; b"" stands for a shard that was never written."""
    start, expiry_ms = shard.enabled_ms * 1000, now_ms + _MARKS_LAST_MS
    head = _head_in(head_row) if head_row else _Head(start, start, 0)
    if head_row:
        expiry_ms = max(expiry_ms, *(each.expiry_ms for each in row.decode(head_row)))
    return _row(_encode(_with_new_run(head, now_ms)), expiry_ms, Moment(1, now_ms, 0))


def _with_new_run(head: _Head, now_ms: int) -> _Head:
    # A run is kept for as long as a head, which bounds their number by a year's restores.
    since_ms = now_ms - _HEAD_LASTS_MS
    earlier = [run for run in head.runs if run.first < run.end and run.last_ms > since_ms]
    first = max(now_ms * 1000, head.end)
    return _Head(first, first, head.last_ms, tuple(earlier or head.runs[:1]))


def _head_in(head_row: bytes) -> _Head:
    return msgspec.msgpack.decode(kept_value(head_row, 0), type=_Head)


def restarted_head(now_ms: int) -> bytes:
    """Return the head row of a shard that starts again, above all its earlier numbers."""
    head = _Head(now_ms * 1000, now_ms * 1000, 0)
    return _row(_encode(head), now_ms + _MARKS_LAST_MS, Moment(1, now_ms, 0))


def _suffix(kind: bytes, rest: bytes = b"") -> bytes:
    return suffix_of(kind + rest)


def record_suffix(number: int) -> bytes:
    return _suffix(_RECORD, number.to_bytes(8, "big"))


def kept_value(raw: bytes, now_ms: int) -> bytes:
    """Return the value in a raw row of this table, or b"" if it has expired."""
    cell = row.live(row.decode(raw), now_ms).cells.get((_CELL, b""))
    return b"" if cell is None else cell.value


def _value(raw: bytes, moment: Moment) -> bytes:
    return kept_value(raw, moment.now_ms)


def _row(value: bytes, expiry_ms: int, moment: Moment) -> bytes:
    return row.encode([row.expiring_cell(_CELL, value, moment.timestamp, expiry_ms)])
