"""The language RESTORE: writes rows of a backup into a serial table, where they are missing.

Consensus orders all writes of a serial table, so the backup's timestamps cannot be kept. Each row
gets a new timestamp, as if a client had written it. A row that already exists is left alone,
which makes a restore idempotent.

::

    payload = records, as in `anel.programs.partition_rows.pack_records`
    answer  = written(4) same(4) kept(4)

Source: CORRECTNESS 15 to 18.
"""

import struct
from collections.abc import Mapping, Sequence
from struct import Struct
from typing import NamedTuple

from anel.data import row
from anel.errors import CorruptData
from anel.programs.partition_rows import pack_records, unpack_records
from anel.programs.program import Moment, Outcome
from anel.storage.store import Record

_ANSWER = Struct(">III")


class Restored(NamedTuple):
    """The result of a RESTORE program, as counts of rows.

    Attributes:
        written: Rows that were missing and have been written.
        same: Rows that already existed with the same content.
        kept: Rows that existed with other content, which was kept.
    """

    written: int = 0
    same: int = 0
    kept: int = 0


def payload_of(rows: Sequence[Record]) -> bytes:
    """Encode (suffix, raw row) pairs as the payload of a RESTORE program."""
    return pack_records(rows)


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
    if end != len(payload):
        raise CorruptData("the rows to restore have the wrong length")
    written = []
    same = kept = 0
    for suffix, value in given:
        present = content(rows[suffix], moment.now_ms - moment.skew_ms)
        if present is None and value[1] == row.SIMPLE:  # It is live, and need not be decoded.
            written.append((suffix, stamped(value, moment)))
        elif content(value, moment.now_ms) == present:
            same += 1
        elif present is not None:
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
