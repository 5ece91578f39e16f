"""Reads the writes in RocksDB's commit logs, and finds where a power loss has torn them.

A write is one record of the log format, or several if it crosses the end of a block::

    write = sequence(8) count(4) change...      change = tag(1) [family] (size string)...

A checksum covers one record, so some tears leave every checksum valid. A log may lose its last
writes while the next log keeps its own, and RocksDB then reads on across the gap. A stale sector
may hold an earlier write, or the end of one, and RocksDB then refuses the store. These tears show
because each write continues the sequence numbers of the one before it.

Source: RocksDB 9.8 (db/write_batch.cc, DBImpl::RecoverLogFiles); CORRECTNESS 6.
"""

from collections.abc import Iterator, Sequence
from pathlib import Path
from struct import Struct

from anel.storage.rocks_files.log_format import BROKEN, FIRST, LAST, WHOLE, records
from anel.system.paths import matching

_WRITE_HEADER = Struct("<QI")
# By the tag of a change: whether it names a column family, and its number of strings.
_CHANGES = {
    0: (False, 1),  # A deletion.
    1: (False, 2),  # A put.
    15: (False, 2),  # The deletion of a range.
    4: (True, 1),
    5: (True, 2),
    14: (True, 2),
}


def commit_logs(database: Path) -> list[Path]:
    """Return the commit logs in a folder, oldest first."""
    logs = (log for log in matching(database, "*.log") if log.stem.isdecimal())
    return sorted(logs, key=lambda log: int(log.stem))


def torn_logs(logs: Sequence[Path], synced: int) -> dict[Path, int]:
    """Return the logs that are torn, each with the size of its intact writes.

    A gap between two logs counts against the older one. The newer one must stay whole, because
    the older one may be obsolete, and only RocksDB knows that.

    Args:
        synced: The last sequence number that is known to be synced. Only later writes are parsed.
    """
    torn: dict[Path, int] = {}
    older: tuple[Path, int] | None = None
    expected = None
    for log in logs:
        size = changes = 0
        for write, end in _writes(log):
            if len(write) < _WRITE_HEADER.size:
                torn[log] = size
                break
            sequence, count = _WRITE_HEADER.unpack_from(write)
            # After a recovery, a log begins with an empty write, whose number may lie behind.
            if (changes and sequence != expected) or (
                sequence > synced and not _is_well_formed(write, count)
            ):
                torn[log] = size
                break
            if older and not size and sequence != expected:
                torn.setdefault(*older)
            size, changes, expected = end, changes + count, sequence + count
        older = log, size
    return torn


def _writes(log: Path) -> Iterator[tuple[bytes, int]]:
    """Yield each write and the offset of the next one. An invalid header yields no bytes."""
    fragments: list[bytes] = []
    for kind, payload, end in records(log):
        if kind in (WHOLE, BROKEN):
            yield payload, end
        elif kind == FIRST:
            fragments = [payload]
        else:
            fragments.append(payload)
            if kind == LAST:
                yield b"".join(fragments), end
                fragments = []


def _is_well_formed(write: bytes, count: int) -> bool:
    try:
        ends = [_WRITE_HEADER.size, *(end for _, _, end in _changes(write))]
    except IndexError:
        return False
    return len(ends) - 1 == count and ends[-1] == len(write)


def keys_in(write: bytes) -> Iterator[bytes]:
    """Yield the keys of the first column family that a write puts or deletes."""
    return (key for tag, key, _ in _changes(write) if tag <= 1)


def _changes(write: bytes) -> Iterator[tuple[int, bytes, int]]:
    """Yield the tag, the key and the end of each change."""
    at = _WRITE_HEADER.size
    while at < len(write) and (tag := write[at]) in _CHANGES:
        has_family, strings = _CHANGES[tag]
        size, start = read_varint(write, at + 1 + has_family)
        key, at = write[start : start + size], start + size
        if strings == 2:
            at = sum(read_varint(write, at))
        yield tag, key, at


def read_varint(data: bytes, at: int) -> tuple[int, int]:
    """Return the number at an offset, and its end."""
    number = shift = 0
    while data[at] >= 0x80 and shift < 63:
        number, shift, at = number | (data[at] & 0x7F) << shift, shift + 7, at + 1
    return number | data[at] << shift, at + 1
