"""Shares a store's part files with a checkpoint, a backup or a twin, by hard links.

A copy has the folder `parts` beside its database, like a store. Its stubs say which files count.
It may have a few more, which were written after its instant or were about to be removed.

Source: CORRECTNESS 28; decision 0145.
"""

import os
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

from anel.storage.parts.folder import SUFFIX
from anel.system.files import sync_file, sync_folder

PARTS = "parts"


def shards_in(parts: Path) -> Iterator[tuple[str, list[str]]]:
    """Yield the name of each shard that has whole files, with their names."""
    for shard in sorted(os.listdir(parts)) if parts.exists() else ():
        if shard.isdecimal():
            names = [
                name for name in sorted(os.listdir(parts / shard)) if name.endswith(SUFFIX)
            ]
            if names:
                yield shard, names


def link_parts(
    source: Path, target: Path, is_wanted: Callable[[str], bool] = lambda _: True
) -> None:
    """Link or copy part files into a new folder, durably. A running store must be held.

    Args:
        is_wanted: Is asked about each file's path within the folder.
    """
    for shard, names in shards_in(source):
        (target / shard).mkdir(parents=True)
        for path in filter(is_wanted, [f"{shard}/{name}" for name in names]):
            old, new = f"{source}/{path}", f"{target}/{path}"  # A Path costs more than a link.
            try:
                os.link(old, new)
            except OSError:  # Another file system, or one without links.
                shutil.copyfile(old, new)
                sync_file(new)
    if target.exists():
        for folder in (*sorted(target.iterdir()), target, target.parent):
            sync_folder(folder)


def measure_parts(parts: Path) -> dict[str, int]:
    """Return the number and the size of the part files, as a manifest has them."""
    count = size_bytes = 0
    for shard, names in shards_in(parts):
        count += len(names)
        size_bytes += sum(os.stat(f"{parts}/{shard}/{name}").st_size for name in names)
    return {"count": count, "size_bytes": size_bytes}
