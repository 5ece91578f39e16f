"""Replaces the values that deletions cover with tombstones, ahead of the purge.

A deleted value would stay on disk until every node has confirmed a purge. But a node may at any
time give a covered cell a tombstone with the cell's own timestamp. That changes nothing for
readers, replaces the value at once (rule 4), and reaches other replicas like any write.

Expired values cannot be erased like that, because one node alone cannot know that they are gone for
good. Its clock may be wrong; it may not have applied a PERSIST yet, which keeps the value's cell;
and the tombstone would beat a cell with the same timestamp and a later expiry on another replica.
In each case repair would spread the loss. Only a purge has the agreement that this takes.

Source: CORRECTNESS 1, 2, 4 and 31; docs/design/space.md#full-disks.
"""

from anel.data import row
from anel.limits import SMALL_WRITE_BYTES_MAX

_ERASED_BYTES_MIN = 32  # A shorter value takes hardly more than its tombstone.
_ISSUED = 1  # The same on all replicas, and early enough for any purge.


def erased(value: bytes, covered_to: int | None) -> bytes:
    """Return a row in which tombstones stand for the values that deletions cover."""
    if covered_to is None and value[1] == row.SIMPLE:
        return value
    entries = row.decode(value)
    live = row.live(entries, 0, covered_to).cells  # At the time 0 nothing has expired.
    tombstones = [
        row.tombstone(entry.name, entry.timestamp, _ISSUED, entry.path)
        for entry in entries
        if len(entry.value) >= _ERASED_BYTES_MIN and (entry.name, entry.path) not in live
    ]
    return row.merge(value, row.encode(tombstones)) if tombstones else value


def to_store(merged: bytes) -> bytes:
    """Return a merged record as it is stored: deleting a large row must not write it again."""
    if len(merged) > SMALL_WRITE_BYTES_MAX and row.is_deleted(merged):
        return erased(merged, None)
    return merged
