"""Computes what a purge leaves of a row, so that replicas agree and no deleted data reappears.

A purge goes by issue times, not by timestamps. Everything issued up to its instant has reached
all replicas, and anything issued later is kept, whatever it covers::

    deletion, tombstone    removed if issued up to the instant
    expired cell           likewise, if it also expired by then
    covered data           removed with its deletion; tombstones and expiring cells issued after
                           the instant stay, because they may hide data on other replicas

Source: CORRECTNESS 2, 4 and 8.
"""

from anel.data import row
from anel.data.row import BIAS, Entry, Kind

NEVER_DUE = BIAS  # Later than any instant.
_NEVER = -BIAS - 1
_DELETIONS = (Kind.ROW_DELETION, Kind.COLLECTION_DELETION, Kind.TOMBSTONE)
_PLAIN = (Kind.CELL, Kind.LIVENESS)


def purged(value: bytes, instant: int, covered_to: int | None = None) -> bytes:
    """Return what a purge leaves of a stored row; b"" if it is removed entirely.

    Args:
        instant: Every replica has all writes issued up to this time, in microseconds.
        covered_to: The greatest timestamp of the partition and range tombstones that cover the
            row and that this purge removes, or None.
    """
    if covered_to is None and value[1] == row.SIMPLE:
        return value
    entries = row.decode(value)
    floor = _NEVER if covered_to is None else covered_to
    collections: dict[bytes, int] = {}
    for entry in entries:
        if entry.issued <= instant:
            if entry.kind is Kind.ROW_DELETION:
                floor = max(floor, entry.timestamp)
            elif entry.kind is Kind.COLLECTION_DELETION:
                collections[entry.name] = max(
                    entry.timestamp, collections.get(entry.name, _NEVER)
                )
    kept = [
        entry
        for entry in entries
        if not _goes(entry, instant, max(floor, collections.get(entry.name, _NEVER)))
    ]
    return value if len(kept) == len(entries) else row.encode(kept)


def _goes(entry: Entry, instant: int, floor: int) -> bool:
    if entry.kind in _PLAIN:
        return entry.timestamp <= floor
    if entry.issued > instant:
        return False
    return (
        entry.kind in _DELETIONS
        or entry.timestamp <= floor
        or entry.expiry_ms * 1000 <= instant
    )


def due_at(value: bytes) -> int:
    """Return an instant before which no purge changes a row that no tombstone covers."""
    if value[1] == row.SIMPLE:
        return NEVER_DUE
    instants = (
        entry.issued if entry.kind in _DELETIONS else entry.expiry_ms * 1000
        for entry in row.decode(value)
        if entry.kind not in _PLAIN
    )
    return min(instants, default=NEVER_DUE)


def is_purgeable(value: bytes) -> bool:
    """Return whether a row has something that a later purge may remove."""
    return due_at(value) != NEVER_DUE
