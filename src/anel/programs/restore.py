"""The language RESTORE: writes rows of a backup into a serial table, where they are missing.

Consensus orders all writes of a serial table, so the backup's timestamps cannot be kept. Each row
gets a new timestamp, as if a client had written it. A row that already exists is left alone,
which makes a restore idempotent.

A claimed table begins empty, and only clients delete from it. So a deleted row or a truncation there
proves that the claim has been released, and that the program is a late duplicate. It leaves such a
row alone, whatever the leader knows of the schema. No purge can remove the proof meanwhile, since a
purge waits for the requests in flight.

::

    payload = records [truncated_at(8)]    see `anel.programs.partition_rows.pack_records`; a claimed
                                           table's time of truncation follows
    answer  = written(4) same(4) kept(4)

Source: CORRECTNESS 15 to 18, and 28.
"""

import struct
from collections.abc import Mapping, Sequence
from struct import Struct
from typing import NamedTuple

from anel.data import row
from anel.data.schema.keyspace import Table
from anel.errors import CorruptData
from anel.programs.partition_rows import pack_records, unpack_records
from anel.programs.program import Moment, Outcome
from anel.programs.rows import Rows
from anel.storage.store import Record

_ANSWER = Struct(">III")
_TRUNCATED_AT = Struct(">q")


class Restored(NamedTuple):
    """The result of a RESTORE program, as counts of rows.

    Attributes:
        written: Rows that were missing and have been written.
        same: Rows that already existed with the same content.
        kept: Rows that existed with other content, or that a client deleted after the claim.
    """

    written: int = 0
    same: int = 0
    kept: int = 0


def payload_of(rows: Sequence[Record], *, claimed: Table | None = None) -> bytes:
    """Encode (suffix, raw row) pairs as a payload; `claimed` is their table, if it has a claim."""
    return pack_records(rows) + (_TRUNCATED_AT.pack(claimed.truncated_at) if claimed else b"")


def answer_of(answer: bytes) -> Restored:
    """Decode the result of a RESTORE program."""
    return Restored._make(_ANSWER.unpack(answer))


def evaluate(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Evaluate a program; see `anel.programs.program.Evaluator`.

    Raises:
        CorruptData: The payload or a row cannot be read.
    """
    try:
        given, end = unpack_records(payload, 0)
    except struct.error as error:
        raise CorruptData("the rows to restore are truncated") from error
    is_claimed = end + _TRUNCATED_AT.size == len(payload)
    if end != len(payload) and not is_claimed:
        raise CorruptData("the rows to restore have the wrong length")
    truncated_at = rows.truncated_at if isinstance(rows, Rows) else 0
    if is_claimed and truncated_at > _TRUNCATED_AT.unpack_from(payload, end)[0]:
        return Outcome(_ANSWER.pack(0, 0, len(given)))
    written = []
    same = kept = 0
    for suffix, value in given:
        present = content(rows[suffix], moment.now_ms - moment.skew_for(rows[suffix]))
        is_missing = not rows[suffix] if is_claimed else present is None
        if is_missing and value[1] == row.SIMPLE:  # It is live, and need not be decoded.
            written.append((suffix, stamped(value, moment)))
        elif content(value, moment.now_ms) == present:
            same += 1
        elif not is_missing:
            kept += 1
        else:
            written.append((suffix, stamped(value, moment)))
    return Outcome(
        _ANSWER.pack(len(written), same, kept), tuple(written), needs_room=bool(written)
    )


def content(raw: bytes, now_ms: int = 0) -> dict[tuple[bytes, bytes], object] | None:
    """Return a row's live cells without timestamps, or None if the row does not exist."""
    live = row.live(row.decode(raw), now_ms)
    if not live.exists:
        return None
    return {slot: (cell.value, cell.expiry_ms) for slot, cell in live.cells.items()}


def stamped(raw: bytes, moment: Moment) -> bytes:
    """Return a row with all its timestamps replaced by that of `moment`."""
    now = moment.timestamp
    if raw[1] == row.SIMPLE:
        return row.restamp(raw, now)
    return row.encode(
        entry._replace(timestamp=now, issued=now if entry.issued else 0)
        for entry in row.decode(raw)
    )
