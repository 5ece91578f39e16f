"""Stores a node's checkpoints on disk, and serves local commands' requests for them.

::

    DATA/checkpoints/ID/db/              the store: hard links, where the disk allows it
    DATA/checkpoints/ID/manifest.json    node, time, ring and list of files; written last

    {"do": "checkpoint-probe"}                     ->   {"members": [...]}
    {"do": "checkpoint-take", "stopped": [...]}    ->   an `Instant`
    {"do": "checkpoint-drop", "id": "..."}         ->   {}

Source: `anel.node.checkpoints`.
"""

import json
import logging
import shutil
import time
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path
from typing import Any, Literal

import msgspec

from anel import __version__
from anel.backup.restoring.runs import Run
from anel.backup.unfinished import runs_in, unfinished_in
from anel.data.schema.schema import Schema
from anel.env import NodeId
from anel.errors import AnelError
from anel.node.checkpoints import Instant
from anel.node.node import Node
from anel.ring.ring_view import RingView
from anel.storage.checkpoint import Checkpoint, sizes
from anel.storage.folder import write_durably
from anel.storage.rocks import RocksStore
from anel.storage.syncer import Done, Syncer

FORMAT = 1  # The format of manifest.json and of the checkpoint's folder.
# The format if large rows have pending changes, which earlier releases would miss.
WITH_CHANGES = 2
MANIFEST = "manifest.json"
_FOLDER = "checkpoints"

log = logging.getLogger("anel.server")


def checkpoint_folder(data: Path, id_: str) -> Path:
    """Return the folder of a checkpoint inside a node's data folder."""
    return data / _FOLDER / id_


def manifest_of(
    cluster_name: str,
    node: NodeId,
    view: RingView,
    schema: Schema,
    *,
    has_changes: bool,
    is_recovering: bool,
    runs: Iterable[Run],
) -> dict[str, Any]:
    """Return the manifest of a checkpoint taken now, without its files and instant."""
    return {
        "format": WITH_CHANGES if has_changes else FORMAT,
        "release": __version__,
        "taken_at": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()),
        "cluster_name": cluster_name,
        "node_id": node.hex(),
        "ring_id": view.ring_id.hex(),
        "epoch": view.epoch,
        "members": [member.node.hex() for member in view.members],
        "recovering": is_recovering,
        "tables": {
            keyspace.name: [table.name for table in keyspace.tables]
            for keyspace in schema.keyspaces()
        },
        "unfinished": msgspec.to_builtins(unfinished_in(runs, schema)),
    }


def write_manifest(copy: Path, manifest: dict[str, Any]) -> None:
    """Write the manifest, which completes a checkpoint. Its files must be durable first."""
    write_durably(copy / MANIFEST, json.dumps(manifest, indent=1) + "\n")


class _Order(msgspec.Struct):
    do: Literal["checkpoint-probe", "checkpoint-take", "checkpoint-drop"]
    stopped: list[str] = []
    id: str = ""


class DiskCheckpoints:
    """Implements `anel.node.checkpoints.CheckpointFiles` in a node's folder.

    Checkpoints that earlier runs left behind are deleted at the start.

    Args:
        data, database: The node's folder, and that of its store's database.
        worker: A single thread, so that the steps of a checkpoint run in order.
    """

    def __init__(
        self,
        node: Node,
        store: RocksStore,
        data: Path,
        *,
        database: Path,
        cluster_name: str,
        worker: Syncer,
    ) -> None:
        self._node = node
        self._store = store
        self._data, self._database = data, database
        self._cluster_name = cluster_name
        self._worker = worker
        self._begun: dict[str, Checkpoint] = {}
        self._manifests: dict[str, dict[str, Any]] = {}
        if (data / _FOLDER).exists():
            worker.run(partial(shutil.rmtree, data / _FOLDER), _deleted)

    def prepare(self, id_: str, done: Done) -> None:
        target = checkpoint_folder(self._data, id_) / "db"
        self._begun[id_] = checkpoint = Checkpoint(self._database, target)
        self._worker.run(checkpoint.prepare, done)

    def take(self, id_: str) -> None:
        node, store = self._node, self._store
        store.write_log()
        self._begun[id_].pin()
        self._manifests[id_] = manifest_of(
            self._cluster_name,
            node.settings.node,
            node.ring.view,
            node.schema.schema,
            has_changes=bool(store.large.waiting),
            is_recovering=store.recovering,
            runs=runs_in(store, node.schema.schema),
        )

    def keep(self, instant: Instant, done: Done) -> None:
        checkpoint, manifest = self._begun.pop(instant.id), self._manifests.pop(instant.id)
        folder = checkpoint_folder(self._data, instant.id)

        def complete() -> None:
            checkpoint.complete()
            files, own = sizes(folder / "db"), msgspec.to_builtins(instant)
            write_manifest(folder, manifest | {"instant": own, "files": files})

        self._worker.run(complete, done)

    def drop(self, id_: str) -> None:
        self._manifests.pop(id_, None)
        if (checkpoint := self._begun.pop(id_, None)) is not None:
            checkpoint.close()
        self._worker.run(partial(shutil.rmtree, checkpoint_folder(self._data, id_)), _deleted)

    def close(self) -> None:
        """Release the files of checkpoints that will never be completed."""
        while self._begun:
            self._begun.popitem()[1].close()

    def take_order(self, line: bytes, answer: Callable[[bytes], None]) -> bool:
        """Serve a checkpoint request from the local socket; return False for other lines."""
        try:
            order = msgspec.json.decode(line, type=_Order)
            stopped = [NodeId(bytes.fromhex(each)) for each in order.stopped]
        except (msgspec.MsgspecError, ValueError):
            return False

        def tell(outcome: object) -> None:
            if isinstance(outcome, AnelError):
                outcome = {"error": {"code": outcome.code, "message": outcome.text}}
            answer(msgspec.json.encode(outcome))

        if order.do == "checkpoint-probe":
            tell({"members": [member.node.hex() for member in self._node.ring.view.members]})
        elif order.do == "checkpoint-take":
            self._node.checkpoints.take(tell, stopped)
        else:
            self._node.checkpoints.drop(order.id)
            tell({})
        return True


def _deleted(error: BaseException | None) -> None:
    if error is not None and not isinstance(error, FileNotFoundError):
        log.warning("a checkpoint could not be deleted: %s", error)
