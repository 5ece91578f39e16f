"""A backup's folder, opened for reading; `anel.backup.reading.copies` merges its rows."""

import json
from collections.abc import Callable
from hashlib import sha256
from pathlib import Path
from typing import Any

from anel.backup.node.checkpoint_files import (
    FORMAT,
    MANIFEST,
    WITH_CHANGES,
    WITH_PARTS,
    stored_bytes,
)
from anel.backup.reading.copies import Copies, NodeCopy
from anel.env import NodeId
from anel.errors import CommandFailed
from anel.storage.parts.copies import PARTS, measure_parts
from anel.storage.store_copy import StoreCopy, is_deferred


class BackupSet(Copies):
    """A backup opened for reading: the node copies that are found below one folder.

    Attributes:
        id: Tells this backup from all others, wherever it is read.
        name: Its name in a target; empty for a backup of release 0.3 or older.
        taken_at: When the earliest copy was started.
        manifests, folders: Of each node's copy.
        stored_bytes: About how much disk all the nodes of its ring took.
        member_count: How many nodes that ring had, without those that were out.

    Args:
        folder: The backup, one node's copy, or a folder with the backups of several machines.
        fetch: Fetches a table that the folder lacks; see `anel.storage.store_copy`.

    Raises:
        CommandFailed: The folder holds no backup, or an incomplete one.
        StorageError: A copy cannot be read.
    """

    def __init__(self, folder: Path, fetch: Callable[[Path], None] | None = None) -> None:
        found = _manifests_in(folder, 0, 1) or _collected_in(folder)
        if not found:
            raise CommandFailed(f"there is no backup in {folder}: no {MANIFEST} in it")
        manifests = [_manifest(path, with_parts=fetch is None) for path in found]
        self._stores = [StoreCopy(path.parent / "db", fetch) for path in found]
        nodes = [NodeId(bytes.fromhex(manifest["node_id"])) for manifest in manifests]
        copies = list(map(NodeCopy.of, nodes, self._stores))
        super().__init__(copies, is_instant=is_instant(manifests))
        self.taken_at: str = min(manifest["taken_at"] for manifest in manifests)
        self.name: str = manifests[0].get("instant", {}).get("id", "")
        self.manifests = dict(zip(nodes, manifests, strict=True))
        self.folders = {node: path.parent for node, path in zip(nodes, found, strict=True)}
        self.member_count = len(self.view.members) - len(self.view.out)
        node_bytes = sum(map(stored_bytes, manifests)) // len(manifests)
        self.stored_bytes: int = node_bytes * self.member_count
        texts = sorted(json.dumps(manifest, sort_keys=True) for manifest in manifests)
        self.id = sha256("".join(texts).encode()).hexdigest()

    def close(self) -> None:
        for store in self._stores:
            store.close()


def is_instant(manifests: list[dict[str, Any]]) -> bool:
    """Return whether all copies were taken at one instant; true for any one-node ring."""
    first = manifests[0]
    if "instant" not in first:
        return len(manifests) == len(first.get("members", ())) == 1
    return all(each.get("instant") == first["instant"] for each in manifests)


def _manifests_in(folder: Path, *depths: int) -> list[Path]:
    return sorted(path for depth in depths for path in folder.glob("*/" * depth + MANIFEST))


def _collected_in(folder: Path) -> list[Path]:
    """Find the copies in TIME/NODE or MACHINE/TIME/NODE; a node must not have two."""
    by_node: dict[str, Path] = {}
    for path in _manifests_in(folder, 2, 3):
        node = _manifest(path)["node_id"]
        if by_node.setdefault(node, path) != path:
            raise CommandFailed(
                f"{folder} holds several backups of node {node[:8]}, {by_node[node].parent} and "
                f"{path.parent}; name a folder with one backup of each node"
            )
    if len({_manifest(path).get("ring_id") for path in by_node.values()}) > 1:
        raise CommandFailed(f"{folder} holds backups of several rings; name the folder of one")
    return list(by_node.values())


def _manifest(path: Path, *, with_parts: bool = False) -> dict[str, Any]:
    """Read a manifest and check that its files are present.

    Raises:
        CommandFailed: The manifest is unreadable, or a file is missing or truncated.
    """
    try:
        manifest = json.loads(path.read_bytes())
        if manifest["format"] not in (FORMAT, WITH_CHANGES, WITH_PARTS):
            raise CommandFailed(
                f"{path} has a format unknown to this release; use the release that created "
                f"the backup, {manifest.get('release', 'unknown')}"
            )
        files: dict[str, int] = manifest["files"]
        for name, size in files.items():
            file = path.parent / "db" / name
            if not is_deferred(file) and (found := file.stat().st_size) != size:
                raise CommandFailed(f"{file} has {found} bytes, not {size}")
        if with_parts and "parts" in manifest:
            listed, present = manifest["parts"], measure_parts(path.parent / PARTS)
            if present != listed:
                raise ValueError(
                    f"it has {present['count']:,} part files with {present['size_bytes']:,} bytes, "
                    f"not {listed['count']:,} with {listed['size_bytes']:,}"
                )
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise CommandFailed(f"the backup in {path.parent} is incomplete: {error}") from error
    return dict(manifest)
