"""The ring's log as programs on one Paxos partition: append, read entries, read the snapshot.

Each configuration (set of voters) has its own partition. It is a ring buffer of bounded size::

    head       the last index, a hash chain over all entries, the snapshot's index, a sealed flag
    slot k     the latest entry whose index is k modulo LOG_SLOTS
    snapshot   the state at the snapshot's index, which a proposer supplies from time to time

An append is a compare-and-set on the last index::

    DONE       the proposer knew the last entry, so its entry becomes the next one
    BEHIND     the proposer must read the missing entries, validate its entry again, and retry
    FULL       LOG_SLOTS / 2 entries follow the snapshot, so it must retry with a new snapshot

So every entry was built by a node that knew all earlier ones. An entry that names a new
configuration seals the partition against further appends.

Source: CORRECTNESS 20.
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
_GROUP = 8  # Slots that an append reads together; it divides LOG_SLOTS.


class LogOutcome(IntEnum):
    """The outcome of a log program. The numbers are sent between nodes: never change them."""

    DONE = 0
    BEHIND = 1
    FULL = 2
    SEALED = 3
    DIFFERENT = 4  # The proposer's log has diverged from this one, which is a bug.


class Head(msgspec.Struct, frozen=True, array_like=True):
    """The head row of a log partition.

    Attributes:
        last: The index of the last entry.
        digest: The hash chain over all entries up to `last`.
        base: The index of the snapshot, or the configuration's start if there is none.
        size: The bytes of the entries after `base`.
        is_sealed: Whether the last entry names a new configuration.
    """

    last: int
    digest: bytes
    base: int
    size: int = 0
    is_sealed: bool = False


class LogRequest(msgspec.Struct, frozen=True, array_like=True):
    """The payload of a log program.

    Attributes:
        start, digest: The index and the hash chain at which the configuration begins.
        known: The last index that the proposer knows. A read returns the entries after it.
        known_digest: For an append, the hash chain up to `known`.
        entry: The entry to append; empty for a read.
        snapshot: The state at `known`, if the append supplies one.
        is_snapshot: Whether this is a read of the snapshot instead of entries.
    """

    start: int
    digest: bytes
    known: int
    known_digest: bytes = b""
    entry: bytes = b""
    snapshot: bytes = b""
    is_snapshot: bool = False


class LogResult(msgspec.Struct, frozen=True, array_like=True):
    """The result of a log program.

    Attributes:
        verdict: A `LogOutcome`.
        head: The head after the program.
        entries: For a read, the entries after `known` that are still stored, in order.
        snapshot: For a read of the snapshot, the state at `head.base`; empty if there is none.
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
    """Return the suffix of the row that holds the entry with this index."""
    return _SLOT + bytes((index % LOG_SLOTS,))


def append(position: Position, entry: bytes, snapshot: bytes = b"") -> Program:
    """Return the program that appends an entry directly after `position`."""
    made = position.configuration
    request = LogRequest(
        made.start, made.digest, position.index, position.digest, entry, snapshot
    )
    # A proposer must read a row before it writes it. Naming eight slots at once lets seven
    # of eight appends use its cache.
    first = (position.index + 1) // _GROUP * _GROUP
    suffixes = [HEAD, *(slot_of(index) for index in range(first, first + _GROUP))]
    if snapshot:
        suffixes.append(SNAPSHOT)
    return _program(made, request, suffixes)


def read_entries(made: Configuration, after: int, count: int) -> Program:
    """Return the program that reads up to `count` entries after index `after`."""
    suffixes = [slot_of(index) for index in range(after + 1, after + 1 + count)]
    return _program(
        made, LogRequest(made.start, made.digest, after), [HEAD, *suffixes], writes=False
    )


def read_snapshot(made: Configuration) -> Program:
    """Return the program that reads a configuration's snapshot."""
    request = LogRequest(made.start, made.digest, 0, is_snapshot=True)
    return _program(made, request, [HEAD, SNAPSHOT], writes=False)


