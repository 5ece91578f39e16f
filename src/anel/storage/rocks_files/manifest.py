"""Reads RocksDB's manifest, and cuts a change that was torn by a power loss off its end.

RocksDB writes a change of its files to the manifest, syncs it, and only then deletes the files
that were replaced. A power loss in between leaves the change torn and all former files in
place. The manifest is valid without that change, but RocksDB refuses to open it. One change is
one record, or two for a flush. So if a broken record is followed by more than one valid record,
up to the end of the file, it had been synced. That is damage, and nothing is cut.

Source: RocksDB 9.8 (VersionSet::ProcessManifestWrites, VersionEdit::EncodeTo); CORRECTNESS 6.
"""

import os
import re
from pathlib import Path

from anel.storage.rocks_files.log_format import BLOCK_BYTES, HEADER, LAST, WHOLE, record_end

# A new blob file: its tag, number, count of values, size, and the lack of a checksum.
_NEW_BLOB = re.compile(rb"\x90\x03([\x80-\xff]*+.)(?:[\x80-\xff]*+.){2}\0{3}", re.DOTALL)
_OF_SECOND_FAMILY = b"\xc8\x01\x01"  # The end of a change; the first family goes unnamed.


def blob_families(path: Path) -> dict[int, int]:
    """Return the column family of each blob file, by number.

    This only searches the changes, so a key that resembles such an entry can mislead it.
    """
    data, at, change, families = path.read_bytes(), 0, bytearray(), {}
    while end := record_end(data, at, checked=False):
        start = at + HEADER.size
        change += data[start : start + HEADER.unpack_from(data, at)[1]]
        if _ends_change(data, at):
            for varint in _NEW_BLOB.findall(change):
                number = sum((byte & 0x7F) << 7 * place for place, byte in enumerate(varint))
                families[number] = int(change.endswith(_OF_SECOND_FAMILY))
            change.clear()
        at = end
    return families


def cut_torn_change(path: Path, synced: int) -> int:
    """Cut a torn change off the end of a manifest.

    Args:
        synced: Its synced size according to the sync marker; nothing before that is cut.

    Returns:
        The number of bytes cut; 0 if the manifest is intact, or damaged rather than torn.
    """
    first = synced - synced % BLOCK_BYTES
    with path.open("r+b") as file:
        file.seek(first)
        data = file.read()
        whole = _whole_size(data, synced - first)
        if first + whole < max(1, synced) or whole == len(data) or _is_followed(data, whole):
            return 0
        file.truncate(first + whole)
        os.fsync(file.fileno())
    return len(data) - whole


def _whole_size(data: bytes, synced: int) -> int:
    """Return the offset at which the manifest's last complete, valid change ends."""
    at = whole = 0
    while end := record_end(data, at, checked=at >= synced):
        if _ends_change(data, at):
            whole = end
        at = end
    return whole


def _is_followed(data: bytes, at: int) -> bool:
    """Return whether a broken change is followed by several valid ones, up to the end."""
    found = 0
    while at < len(data):
        end = record_end(data, at, checked=True)
        found = found + _ends_change(data, at) if end else 0
        at = end or at + 1
    return found > 1


def _ends_change(data: bytes, at: int) -> bool:
    return data[at + HEADER.size - 1] in (WHOLE, LAST)
