"""What a power loss leaves of a store whose process was killed.

What had been synced stays. Of the rest, the disk has taken some sectors and not others, in any
order: each is there, is zero, or has what lay there before. That is done to

    each commit log    past its synced size
    the manifest       a change was being written: one like its last, not whole
    the sync marker    its newest slot, unless the file has only one
"""

import re
from collections.abc import Iterator
from pathlib import Path
from random import Random

from anel.storage.sync_marker import manifest_in_use, manifest_path

SECTOR = 512
HEADER, BLOCK = 7, 32 * 1024  # Of RocksDB's log format.


def lose_power(store: Path, synced: dict[str, int], random: Random) -> None:
    """Harm what was not synced.

    Args:
        store: The store's folder.
        synced: Bytes of each commit log that stay; RocksDB syncs some more by itself.
        random: Chance.
    """
    database = store / "live/db"
    manifest = manifest_path(database, manifest_in_use(database))
    logs = sorted(database.glob("*.log"))
    for log in logs:
        if log is logs[-1] or not _is_closed_and_synced(log, manifest):
            _tear(log, min(synced.get(log.name, 0), log.stat().st_size), random)
    if random.random() < 0.5:
        _tear_change(manifest, random)
    if random.random() < 0.3:
        _tear_marker(store / "live/synced")


def _is_closed_and_synced(log: Path, manifest: Path) -> bool:
    """Return whether the manifest has a log's synced size: tag 8199, length, number, tag 2."""
    number = _varint(int(log.stem))
    return (
        re.search(b"\x87\x40." + re.escape(number) + b"\x02", manifest.read_bytes(), re.S)
        is not None
    )


def _varint(number: int) -> bytes:
    encoded = b""
    while number > 127:
        encoded += bytes([number & 127 | 128])
        number >>= 7
    return encoded + bytes([number])


def _tear(path: Path, synced: int, random: Random) -> None:
    """Leave of a file's sectors past its synced size some whole, some zero, some stale."""
    data = bytearray(path.read_bytes())
    unit = random.choice([SECTOR, 8 * SECTOR])
    whole = random.choice([0.0, 0.5, 0.9])
    end = random.choice([synced, len(data), random.randint(synced, len(data))])
    at = synced
    while at < end:
        until = min(end, at - at % unit + unit)
        if random.random() >= whole:
            other = random.randrange(0, until, unit) + at % unit  # Sectors never shift.
            stale = data[other : other + until - at] if random.random() < 0.5 else b""
            data[at:until] = stale.ljust(until - at, b"\0")
        at = until
    path.write_bytes(data[:end])


def _tear_change(manifest: Path, random: Random) -> None:
    """Begin to write a change of one or two records to the manifest."""
    data = manifest.read_bytes()
    records = list(_records(data))
    change = data[records[-random.randint(1, 2)] :]
    if len(data) % BLOCK + len(change) > BLOCK:
        return  # Its records would have another form.
    first = HEADER + int.from_bytes(change[4:6], "little")
    while True:
        manifest.write_bytes(data + change)
        _tear(manifest, len(data), random)
        if manifest.read_bytes()[len(data) :][:first] != change[:first]:
            return


def _records(data: bytes) -> Iterator[int]:
    at = 0
    while at < len(data):
        yield at
        at += HEADER + int.from_bytes(data[at + 4 : at + 6], "little")
        if BLOCK - at % BLOCK < HEADER:
            at += BLOCK - at % BLOCK


def _tear_marker(path: Path) -> None:
    data = bytearray(path.read_bytes())
    if len(data) > SECTOR:
        newest = max((0, SECTOR), key=lambda at: data[at + 8 : at + 16])
        data[newest + 20 : newest + 30] = bytes(10)
        path.write_bytes(data)