def _program(
    made: Configuration, request: LogRequest, suffixes: Iterable[bytes], *, writes: bool = True
) -> Program:
    payload = _encoder.encode(request)
    return Program(Language.LOG, made.prefix, tuple(suffixes), payload, writes)


def answer_of(data: bytes) -> LogResult:
    """Decode the result of a log program.

    Raises:
        CorruptData: The bytes are malformed.
    """
    try:
        return _answer_decoder.decode(data)
    except msgspec.DecodeError as error:
        raise CorruptData(f"an answer of the ring's log cannot be read: {error}") from error


def head_in(stored: bytes) -> Head | None:
    """Decode the head from its raw row, or return None if the row is empty."""
    value = _value(stored)
    try:
        return _head_decoder.decode(value) if value else None
    except msgspec.DecodeError as error:
        raise CorruptData(f"the head of the ring's log cannot be read: {error}") from error


def resumed_head(position: Position) -> tuple[bytes, bytes]:
    """Return the record with which the log of a lone voter goes on after its rows were lost.

    The log looks full, so the next append supplies a snapshot.
    """
    made = position.configuration
    head = Head(position.index, position.digest, made.start, LOG_WINDOW_BYTES_MAX + 1)
    return made.prefix + HEAD, row.encode([row.cell(_COLUMN, _encoder.encode(head), 1)])


def evaluate(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Evaluate a program; see `anel.programs.program.Evaluator`.

    A full disk refuses none of them: dropping a table or adding a node is how a ring gets room.

    Raises:
        CorruptData: The payload or a row cannot be read.
    """
    try:
        request = _request_decoder.decode(payload)
    except msgspec.DecodeError as error:
        raise CorruptData(f"a program of the ring's log cannot be read: {error}") from error
    head = head_in(rows[HEAD]) or Head(request.start, request.digest, request.start)
    if request.is_snapshot:
        return _told(LogResult(LogOutcome.DONE, head, [], _value(rows[SNAPSHOT])))
    if not request.entry:
        return _told(LogResult(LogOutcome.DONE, head, _entries(request, rows, head)))
    verdict = _judge(request, head)
    if verdict is not LogOutcome.DONE:
        return _told(LogResult(verdict, head))
    return _append(request, head, moment.timestamp)


def _entries(request: LogRequest, rows: Mapping[bytes, bytes], head: Head) -> list[bytes]:
    """Return the entries after `known`, or an empty list if the first has been overwritten."""
    found = []
    count = min(head.last - request.known, len(rows) - 1)
    if head.last - request.known > LOG_SLOTS:
        return []
    for index in range(request.known + 1, request.known + 1 + count):
        entry = _value(rows[slot_of(index)])
        if not entry:
            return []  # The entry belongs to an earlier configuration.
        found.append(entry)
    return found


def _judge(request: LogRequest, head: Head) -> LogOutcome:
    if not knows_all(request, head):
        return LogOutcome.BEHIND
    if request.known > head.last or request.known_digest != head.digest:
        return LogOutcome.DIFFERENT
    if head.is_sealed:
        return LogOutcome.SEALED
    is_long = head.last - head.base >= LOG_SLOTS // 2 or head.size > LOG_WINDOW_BYTES_MAX
    return LogOutcome.FULL if is_long and not request.snapshot else LogOutcome.DONE


def knows_all(request: LogRequest, head: Head) -> bool:
    """Return whether the proposer knows every decided entry."""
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
    return _told(LogResult(LogOutcome.DONE, after), records)


def _told(answer: LogResult, records: tuple[tuple[bytes, bytes], ...] = ()) -> Outcome:
    return Outcome(_encoder.encode(answer), records)


def _value(stored: bytes) -> bytes:
    return next((entry.value for entry in row.decode(stored)), b"") if stored else b""
