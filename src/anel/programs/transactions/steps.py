r"""The steps of a transaction, as programs of the language TRANSACTION.

An attempt's *record* is the hidden cell `\0record` in the static row of a partition of its own.
There is no BEGIN: the first step that reaches the record creates it, even if that step aborts the
attempt. All records but committed ones expire, and a truncation removes them. An attempt may
therefore commit only while a record of its abort would still be there.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import IntEnum
from itertools import starmap

import msgspec
from msgspec.structs import replace

from anel.data import row
from anel.data.mutation import STATIC, restamp_record, stamp_of_record
from anel.data.packed_hashes import counted_size
from anel.derived.due_index import due_cell
from anel.limits import RESP_NAMED_BYTES_MAX
from anel.programs.growth import judged
from anel.programs.program import Evaluator, Language, Moment, Outcome, Program, Veto
from anel.programs.rows import Rows
from anel.programs.transactions.locks import (
    Attempt,
    Lock,
    LockedError,
    lock_in,
    locked,
    require_unlocked,
    unlocked,
)
from anel.storage.store import Record

RECORD = b"\0record"  # On disk: never change.
LEASE_MS = 1_000  # An attempt that was not renewed for this long may be aborted by the sweeper.
COMMIT_WITHIN_MS = 30_000
_RECORD_LASTS_MS = 2 * COMMIT_WITHIN_MS  # The other half allows for clocks that differ.

_FINISHED_BYTES_PER_MS = 1_000  # A slow pace, by which the sweeper leaves a large commit alone.
_ROW_BYTES = 64  # Of a small row with its suffix.

Writes = msgspec.Raw
"""The rows for one partition, encoded. They can be megabytes, and only FINISH looks inside."""
NO_WRITES = Writes(b"\x90")  # The empty list.

type Call = tuple[int, bytes]
"""The language and payload of a door's program."""


class State(IntEnum):
    """What became of an attempt. On disk and between nodes: never renumber."""

    OPEN = 0
    COMMITTED = 1
    DONE = 2  # Committed, and every partition has finished.
    ABORTED = 3
    FORGOTTEN = 4  # Never stored: its record may have expired, or have been truncated.


class Status(msgspec.Struct, frozen=True, array_like=True):
    """The content of an attempt's record, which is also the result of each step on it.

    Attributes:
        locks: For a committed attempt, the stamp of each lock by partition prefix.
        lease_ms: For an open attempt, the wall-clock time until which the sweeper leaves it alone.
        writes: For a committed attempt, the rows that its coordinator computed, by partition
            prefix.
    """

    attempt: Attempt
    state: State
    locks: dict[bytes, int] = {}
    lease_ms: int = 0
    writes: dict[bytes, Writes] = {}


class Result(msgspec.Struct, frozen=True, array_like=True):
    """The answer of LOCK, READ and USE.

    Attributes:
        answers: The results of the door's programs.
        stamp: The new lock's stamp; for READ, the version of the rows read.
        younger: Set instead if a younger attempt holds the lock, which the caller should wound.
        is_lost: Set instead if USE finds that the attempt was wounded.
        size_bytes: What Redis's programs have loaded, or have answered if that is more.
        is_withheld: That size exceeds the step's `bytes_max`, so the step has done nothing else.
    """

    answers: list[bytes] = []
    stamp: int = 0
    younger: Attempt | None = None
    is_lost: bool = False
    size_bytes: int = 0
    is_withheld: bool = False


class _Step(msgspec.Struct, frozen=True, array_like=True):
    pass


class Read(_Step, frozen=True, tag=0):
    """Run programs that write nothing, and report the version of what they read."""

    calls: list[Call]
    bytes_max: int = RESP_NAMED_BYTES_MAX


class TakeLock(_Step, frozen=True, tag=1):
    """The LOCK step: take a partition's lock, run `calls`, and keep their writes as an intent.

    If the partition is locked, the step waits for an older holder. A younger holder is reported to
    the caller, unless it is the one that the caller has already `wounded`.
    """

    attempt: Attempt
    calls: list[Call]
    wounded: Attempt | None = None
    lease_ms: int = LEASE_MS
    bytes_max: int = RESP_NAMED_BYTES_MAX


class Use(_Step, frozen=True, tag=7):
    """Run programs that write nothing on a partition that the attempt has locked."""

    attempt: Attempt
    calls: list[Call]
    bytes_max: int = RESP_NAMED_BYTES_MAX


class Finish(_Step, frozen=True, tag=2):
    """The FINISH step: release the attempt's lock on a partition.

    If the lock's stamp equals `committed_stamp`, the lock's intent is applied first.

    Attributes:
        writes: The record's rows for this partition, which take the place of an intent.
    """

    attempt: Attempt
    committed_stamp: int | None
    writes: Writes = NO_WRITES


