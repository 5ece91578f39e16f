"""A backup's folder, opened for reading; `anel.backup.reading.copies` merges its rows."""

import json
from collections import deque
from collections.abc import Callable
from datetime import datetime
from hashlib import sha256
from pathlib import Path
from typing import Any

from anel.backup.node.checkpoint_files import (
    FORMAT,
    MANIFEST,
    SALVAGED,
    WITH_CHANGES,
    WITH_PARTS,
    stored_bytes,
)
from anel.backup.reading.copies import SALVAGE_ADVICE, Copies, NodeCopy
from anel.backup.reading.judging import mend
from anel.env import NodeId
from anel.errors import CommandFailed, CorruptData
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
        losses: What its salvaged copies lack together.

    Args:
        folder: The backup, one node's copy, or a folder with the backups of several machines.
        fetch: Fetches a table that the folder lacks; see `anel.storage.store_copy`.

    Raises:
        CommandFailed: The folder holds no backup, or an incomplete one.
        StorageError: A copy cannot be read.
    """

    def __init__(self, folder: Path, fetch: Callable[[Path], None] | None = None) -> None:
        self._stores: list[StoreCopy] = []
        paths = {path: read_manifest(path) for path in manifests_below(folder)}
        found, copies, damaged = [], [], {}
        for path, manifest in paths.items():
            node = NodeId(bytes.fromhex(manifest["node_id"]))
            try:
                copies.append(NodeCopy.of(node, self._open(path.parent, manifest, fetch)))
                found.append(path)
            except (CommandFailed, CorruptData) as error:
                if fetch or manifest["format"] == SALVAGED:
                    raise
                damaged[node] = error
        manifests, nodes = [paths[path] for path in found], [copy.node for copy in copies]
        if copies:
            super().__init__(copies, is_instant=is_instant(list(paths.values())))
        for node, damage in damaged.items():
            if not copies or any(map(self.gap, self.tables())):
                raise type(damage)(f"{damage.text}; {SALVAGE_ADVICE}") from damage
            self.passed_over[node] = damage.text
        self.taken_at: str = min(manifest["taken_at"] for manifest in manifests)
        self.name: str = manifests[0].get("instant", {}).get("id", "")
        self.manifests = dict(zip(nodes, manifests, strict=True))
        self.folders = {node: path.parent for node, path in zip(nodes, found, strict=True)}
        self.member_count = len(self.view.members) - len(self.view.out)
        node_bytes = sum(map(stored_bytes, manifests)) // len(manifests)
        self.stored_bytes: int = node_bytes * self.member_count
        texts = sorted(json.dumps(manifest, sort_keys=True) for manifest in manifests)
        self.id = sha256("".join(texts).encode()).hexdigest()
        # The last salvage has begun after all writes; times in manifests are rounded down.
        last = datetime.fromisoformat(max(manifest["taken_at"] for manifest in manifests))
        self.losses = mend(self, int(last.timestamp() + 1) * 1000) if self.is_salvaged else []

    def _open(
        self, copy: Path, manifest: dict[str, Any], fetch: Callable[[Path], None] | None
    ) -> StoreCopy:
        _check_files(copy, manifest, with_parts=fetch is None)
        self._stores.append(store := StoreCopy(copy / "db", fetch))
        if fetch is None:  # Damaged states cannot be passed over once some have been used.
            deque(store.metas(b""), maxlen=0)
        return store

    def close(self) -> None:
        for store in self._stores:
            store.close()


def is_instant(manifests: list[dict[str, Any]]) -> bool:
    """Return whether all copies were taken at one instant; true for any one-node ring."""
    first = manifests[0]
    if "instant" not in first:
        return len(manifests) == len(first.get("members", ())) == 1
    return all(each.get("instant") == first["instant"] for each in manifests)


def manifests_below(folder: Path) -> list[Path]:
    if not (found := _manifests_in(folder, 0, 1) or _collected_in(folder)):
        raise CommandFailed(f"there is no backup in {folder}: no {MANIFEST} in it")
    return found


def _manifests_in(folder: Path, *depths: int) -> list[Path]:
    return sorted(path for depth in depths for path in folder.glob("*/" * depth + MANIFEST))


def _collected_in(folder: Path) -> list[Path]:
    """Find the copies in TIME/NODE or MACHINE/TIME/NODE; a store must not have two."""
    by_node: dict[str, Path] = {}
    for path in _manifests_in(folder, 2, 3):
        manifest = read_manifest(path)
        node = manifest["node_id"] + manifest.get("salvaged_from", "")
        if by_node.setdefault(node, path) != path:
            raise CommandFailed(
                f"{folder} holds several backups of node {node[:8]}, {by_node[node].parent} and "
                f"{path.parent}; name a folder with one backup of each node"
            )
    if len({read_manifest(path).get("ring_id") for path in by_node.values()}) > 1:
        raise CommandFailed(f"{folder} holds backups of several rings; name the folder of one")
    return list(by_node.values())


def read_manifest(path: Path) -> dict[str, Any]:
    """Raise CommandFailed if a manifest is unreadable, or of an unknown format."""
    try:
        manifest = json.loads(path.read_bytes())
        if manifest["format"] not in (FORMAT, WITH_CHANGES, WITH_PARTS, SALVAGED):
            raise CommandFailed(
                f"{path} has a format unknown to this release; use the release that created "
                f"the backup, {manifest.get('release', 'unknown')}"
            )
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise _incomplete(path.parent, error) from error
    if missing := [it for it in ("node_id", "cluster_name", "files") if it not in manifest]:
        raise _incomplete(path.parent, KeyError(*missing))
    return dict(manifest)


def _check_files(copy: Path, manifest: dict[str, Any], *, with_parts: bool) -> None:
    """Raise CommandFailed if a file of a copy is missing or truncated."""
    try:
        for name, size in manifest["files"].items():
            file = copy / "db" / name
            if not is_deferred(file) and (found := file.stat().st_size) != size:
                raise CommandFailed(f"{file} has {found} bytes, not {size}")
        if with_parts and "parts" in manifest:
            listed, present = manifest["parts"], measure_parts(copy / PARTS)
            if present != listed:
                raise ValueError(
                    f"it has {present['count']:,} part files with {present['size_bytes']:,} bytes, "
                    f"not {listed['count']:,} with {listed['size_bytes']:,}"
                )
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise _incomplete(copy, error) from error


def _incomplete(copy: Path, error: Exception) -> CommandFailed:
    return CommandFailed(f"the backup in {copy} is incomplete: {error}")
