"""Cuts a change that was torn by a power loss off the end of RocksDB's manifest.

RocksDB writes a change of its files to the manifest, syncs it, and only then deletes the files
that were replaced. A power loss in between leaves the change torn and all former files in
place. The manifest is valid without that change, but RocksDB refuses to open it. One change is
one record, or two for a flush. So if a broken record is followed by more than one valid record,
up to the end of the file, it had been synced. That is damage, and nothing is cut.

Source: RocksDB 9.8 (VersionSet::ProcessManifestWrites); CORRECTNESS 6.
"""

import os
from pathlib import Path

from anel.storage.rocks_files.log_format import BLOCK_BYTES, HEADER, LAST, WHOLE, record_end


def cut_torn_change(path: Path, synced: int) -> int:
    """Cut a torn change off the end of a manifest.

    Args:
        synced: Its synced size according to the ledger; nothing before that is cut.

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