class Renew(_Step, frozen=True, tag=3):
    """Extend the lease of an open attempt."""

    attempt: Attempt


class Commit(_Step, frozen=True, tag=4):
    """The DECIDE step that commits an attempt.

    With empty `locks`, nothing is written, and the step only confirms that no lock was lost.
    """

    attempt: Attempt
    locks: dict[bytes, int]
    writes: dict[bytes, Writes] = {}


class Abort(_Step, frozen=True, tag=5):
    """The DECIDE step that aborts an attempt, unless it has committed.

    Attributes:
        if_expired: Abort only if the attempt's lease has expired. The sweeper sets this; a wound
            does not.
    """

    attempt: Attempt
    if_expired: bool


class Close(_Step, frozen=True, tag=6):
    """The CLOSE step: mark a committed attempt's record as done, so that it can expire."""

    attempt: Attempt


type RecordStep = Renew | Commit | Abort | Close
type Step = Read | TakeLock | Use | Finish | RecordStep

_encode = msgspec.msgpack.encode
_decode_step = msgspec.msgpack.Decoder(Step).decode
_decode_writes = msgspec.msgpack.Decoder(list[Record]).decode
decode_status = msgspec.msgpack.Decoder(Status).decode
decode_result = msgspec.msgpack.Decoder(Result).decode


def encode_writes(records: Sequence[Record]) -> Writes:
    """Encode the rows that a coordinator has computed for one partition."""
    return Writes(_encode(records))


def program_of(step: Step, prefix: bytes, suffixes: tuple[bytes, ...] = ()) -> Program:
    """Return the program that runs a step on a partition; `suffixes` are those of its calls."""
    writes = not isinstance(step, Read)
    return Program(Language.TRANSACTION, prefix, suffixes, _encode(step), writes)


def status_in(value: bytes) -> Status | None:
    """Decode the transaction record in a raw row, or return None if the row holds none.

    An expired record is still returned until it is purged.
    """
    cell = row.live(row.decode(value), now_ms=0).cells.get((RECORD, b""))
    return None if cell is None else decode_status(cell.value)


def evaluate(
    evaluators: Mapping[Language, Evaluator],
    payload: bytes,
    rows: Mapping[bytes, bytes],
    moment: Moment,
) -> Outcome:
    """Evaluate one step; `evaluators` run the doors' programs within LOCK, READ and USE.

    Full disks may refuse those programs, but no step: a transaction that has its locks always ends.
    """
    assert isinstance(rows, Rows)
    step: Step = _decode_step(payload)
    match step:
        case Read():
            require_unlocked(rows)
            answers, _ = _run(evaluators, step.calls, rows, moment)
            return _answer(step, rows, answers, version_of(rows))
        case TakeLock():
            return _lock(evaluators, step, rows, moment)
        case Use():
            held = lock_in(rows.read(STATIC))
            if held is None or held.attempt != step.attempt:
                return Veto(_encode(Result(is_lost=True)))
            answers, _ = _run(evaluators, step.calls, rows, moment)
            return _answer(step, rows, answers, held.stamp)
        case Finish():
            return _finish(step, rows, moment)
        case _:
            return _update_record(step, rows, moment)


def version_of(rows: Rows) -> int:
    """Return a number that changes with any row that was read.

    The greatest timestamp alone would not do: a row from the future would hide its neighbours.
    """
    stamps = sum(row.stamp_of(raw) for raw in rows.values() if raw)
    return (rows.newest + stamps + rows.truncated_at) % (1 << 63)


def _run(
    evaluators: Mapping[Language, Evaluator], calls: list[Call], rows: Rows, moment: Moment
) -> tuple[list[bytes], list[Record]]:
    outcomes = [
        judged(evaluators[Language(language)], each, rows, moment) for language, each in calls
    ]
    records = [record for outcome in outcomes for record in outcome.records]
    return [outcome.answer for outcome in outcomes], records


def _answer(
    step: Read | TakeLock | Use,
    rows: Rows,
    answers: list[bytes],
    stamp: int,
    records: tuple[Record, ...] = (),
) -> Outcome:
    """Return a step's outcome, or only its size if that is more than its coordinator allows."""
    size_bytes = 0
    if any(language == Language.RESP for language, _ in step.calls):
        size_bytes = max(sum(map(counted_size, rows.values())), sum(map(len, answers)))
    if size_bytes > step.bytes_max:
        return Veto(_encode(Result(size_bytes=size_bytes, is_withheld=True)))
    result = Result(answers, stamp, size_bytes=size_bytes)
    return Outcome(_encode(result), records, needs_room=False)


