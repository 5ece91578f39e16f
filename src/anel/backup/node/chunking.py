"""Cuts a store's files into chunks, so that a target keeps each large value only once.

Replicas put a large value into different blob files, and the collector moves it to yet another, but
its record has the same bytes everywhere. Such a record therefore gets chunks of its own.

Chunks cover a file whatever it holds, so a damaged one is merely shared less.

Source: docs/design/backups.md#targets.
"""

from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path

from anel.limits import BACKUP_CHUNK_BYTES, BACKUP_OWN_CHUNK_BYTES
from anel.storage.rocks_files.blob_format import blob_records


def chunk_sizes(path: Path) -> Iterator[int]:
    """Yield the sizes of a file's chunks, each less than twice `BACKUP_CHUNK_BYTES`."""
    file_bytes = path.stat().st_size
    if path.suffix != ".blob":
        for start in range(0, file_bytes, BACKUP_CHUNK_BYTES):
            yield min(BACKUP_CHUNK_BYTES, file_bytes - start)
        return
    for start, end in pairwise(sorted({0, *_large_records(path), file_bytes})):
        yield from value_chunk_sizes(end - start)


def value_chunk_sizes(size_bytes: int) -> list[int]:
    """Cut one value. The last chunk takes the rest, since a part may be just over one chunk."""
    count = max(0, size_bytes // BACKUP_CHUNK_BYTES - 1)
    return [BACKUP_CHUNK_BYTES] * count + [size_bytes - count * BACKUP_CHUNK_BYTES]


def _large_records(path: Path) -> Iterator[int]:
    """Yield the offsets at which large records start and end."""
    with path.open("rb", buffering=0) as file:
        for record in blob_records(file):
            if record.end - record.start >= BACKUP_OWN_CHUNK_BYTES:
                yield from (record.start, record.end)
