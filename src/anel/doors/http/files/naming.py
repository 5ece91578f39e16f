"""The program language FILES: points a path at a file if the preconditions hold.

Part of this module runs at the leader.

::

    payload    empty: only read    else a `Change`
    answer     done(1) row         the path's row as it was before

Source: RFC 9110, section 13 (If-Match, If-None-Match); CORRECTNESS 15 to 18.
"""

from collections.abc import Mapping

import msgspec

from anel.data import row
from anel.errors import CorruptData, InvalidRequest
from anel.files.rows import ONLY_ROW, File, read_file, written
from anel.programs.program import Moment, Outcome

ANY = b"*"
_DONE, _REFUSED = b"\x01", b"\x00"


class Change(msgspec.Struct, frozen=True, array_like=True):
    """A conditional change of a path.

    Attributes:
        cells: The path's new columns; empty to delete it.
        matching: The current file must have one of these ETags; ANY matches every file.
        absent: The current file must have none of these ETags; with ANY it must not exist.
        not_after_ms: The end of the lease on the new version, or 0.
    """

    cells: dict[bytes, bytes]
    matching: tuple[bytes, ...] | None = None
    absent: tuple[bytes, ...] = ()
    not_after_ms: int = 0

    def allows(self, present: File | None) -> bool:
        """Return whether the conditions hold."""
        if present is None:
            return self.matching is None
        if ANY in self.absent or present.etag in self.absent:
            return False
        return self.matching is None or ANY in self.matching or present.etag in self.matching


_decoder = msgspec.msgpack.Decoder(Change)
encode = msgspec.msgpack.Encoder().encode


def evaluate(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Evaluate a program; see `anel.programs.program.Evaluator`.

    Raises:
        CorruptData: The payload or the row cannot be read.
    """
    raw = rows[ONLY_ROW]
    if not payload:
        return Outcome(_DONE + raw)
    try:
        change = _decoder.decode(payload)
    except msgspec.DecodeError as error:
        raise CorruptData(f"a change of a file's name cannot be read: {error}") from error
    if not change.allows(read_file(raw, moment.now_ms)):
        return Outcome(_REFUSED + raw)
    if 0 < change.not_after_ms < moment.now_ms:
        raise InvalidRequest("the upload took too long to end; nothing was done")
    at = moment.timestamp
    new = written(change.cells, at) if change.cells else row.encode([row.row_deletion(at, at)])
    return Outcome(_DONE + raw, ((ONLY_ROW, new),), needs_room=bool(change.cells))


def read_answer(answer: bytes, now_ms: int) -> tuple[bool, File | None]:
    """Return whether a change was applied, and the file that the path had before."""
    return answer[:1] == _DONE, read_file(answer[1:], now_ms)
