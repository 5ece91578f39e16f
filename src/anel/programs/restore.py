"""The language RESTORE: puts rows into a partition of a serial table where there are none.

Rows of a backup come back this way. Their old timestamps mean nothing to the rounds, which
order all that is written by ballots, so each row is written anew, as a client would. One that
is there stays as it is: it is newer, or the same restored before; so doing it twice is once.

    payload   = records, as in `anel.programs.partition_rows`
    answer    = written(4) same(4) kept(4)          how many were put, were there, differ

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
    """What became of rows.

    Attributes:
        written: There was none in their place.
        same: They were there already.
        kept: Others were in their place, and stay.
    """

    written: int = 0
    same: int = 0
    kept: int = 0


def payload_of(rows: Sequence[Record]) -> bytes:
    """Write a program's payload from (suffix, raw row) pairs."""
    return pack_records(rows)


def answer_of(answer: bytes) -> Restored:
    """Read a program's answer."""
    return Restored._make(_ANSWER.unpack(answer))


def evaluate(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Evaluate a program; see `anel.programs.program.Evaluator`.

    Raises:
        CorruptData: The payload or a row cannot be read.
    """
    try:
        given, end = unpack_records(payload, 0)
    except struct.error as error:
        raise CorruptData("the rows to restore end too early") from error
    if end != len(payload):
        raise CorruptData("the rows to restore do not add up")
    written = []
    same = kept = 0
    for suffix, value in given:
        present = content(rows[suffix], moment.now_ms - moment.skew_ms)
        if content(value, moment.now_ms) == present:
            same += 1
        elif present is not None:
            kept += 1
        else:
            written.append((suffix, stamped(value, moment)))
    return Outcome(_ANSWER.pack(len(written), same, kept), tuple(written))


def content(raw: bytes, now_ms: int = 0) -> object:
    """Return what a reader sees of a row, without its timestamps; None where there is none."""
    live = row.live(row.decode(raw), now_ms)
    if not live.exists:
        return None
    return {slot: (cell.value, cell.expiry_ms) for slot, cell in live.cells.items()}


def stamped(raw: bytes, moment: Moment) -> bytes:
    """Return a row as if all of it were written at a moment."""
    now = moment.timestamp
    return row.encode(
        entry._replace(timestamp=now, issued=now if entry.issued else 0)
        for entry in row.decode(raw)
    )
