"""The language RESTORE_SWAP, and the claim with which a restore keeps clients out of an object.

A swap writes rows if some other rows of their partition are unchanged since they were read. The
whole protocol of claims is made of swaps (`anel.backup.restoring.claims`), so a request that is repeated or
arrives late writes nothing.

Source: CORRECTNESS 28; docs/design/backups.md#restoring-objects.
"""

from collections.abc import Mapping

import msgspec

from anel.data import row
from anel.data.mutation import ROW
from anel.data.types.scalars import BLOB
from anel.errors import CorruptData, RequestFailed
from anel.programs.program import Moment, Outcome, Veto
from anel.programs.restore import content, stamped
from anel.programs.rows import Rows
from anel.storage.store import Record


class Swap(msgspec.Struct, frozen=True, array_like=True):
    """The payload of a RESTORE_SWAP program. It is sent between nodes: only append fields.

    Attributes:
        seen: The suffixes of the rows that must be unchanged, each with its `version_of`.
        records: The rows to write in place of what is there; b"" deletes a row. Without any, the
            program only reads.
        not_after_ms: If not 0, nothing is written after this time.
    """

    seen: list[tuple[bytes, int]]
    records: list[Record] = []
    not_after_ms: int = 0


class Swapped(msgspec.Struct, frozen=True, array_like=True):
    """The result of a swap: whether it wrote, and the rows of `Swap.seen` as they are now."""

    is_done: bool
    rows: list[bytes]
    now_ms: int


def claim_row(name: bytes = b"") -> bytes:
    """Return the suffix of the claim on a partition, or on one name in a shared partition."""
    return ROW + BLOB.sort_key(b"!" + name)  # On disk: never change.


CLAIM = claim_row()


def version_of(raw: bytes) -> int:
    """Return a number that changes whenever a row of a serial table is written or deleted."""
    return row.stamp_of(raw) if raw else 0


def is_claim(raw: bytes) -> bool:
    """Return whether the raw row under a claim's suffix holds a claim."""
    return bool(raw) and content(raw) is not None


def require_unclaimed(rows: Rows, what: str) -> None:
    """Refuse a program on a partition that a restore is filling.

    A claimed object has no root row, so only a program that finds none needs to call this.
    """
    if is_claim(rows.read(CLAIM)):
        raise RequestFailed(f"{what} is being restored; `anel status` shows the restore")


def evaluate(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Evaluate a program; see `anel.programs.program.Evaluator`."""
    try:
        swap = msgspec.msgpack.decode(payload, type=Swap)
    except msgspec.DecodeError as error:
        raise CorruptData(f"the rows to restore cannot be read: {error}") from error
    is_late = 0 < swap.not_after_ms < moment.now_ms
    if is_late or not swap.records or not _is_unchanged(swap, rows):
        found = [rows[suffix] for suffix, _ in swap.seen]
        return Veto(msgspec.msgpack.encode(Swapped(False, found, moment.now_ms)))
    # A claim may always be written, so that a full ring can discard a restore.
    needs_room = any(raw and suffix[:2] != CLAIM[:2] for suffix, raw in swap.records)
    if isinstance(rows, Rows):  # A program names only so many rows.
        rows.overwrite(suffix for suffix, _ in swap.records)
    seen = dict(swap.seen)
    written = {
        suffix: _replacement(rows[suffix], raw, moment)
        for suffix, raw in swap.records
        # Deleting a row that is absent matters only as a fence against late swaps.
        if raw or suffix in seen or content(rows[suffix]) is not None
    }
    found = [written.get(suffix, rows[suffix]) for suffix, _ in swap.seen]
    answer = msgspec.msgpack.encode(Swapped(True, found, moment.now_ms))
    return Outcome(answer, tuple(written.items()), needs_room)


def _is_unchanged(swap: Swap, rows: Mapping[bytes, bytes]) -> bool:
    return all(version_of(rows[suffix]) == version for suffix, version in swap.seen)


def _replacement(old: bytes, new: bytes, moment: Moment) -> bytes:
    """Return the change that leaves a row with no cells but those of `new`."""
    now, had = moment.timestamp, content(old) or {}
    if not new:
        return row.encode([row.row_deletion(now, now)])
    if had.keys() <= (content(new) or {}).keys():
        return stamped(new, moment)
    return row.encode([row.row_deletion(now - 1, now), *row.decode(stamped(new, moment))])
