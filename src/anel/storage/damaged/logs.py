"""Verifies a commit log or a manifest, and lists the keys that a log changes after a break.

RocksDB cannot be left to verify them: unless it refuses the whole store, it skips bad records
silently, and so could apply a write without an earlier deletion.

Source: RocksDB 9.8 (db/log_format.h).
"""

from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from anel.storage.rocks_files.commit_log import keys_in
from anel.storage.rocks_files.log_format import (
    BLOCK_BYTES,
    FIRST,
    HEADER,
    LAST,
    WHOLE,
    record_end,
)
from anel.storage.rocks_files.parity import read_blocks

_SECTOR_BYTES = 512


class VerifiedLog(NamedTuple):
    """A file's bytes, of which the first `valid_size` are valid records."""

    data: bytes
    valid_size: int
    corrected_bits: int

    @property
    def is_broken(self) -> bool:
        return self.valid_size < len(self.data)


def verified_log(path: Path) -> VerifiedLog:
    """Read a file in the log format, and correct the records in which a single bit has flipped."""
    data, at, corrected_bits = b"".join(read_blocks(path, BLOCK_BYTES)), 0, 0
    while at < len(data):
        if end := record_end(data, at, checked=True):
            at = end
        elif corrected := _corrected(data, at):
            data, corrected_bits = corrected, corrected_bits + 1
        else:
            break
    return VerifiedLog(data, at, corrected_bits)


def _corrected(data: bytes, at: int) -> bytes | None:
    """Return the file in which flipping one bit has made the record at `at` valid.

    CRC-32C detects any three flipped bits, so the result is right if one or two had flipped. A
    record of N bits with other damage passes with a chance of N in 2**32. The usual damage of
    that kind is a sector of zeros, which is therefore excluded.
    """
    if at + HEADER.size > len(data):
        return None
    size = HEADER.size + HEADER.unpack_from(data, at)[1]
    block = bytearray(data[at : at - at % BLOCK_BYTES + BLOCK_BYTES])
    sectors = range(at - at % _SECTOR_BYTES, at + size, _SECTOR_BYTES)
    is_plausible = record_end(data, at, checked=False) and all(
        any(data[each : each + _SECTOR_BYTES]) for each in sectors
    )
    for bit in range(8 * (size if is_plausible else HEADER.size)):
        block[bit // 8] ^= 1 << bit % 8
        if record_end(bytes(block), 0, checked=True):
            return b"".join((data[:at], block, data[at + len(block) :]))
        block[bit // 8] ^= 1 << bit % 8
    return None


def changed_keys(data: bytes, at: int) -> Iterator[bytes]:
    """Yield the keys of the first column family that the valid batches from `at` on change."""
    fragments: list[bytes] = []
    while at < len(data):
        if not (end := record_end(data, at, checked=True)):
            fragments, at = [], at + 1
            continue
        _, size, kind = HEADER.unpack_from(data, at)
        payload = data[at + HEADER.size : at + HEADER.size + size]
        if kind in (WHOLE, FIRST):
            fragments = [payload]
        elif fragments:
            fragments.append(payload)
        if kind in (WHOLE, LAST):
            yield from keys_in(b"".join(fragments))
            fragments = []
        at = end


def varint(number: int) -> bytes:
    high, low = divmod(number, 0x80)
    return bytes((low | 0x80,)) + varint(high) if high else bytes((low,))
