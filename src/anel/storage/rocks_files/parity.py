"""The parity of sstables, from which a salvage rebuilds one bad stripe of each.

::

    live/parity/NUMBER      xor(16 KiB) crc32c(4)*      of the table's stripes

Without it, nothing tells which keys a bad block had, so the older rows beneath that block are in
doubt too. A node never reads these files, and writes those that are missing.

Source: decision 0146.
"""

import errno
import os
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

from anel.limits import KIB
from anel.storage.parts.copies import check_inodes
from anel.storage.parts.folder import crc_of
from anel.storage.rocks_files.table_format import MAGIC
from anel.system.files import sync_file

PARITY = "parity"
STRIPE_BYTES = 16 * KIB  # Four sectors or a page of flash, and 0.2 % of a full table.
_CRC_BYTES = 4


def update_parity(live: Path, written_before_s: float, may_write: Callable[[], bool]) -> bool:
    """Remove the parity of deleted tables, and add that of others; return whether all have one."""
    (folder := live / PARITY).mkdir(exist_ok=True)
    names, present = sorted(os.listdir(live / "db")), sorted(os.listdir(folder))
    lacking = {name.removesuffix(".sst"): name for name in names if name.endswith(".sst")}
    for number in present:
        if lacking.pop(number, None) is None:
            (folder / number).unlink()
    for name in reversed(lacking.values()):  # The newest tables cover the most older rows.
        if not may_write():
            break
        with suppress(FileNotFoundError):  # A compaction has replaced it.
            if (table := live / "db" / name).stat().st_mtime < written_before_s:
                _write_parity(table, folder / table.stem)
    return not lacking


def _write_parity(table: Path, target: Path) -> None:
    xor, crcs, end = 0, [], b""
    with table.open("rb") as file:
        while stripe := file.read(STRIPE_BYTES):
            xor ^= int.from_bytes(stripe, "little")
            crcs.append(_crc(stripe))
            end = end[-len(MAGIC) :] + stripe[-len(MAGIC) :]
    if end.endswith(MAGIC):  # Otherwise RocksDB is still writing it.
        check_inodes(target.parent)
        new = target.with_suffix(".new")
        new.write_bytes(xor.to_bytes(STRIPE_BYTES, "little") + b"".join(crcs))
        sync_file(new)
        new.replace(target)


def rebuilt(table: Path) -> bytes | None:
    """Return a table's original bytes, if exactly one stripe is bad and its parity is sound."""
    if not (path := table.parent.with_name(PARITY) / table.stem).exists():
        return None
    parity, stripes = (
        b"".join(read_blocks(path, STRIPE_BYTES)),
        list(read_blocks(table, STRIPE_BYTES)),
    )
    crcs = [parity[at : at + _CRC_BYTES] for at in range(STRIPE_BYTES, len(parity), _CRC_BYTES)]
    if len(crcs) != len(stripes):
        return None
    bad = [at for at, stripe in enumerate(stripes) if _crc(stripe) != crcs[at]]
    if len(bad) != 1:
        return None
    (at,), xor = bad, 0
    for stripe in (parity[:STRIPE_BYTES], *stripes[:at], *stripes[at + 1 :]):
        xor ^= int.from_bytes(stripe, "little")
    stripes[at] = xor.to_bytes(STRIPE_BYTES, "little")[: len(stripes[at])]
    return b"".join(stripes) if _crc(stripes[at]) == crcs[at] else None


def read_blocks(path: Path, block_bytes: int) -> Iterator[bytes]:
    """Yield a file's blocks, with zeros for those that the disk cannot read."""
    size = path.stat().st_size
    with path.open("rb", buffering=0) as file:
        for at in range(0, size, block_bytes):
            try:
                file.seek(at)
                block = file.read(block_bytes)  # It may end early, at a bad sector.
            except OSError as error:
                if error.errno != errno.EIO:
                    raise
                block = b""
            yield block.ljust(min(block_bytes, size - at), b"\0")


def _crc(stripe: bytes) -> bytes:
    return crc_of(stripe).to_bytes(_CRC_BYTES)