def _lock(
    evaluators: Mapping[Language, Evaluator], step: TakeLock, rows: Rows, moment: Moment
) -> Outcome:
    attempt, held = step.attempt, lock_in(rows.read(STATIC))
    if held is not None:
        if attempt.priority < held.attempt.priority and held.attempt != step.wounded:
            return Veto(_encode(Result(younger=held.attempt)))
        raise LockedError(attempt.priority)
    answers, intent = _run(evaluators, step.calls, rows, moment)
    # The lease counts from the attempt's start. Counted from now, each attempt that a dead node
    # left in the queue would hold the partition for another second.
    record = locked(Lock(attempt, moment.timestamp, intent), attempt.began_ms + step.lease_ms)
    return _answer(step, rows, answers, moment.timestamp, (record,))


def _finish(step: Finish, rows: Rows, moment: Moment) -> Outcome:
    held = lock_in(rows.read(STATIC))
    if held is None or held.attempt != step.attempt:
        return Outcome(b"")
    now, planned = moment.timestamp, held.stamp
    rows.step(len(step.writes) // _ROW_BYTES)
    writes = _decode_writes(step.writes)
    intent = (writes or held.intent) if held.stamp == step.committed_stamp else []
    if writes:
        # The coordinator's stamp is above all rows that it read, and so must this one be.
        planned = 0
        for record in writes:
            rows.step()
            planned = max(planned, stamp_of_record(*record))
        rows.newest = max(rows.newest, planned)
    # A purge may have passed the time of the LOCK, so the rows are stamped as written now.
    records = []
    for record in _shifted(intent, planned, now):
        rows.step()
        records.append(record)
    return Outcome(b"", (*records, unlocked(now)), needs_room=False)


def committed_rows(lock: Lock, writes: Writes) -> list[Record]:
    """Return the rows that FINISH would write for a committed lock.

    This is for code that reads stores offline, where no ring can run the step.
    """
    records = _decode_writes(writes)
    planned = max(starmap(stamp_of_record, records), default=lock.stamp)
    now = max(planned, lock.stamp) + 1
    return [*_shifted(records or lock.intent, planned, now), unlocked(now)]


def _shifted(records: Iterable[Record], planned: int, now: int) -> Iterator[Record]:
    for suffix, value in records:
        stamp = stamp_of_record(suffix, value) + now - planned
        yield suffix, restamp_record(suffix, value, stamp, now)


def _update_record(step: RecordStep, rows: Rows, moment: Moment) -> Outcome:
    attempt = step.attempt
    before = status_in(rows.read(STATIC)) or Status(attempt, State.OPEN)
    after = next_status(step, before, moment.now_ms, rows.truncated_at)
    # Only a recovery, which asks with `Abort`, needs to be sent the writes.
    answer = _encode(after if isinstance(step, Abort) else replace(after, writes={}))
    if after == before or after.state is State.FORGOTTEN:
        return Outcome(answer)
    return Outcome(answer, ((STATIC, _record_row(after, moment)),), needs_room=False)


def next_status(step: RecordStep, status: Status, now_ms: int, truncated_at: int = 0) -> Status:
    """Return a record's status after a step.

    For an attempt that has no record yet, pass an OPEN status without a lease.
    """
    attempt = step.attempt
    if isinstance(step, Close):
        return Status(attempt, State.DONE) if status.state is State.COMMITTED else status
    if status.state in (State.COMMITTED, State.DONE):
        return status
    if isinstance(step, Abort):
        is_leased = now_ms < status.lease_ms and not attempt.is_from_the_future(now_ms)
        is_spared = step.if_expired and is_leased
        return status if is_spared else Status(attempt, State.ABORTED)
    if now_ms > attempt.began_ms + COMMIT_WITHIN_MS or attempt.stamp <= truncated_at:
        # Even a record of an abort proves nothing by now: it may have been written for a delayed
        # lock, after the record of a commit had expired.
        return Status(attempt, State.FORGOTTEN)
    if status.state is State.ABORTED:
        return status
    if isinstance(step, Renew):
        return Status(attempt, State.OPEN, lease_ms=now_ms + LEASE_MS)
    state = State.COMMITTED if step.locks else State.DONE
    return Status(attempt, state, step.locks, writes=step.writes)


def _record_row(status: Status, moment: Moment) -> bytes:
    now, value = moment.timestamp, _encode(status)
    if status.state is State.COMMITTED:
        due_ms = moment.now_ms + max(LEASE_MS, len(value) // _FINISHED_BYTES_PER_MS)
        return row.encode([row.cell(RECORD, value, now), due_cell(due_ms, now)])
    expiry_ms = max(moment.now_ms, status.attempt.began_ms) + _RECORD_LASTS_MS
    return row.encode([row.expiring_cell(RECORD, value, now, expiry_ms), due_cell(None, now)])
