"""The ring's log as programs on a partition: append an entry, read entries or the snapshot.

A configuration's partition holds three kinds of row, so that it stays small for ever::

    head       last entry, digest over all, base of the snapshot, bytes since it, sealed or not
    slot k     the last entry whose index is k modulo LOG_SLOTS; the next one overwrites it
    snapshot   the state after the base, brought along by a proposer once in a while

    append(known, entry)   known is the last entry: there it stands, as the next one
                           known is less: BEHIND; whoever asked reads what it lacks, looks again
                           whether its entry still makes sense, and comes back
                           LOG_SLOTS / 2 entries since the base: FULL; come back with a snapshot

So an entry is decided only by who knew all entries before it. An entry that names another
configuration seals the partition: nothing is ever appended after it.

Pure, as every evaluator (`anel.programs.program`). Source: CORRECTNESS 20.
"""

from collections.abc import Iterable, Mapping
from enum import IntEnum

import msgspec

from anel.data import row
from anel.data.log_entry import (
    Configuration,
    EntryKind,
    Position,
    chained,
    decode_entry,
)
from anel.data.mutation import ROW
from anel.errors import CorruptData
from anel.limits import LOG_SLOTS, LOG_WINDOW_BYTES_MAX
from anel.programs.program import Language, Moment, Outcome, Program

HEAD = ROW + b"head"  # On disk since format 1, like the others: never change.
SNAPSHOT = ROW + b"snapshot"
_SLOT = ROW + b"entry"
_COLUMN = b"v"
_GROUP = 8  # Slots named together; LOG_SLOTS is a multiple.


class Verdict(IntEnum):
    """What came of a program. Between nodes since format 1: never renumber."""

    DONE = 0
    BEHIND = 1
    FULL = 2
    SEALED = 3
    DIFFERENT = 4  # The proposer's log is another one than this: a fault of ours.


class Head(msgspec.Struct, frozen=True, array_like=True):
    """How far the partition's log goes.

    Attributes:
        last: The index of the last entry.
        digest: Over all entries up to it.
        base: After which entry the snapshot is; the configuration's start while there is none.
        size: Bytes of the entries after it.
        is_sealed: The last entry names another configuration.
    """

    last: int
    digest: bytes
    base: int
    size: int = 0
    is_sealed: bool = False


class LogRequest(msgspec.Struct, frozen=True, array_like=True):
    """A program's payload.

    Attributes:
        start, digest: Of the configuration: where its partition begins.
        known: An append: the last entry that the proposer knows; a read: where to read from.
        known_digest: Over all entries up to `known`, of an append.
        entry: To append; empty for a read.
        snapshot: The state after `known`; empty for none.
        is_snapshot: A read of the snapshot, not of entries.
    """

    start: int
    digest: bytes
    known: int
    known_digest: bytes = b""
    entry: bytes = b""
    snapshot: bytes = b""
    is_snapshot: bool = False


class LogResult(msgspec.Struct, frozen=True, array_like=True):
    """A program's answer.

    Attributes:
        verdict: A `Verdict`.
        head: How far the log goes, this append included.
        entries: Of a read: those after `known` that are still there, in order.
        snapshot: Of a read of it: the state after `head.base`; empty for none.
    """

    verdict: int
    head: Head
    entries: list[bytes] = []
    snapshot: bytes = b""


_encoder = msgspec.msgpack.Encoder()
_request_decoder = msgspec.msgpack.Decoder(LogRequest)
_answer_decoder = msgspec.msgpack.Decoder(LogResult)
_head_decoder = msgspec.msgpack.Decoder(Head)


def slot_of(index: int) -> bytes:
    """Name the row that an entry lies in."""
    return _SLOT + bytes((index % LOG_SLOTS,))


def append(position: Position, entry: bytes, snapshot: bytes = b"") -> Program:
    """Make the program that appends an entry to the log as this node knows it."""
    made = position.configuration
    request = LogRequest(
        made.start, made.digest, position.index, position.digest, entry, snapshot
    )
    # A proposer must know the rows that it writes: so it reads for one entry of eight only.
    first = (position.index + 1) // _GROUP * _GROUP
    suffixes = [HEAD, *(slot_of(index) for index in range(first, first + _GROUP))]
    if snapshot:
        suffixes.append(SNAPSHOT)
    return _program(made, request, suffixes)


