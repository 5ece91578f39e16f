"""Measures a database's size on disk, at a cost that suits the event loop."""

import os
from collections.abc import Sequence
from itertools import islice
from pathlib import Path

from anel.storage.binding.classes import Rdict
from anel.storage.folder import size_of
from anel.storage.rocks_options import LOGS_BYTES_MAX
from anel.storage.sync_marker import manifest_in_use, manifest_path

_LISTED_MAX = 100  # Files; asking the file system for their sizes takes about a millisecond.


def database_bytes(folder: Path, families: Sequence[Rdict]) -> int:
    """Return the size of a database's files.

    A small database is mostly commit logs, whose size only the file system knows. In a large one,
    they count at their limit, and the output of a running compaction does not count yet.
    """
    with os.scandir(folder) as entries:  # determinism: only counted and summed.
        names = [entry.name for entry in islice(entries, _LISTED_MAX + 1)]
    if len(names) <= _LISTED_MAX:
        return sum(size_of(folder / name) for name in names)
    tables_bytes = sum(
        family.property_int_value(f"rocksdb.{name}") or 0
        for family in families
        for name in ("live-sst-files-size", "live-blob-file-size")
    )
    return (
        tables_bytes + LOGS_BYTES_MAX + size_of(manifest_path(folder, manifest_in_use(folder)))
    )
