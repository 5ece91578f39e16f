"""The parity of sstables, from which a salvage rebuilds one bad stripe of each.

::

    live/parity/NUMBER      xor(16 KiB) crc32c(4)*      of the table's stripes

Without it, nothing tells which keys a bad block had, so the older rows beneath that block are in
doubt too. A node writes the files that are missing, and its scrub compares the tables with them.

Source: docs/design/backups.md#salvage.
"""

import errno
import logging
import os
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial, reduce
from operator import xor as xor_of
from pathlib import Path
from typing import BinaryIO

from anel.limits import KIB
from anel.storage.integrity.failures import with_rereads
from anel.storage.layout.file_names import DATABASE, PARITY
from anel.storage.parts.copies import check_inodes
from anel.storage.parts.folder import crc_of
from anel.storage.rocks_files.table_format import MAGIC
from anel.system.files import sync_file, sync_folder
from anel.system.paths import exists, matching

STRIPE_BYTES = 16 * KIB  # Four sectors or a page of flash, and 0.2 % of a full table.
_CRC_BYTES = 4
_WRITING_S_MAX = 600  # No flush or compaction leaves its table untouched for so long.

_log = logging.getLogger("anel.storage")


def update_parity(live: Path, written_before_s: float, may_write: Callable[[], bool]) -> bool:
    """Remove the parity of deleted tables, and add that of others; return whether all have one."""
    (folder := live / PARITY).mkdir(exist_ok=True)
    names, present = sorted(os.listdir(live / DATABASE)), sorted(os.listdir(folder))
    lacking = {name.removesuffix(".sst"): name for name in names if name.endswith(".sst")}
    for number in present:
        if lacking.pop(number, None) is None:
            (folder / number).unlink()
    for name in reversed(lacking.values()):  # The newest tables cover the most older rows.
        if not may_write():
            break
        with suppress(FileNotFoundError):  # A compaction has replaced it.
            table = live / DATABASE / name
            overdue_s = written_before_s - table.stat().st_mtime
            if overdue_s > 0 and (parity := _parity_of(table, overdue_s)) is not None:
                check_inodes(folder)
                (new := folder / f"{table.stem}.new").write_bytes(parity)
                sync_file(new)
                new.replace(folder / table.stem)
    return not lacking


def remove_stale_parity(live: Path) -> None:
    """Call this before RocksDB opens, since it may reuse the numbers of files that it has deleted."""
    tables = {it.stem for it in matching(live, f"{DATABASE}/*.sst")}
    if stale := [it for it in matching(live, f"{PARITY}/[0-9]*") if it.name not in tables]:
        for path in stale:
            path.unlink(missing_ok=True)
        sync_folder(live / PARITY)


def _parity_of(table: Path, overdue_s: float) -> bytes | None:
    """Return None while RocksDB is writing a table, and b"" if the table is damaged already."""
    xor, crcs, end = 0, [], b""
    try:
        with table.open("rb") as file:
            while stripe := file.read(STRIPE_BYTES):
                xor ^= int.from_bytes(stripe, "little")
                crcs.append(_crc(stripe))
                end = end[-len(MAGIC) :] + stripe[-len(MAGIC) :]
            file.seek(0)
            # Otherwise one bad read would make the scrub take a sound table for damaged.
            if _crcs_in(file) != b"".join(crcs):
                return None
    except OSError as error:
        if error.errno != errno.EIO:
            raise
    else:
        if end.endswith(MAGIC):
            return xor.to_bytes(STRIPE_BYTES, "little") + b"".join(crcs)
        if overdue_s < _WRITING_S_MAX:
            return None
    _log.warning("%s gets no parity, because it cannot be read to its end", table)
    return b""


def differs_from_parity(table: Path, file: BinaryIO, size_bytes: int) -> bool:
    """Read a table's file, and return whether it has changed since it got its parity.

    A parity that is damaged itself is removed, so that it is written again. So is one of which no
    stripe matches: it may be that of another table, and RocksDB finds such damage by itself.
    """
    crcs, path = _crcs_in(file), table.parent.with_name(PARITY) / table.stem
    try:
        parity = path.read_bytes()
    except FileNotFoundError:
        return False
    except OSError as error:
        if error.errno != errno.EIO:
            raise
        parity = b""
    if _is_sound(parity, size_bytes):
        kept, places = parity[STRIPE_BYTES:], range(0, len(crcs), _CRC_BYTES)
        if len(places) == 1 or any(
            kept.startswith(crcs[at : at + _CRC_BYTES], at) for at in places
        ):
            return crcs != kept
    path.unlink(missing_ok=True)
    return False


def _is_sound(parity: bytes, table_bytes: int) -> bool:
    """Check a parity against itself: the CRC of an XOR follows from the CRCs of its operands."""
    import google_crc32c  # Not at the start of a node.

    count = -(-table_bytes // STRIPE_BYTES)
    if not count or len(parity) != STRIPE_BYTES + count * _CRC_BYTES:
        return False
    places = range(STRIPE_BYTES, len(parity), _CRC_BYTES)
    crcs = [int.from_bytes(parity[at : at + _CRC_BYTES]) for at in places]
    crcs[-1] = google_crc32c.extend(crcs[-1], bytes(-table_bytes % STRIPE_BYTES))
    offset = 0 if count % 2 else crc_of(bytes(STRIPE_BYTES))
    return reduce(xor_of, crcs, offset) == crc_of(parity[:STRIPE_BYTES])


def _crcs_in(file: BinaryIO) -> bytes:
    return b"".join(map(_crc, iter(partial(file.read, STRIPE_BYTES), b"")))


def rebuilt(table: Path) -> bytes | None:
    """Return a table's original bytes, if exactly one stripe is bad and its parity is sound."""
    if not exists(path := table.parent.with_name(PARITY) / table.stem):
        return None
    parity = b"".join(read_blocks(path, STRIPE_BYTES))
    stripes = list(read_blocks(table, STRIPE_BYTES))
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
                block = with_rereads(partial(_read_at, file, at, block_bytes))
            except OSError as error:
                if error.errno != errno.EIO:
                    raise
                block = b""
            yield block.ljust(min(block_bytes, size - at), b"\0")


def _read_at(file: BinaryIO, at: int, size_bytes: int) -> bytes:
    file.seek(at)
    return file.read(size_bytes)  # It may end early, at a bad sector.


def _crc(stripe: bytes) -> bytes:
    return crc_of(stripe).to_bytes(_CRC_BYTES)