def read_entries(made: Configuration, after: int, count: int) -> Program:
    """Make the program that reads up to `count` entries after one."""
    suffixes = [slot_of(index) for index in range(after + 1, after + 1 + count)]
    return _program(
        made, LogRequest(made.start, made.digest, after), [HEAD, *suffixes], writes=False
    )


def read_snapshot(made: Configuration) -> Program:
    """Make the program that reads the snapshot."""
    request = LogRequest(made.start, made.digest, 0, is_snapshot=True)
    return _program(made, request, [HEAD, SNAPSHOT], writes=False)


def _program(
    made: Configuration, request: LogRequest, suffixes: Iterable[bytes], *, writes: bool = True
) -> Program:
    payload = _encoder.encode(request)
    return Program(Language.LOG, made.prefix, tuple(suffixes), payload, writes)


def answer_of(data: bytes) -> LogResult:
    """Read a program's answer.

    Raises:
        CorruptData: The bytes are none.
    """
    try:
        return _answer_decoder.decode(data)
    except msgspec.DecodeError as error:
        raise CorruptData(f"an answer of the ring's log cannot be read: {error}") from error


def head_in(stored: bytes) -> Head | None:
    """Read the head's row; None where there is none."""
    value = _value(stored)
    try:
        return _head_decoder.decode(value) if value else None
    except msgspec.DecodeError as error:
        raise CorruptData(f"the head of the ring's log cannot be read: {error}") from error


def evaluate(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Evaluate a program; see `anel.programs.program.Evaluator`.

    Raises:
        CorruptData: The payload or a row cannot be read.
    """
    try:
        request = _request_decoder.decode(payload)
    except msgspec.DecodeError as error:
        raise CorruptData(f"a program of the ring's log cannot be read: {error}") from error
    head = head_in(rows[HEAD]) or Head(request.start, request.digest, request.start)
    if request.is_snapshot:
        return _told(LogResult(Verdict.DONE, head, [], _value(rows[SNAPSHOT])))
    if not request.entry:
        return _told(LogResult(Verdict.DONE, head, _entries(request, rows, head)))
    verdict = _judge(request, head)
    if verdict is not Verdict.DONE:
        return _told(LogResult(verdict, head))
    return _append(request, head, moment.timestamp)


def _entries(request: LogRequest, rows: Mapping[bytes, bytes], head: Head) -> list[bytes]:
    """List the entries after `known` of those in the rows; older ones may be overwritten."""
    found = []
    count = min(head.last - request.known, len(rows) - 1)
    if head.last - request.known > LOG_SLOTS:
        return []
    for index in range(request.known + 1, request.known + 1 + count):
        entry = _value(rows[slot_of(index)])
        if not entry:
            return []  # From before this configuration.
        found.append(entry)
    return found


def _judge(request: LogRequest, head: Head) -> Verdict:
    if not knows_all(request, head):
        return Verdict.BEHIND
    if request.known > head.last or request.known_digest != head.digest:
        return Verdict.DIFFERENT
    if head.is_sealed:
        return Verdict.SEALED
    is_long = head.last - head.base >= LOG_SLOTS // 2 or head.size > LOG_WINDOW_BYTES_MAX
    return Verdict.FULL if is_long and not request.snapshot else Verdict.DONE


def knows_all(request: LogRequest, head: Head) -> bool:
    """Return whether the proposer knew all entries that are decided."""
    return request.known >= head.last


def _append(request: LogRequest, head: Head, timestamp: int) -> Outcome:
    last = head.last + 1
    after = Head(
        last,
        chained(head.digest, request.entry),
        head.last if request.snapshot else head.base,
        len(request.entry) + (0 if request.snapshot else head.size),
        decode_entry(request.entry).kind == EntryKind.CONFIGURATION,
    )
    changes = [(HEAD, _encoder.encode(after)), (slot_of(last), request.entry)]
    if request.snapshot:
        changes.append((SNAPSHOT, request.snapshot))
    records = tuple(
        (suffix, row.encode([row.cell(_COLUMN, value, timestamp)])) for suffix, value in changes
    )
    return _told(LogResult(Verdict.DONE, after), records)


def _told(answer: LogResult, records: tuple[tuple[bytes, bytes], ...] = ()) -> Outcome:
    return Outcome(_encoder.encode(answer), records)


def _value(stored: bytes) -> bytes:
    return next((entry.value for entry in row.decode(stored)), b"") if stored else b""
