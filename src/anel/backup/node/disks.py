"""Measures a node's disk for `anel restore --replace`, which must know what a deletion frees.

Gossip would not do: it rounds the figures, and does not say which nodes share a file system.

Source: docs/design/backups.md#replacing-a-rings-data.
"""

import socket
from pathlib import Path

from anel.doors.kit.backups.restore_orders import Disk
from anel.node.node import Node
from anel.storage.folder import size_of
from anel.storage.layout.file_names import DATABASE, LIVE, PARTS, STORE
from anel.storage.parts.folder import SUFFIX
from anel.storage.space import reserve
from anel.system.paths import matching

CALL = "measure-disk"  # Sent between nodes: never change it.
_SAMPLES = 16  # About so many folders of parts, and files of each: this runs on the event loop.


def measure(node: Node, data: Path) -> Disk:
    """Describe the disk of the node whose folder is `data`."""
    store, live = node.store, data / STORE / LIVE
    unshared_bytes = 0
    for file in matching(live / DATABASE, "*"):
        unshared_bytes += _unshared_bytes(file)
    if not _shares_parts(live / PARTS):
        unshared_bytes += store.parts.size_bytes
    return Disk(
        id=f"{socket.gethostname()} {live.stat().st_dev}",
        free_bytes=store.free_bytes() or 0,
        used_bytes=store.disk_bytes(),
        unshared_bytes=unshared_bytes,
        quota_bytes=node.settings.disk_quota_bytes,
        headroom_bytes=node.settings.disk_headroom_bytes,
        reserve_bytes=size_of(data / reserve.NAME),
    )


def _shares_parts(parts: Path) -> bool:
    """A backup links all files of its time, so the oldest tells. A twin may have deleted that one."""
    for shard in _sample(matching(parts, "[0-9]*")):
        for file in _sample(matching(shard, "*" + SUFFIX)):
            try:
                if file.stat().st_nlink > 1:
                    return True
            except FileNotFoundError:  # The store has just removed it.
                continue
    return False


def _sample(numbered: list[Path]) -> list[Path]:
    """Return the path with the lowest number, and others at even steps."""
    in_order = sorted(numbered, key=lambda path: (len(path.name), path.name))
    return in_order[:: 1 + len(in_order) // _SAMPLES]


def _unshared_bytes(file: Path) -> int:
    try:
        facts = file.stat()
    except FileNotFoundError:  # A compaction has just removed it.
        return 0
    return facts.st_size if facts.st_nlink == 1 else 0
