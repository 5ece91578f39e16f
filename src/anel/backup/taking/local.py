"""Backs up to a local folder: copies each node's store as of one common instant.

::

    TO/node0/manifest.json      the node, time, ring, instant and files; written last
    TO/node0/db/                the store: hard links, where the disk allows it
    TO/node0/parts/             its part files, likewise

Running nodes take checkpoints (`anel.node.checkpoints`), which this process links into the
backup. This process copies the store of a stopped node itself. That copy belongs to the instant
if no file of the store changed between the start of the pause and the end of the copying.

If a single instant is not possible, the stores are copied one after the other, and transactions
may be torn. If rows moved between nodes or tombstones were purged meanwhile, the earlier copies
are made again. Otherwise a row that moved from a node copied later to one copied earlier would
be in no copy, and a deleted row could reappear.
"""

import errno
import json
import os
import shutil
import time
from collections.abc import Collection
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from anel import manual
from anel.backup.losses import losses_for_manifest
from anel.backup.manifest import (
    MANIFEST,
    manifest_of,
    with_files,
    write_manifest,
)
from anel.backup.node.checkpoint_files import checkpoint_folder, held
from anel.backup.reading.copies import opened_schema, opened_view
from anel.backup.ring_release import refuse_old_ring
from anel.backup.unfinished import runs_of
from anel.config import OPERATOR_SOCKET
from anel.data.schema.schema import Schema
from anel.env import NodeId
from anel.errors import AnelError, CommandFailed, DiskFailed
from anel.limits import BACKUP_TAKE_S
from anel.node.checkpoints import Instant
from anel.repair.purging import META as PURGE_META
from anel.repair.purging import Kept, Phase, unpack_kept
from anel.repair.serial_purging import META as SERIAL_PURGE_META
from anel.ring.ring import META as RING_META
from anel.storage.checkpoint import copy_checkpoint, copy_database, fingerprint
from anel.storage.damaged.new_database import NewDatabase
from anel.storage.folder import recorded_format, write_durably
from anel.storage.integrity.failures import with_rereads
from anel.storage.journal.file import JournalSnapshot, Recovery
from anel.storage.journal.records import POSITION_STATE
from anel.storage.layout.file_names import DAMAGED, DATABASE, LIVE, PARTS, STORE
from anel.storage.parts.copies import damage_text, link_listed, link_parts
from anel.storage.parts.folder import name_of
from anel.storage.store_copy import StoreCopy
from anel.system.paths import exists, is_folder
from anel.system.sockets import ask

_AGAIN_MAX = 10  # A live node catches up with the others within about a second.
_AGAIN_PAUSE_S = 0.5  # A node that is down does not change.
_PROBE_S = 3.0
_FULL = "a node's disk has no room for a checkpoint"
_OTHERS = "the ring has other nodes too"
AFTER_DAMAGE = f"keep your earlier backups, and see `anel salvage` in {manual.DAMAGE}"

type Manifests = dict[str, dict[str, Any]]


class _NoInstantError(Exception):
    """These nodes cannot be copied at one instant; the message says why."""


class _Copy(NamedTuple):
    """One node's copy: its manifest, its schema and its progress in both kinds of purge."""

    manifest: dict[str, Any]
    schema: Schema
    purges: list[Kept | None]

    def is_behind(self, other: _Copy) -> bool:
        """Return whether the other node may have handed over or purged data since this copy."""
        if self.manifest["epoch"] < other.manifest["epoch"]:
            return True
        if self.schema.merge(other.schema).digest() != self.schema.digest():
            return True  # A table may have been truncated, which would void this copy's rows.
        pairs = zip(self.purges, other.purges, strict=True)
        return any(ours and theirs and _is_overtaken(ours, theirs) for ours, theirs in pairs)


def _is_overtaken(own: Kept, other: Kept) -> bool:
    """Return whether another store may have purged tombstones that `own` had not received."""
    ours, theirs = own.progress, other.progress
    if ours.instant == theirs.instant:
        return ours.phase < Phase.SYNCED and theirs.phase >= Phase.READY
    return ours.instant < theirs.instant and (
        ours.phase < Phase.SYNCED or theirs.phase >= Phase.CLOSED or other.purged > ours.instant
    )


def require_whole(target: Path, manifests: Manifests) -> None:
    """Fail unless each copy opens and has all its part files; for a backup that is not verified."""
    for name, manifest in manifests.items():
        parts = target / name / PARTS
        with closing(StoreCopy(target / name / DATABASE)) as store:
            numbers = [file.number for file in store.listed_parts()]
        if len(numbers) > manifest.get("parts", {}).get("count", 0):
            absent = [each for each in numbers if not exists(parts / name_of(each))]
            raise CommandFailed(
                f"in {name}, {damage_text(absent)}: back up the running ring, which then records "
                "or repairs the loss, or see `anel salvage`"
            )


def node_id_in(source: Path) -> str:
    """Return the id of a folder's node; "" if none has started there."""
    return str(_identity_in(source).get("node_id", ""))


def _identity_in(source: Path) -> dict[str, Any]:
    path = source / "node.json"
    return dict(json.loads(path.read_bytes())) if exists(path) else {}


def remove_copies(target: Path, parts: Collection[str]) -> None:
    for part in parts:
        shutil.rmtree(target / part, ignore_errors=True)


# ---------------------------------------------------------------------- one instant


def copy_folders(
    sources: dict[str, Path], target: Path, attempt: int, *, is_ring: bool
) -> tuple[Manifests, str]:
    """Make the copies; also return the reason if a single instant was not possible.

    They share the damage of their stores, so the caller verifies them or calls `require_whole`.
    """
    try:
        return _at_one_instant(sources, target, attempt, is_ring=is_ring), ""
    except _NoInstantError as error:
        return one_by_one(sources, target), str(error)


def _at_one_instant(
    sources: dict[str, Path], target: Path, attempt: int, *, is_ring: bool
) -> Manifests:
    """Copy the nodes' checkpoints.

    Args:
        is_ring: Whether the sources are meant to be the whole ring. Any other member is then
            taken to be dead or new.
    """
    ids = {part: node_id_in(source) for part, source in sources.items()}
    members = {part: _members(source) for part, source in sources.items()}
    running = [part for part in sources if members[part]]
    if not is_ring and any(set(members[part]) - set(ids.values()) for part in running):
        raise _NoInstantError(_OTHERS)
    stopped = {
        part: fingerprint(_database(source))
        for part, source in sources.items()
        if part not in running and _is_whole(source)
    }
    if not running:
        return _of_stopped_ring(sources, target, stopped)
    coordinator = sources[running[attempt % len(running)]]
    instant = take_instant(coordinator, [ids[part] for part in stopped])
    try:
        if not set(instant.nodes) <= set(ids.values()):
            raise (_NoInstantError if attempt else CommandFailed)(_OTHERS)
        manifests = {}
        for part, source in sources.items():
            if ids[part] in instant.nodes:
                manifests[part] = _collect(checkpoint_folder(source, instant.id), target / part)
            elif ids[part] in instant.missing and part in stopped:
                manifests[part] = _back_up(source, target / part, instant).manifest
                if fingerprint(_database(source)) != stopped[part]:
                    raise CommandFailed(f"{part} started during the backup; try again")
        return manifests
    finally:
        with suppress(OSError):  # A node deletes its checkpoints by itself, too.
            _order(coordinator, {"do": "checkpoint-drop", "id": instant.id}, _PROBE_S)


def _members(source: Path) -> list[str]:
    """Ask a node for the members of its ring; return an empty list if it does not answer."""
    try:
        answer = _order(source, {"do": "checkpoint-probe"}, _PROBE_S)
    except OSError:
        return []
    refuse_old_ring(_identity_in(source).get("release", ""))
    if "error" in answer:
        raise _NoInstantError(f"a node takes no checkpoint: {answer['error']['message']}")
    return list(answer["members"])


def _of_stopped_ring(
    sources: dict[str, Path], target: Path, before: dict[str, object]
) -> Manifests:
    manifests = one_by_one(sources, target)
    ids = [manifest["node_id"] for manifest in manifests.values()]
    if not all(set(each["members"]) <= set(ids) for each in manifests.values()):
        return manifests
    if all(fingerprint(_database(sources[part])) == before.get(part) for part in sources):
        name = f"{time.strftime('%Y-%m-%dT%H%M%SZ', time.gmtime())}-{os.urandom(4).hex()}"
        for part, manifest in manifests.items():
            manifest["instant"] = msgspec.to_builtins(Instant(name, [], ids, 0))
            write_manifest(target / part, manifest)
    return manifests


def take_instant(node_folder: Path, stopped: Collection[str] = ()) -> Instant:
    """Ask a local node to checkpoint its whole ring; see `Checkpoints.take`."""
    try:
        answer = _order(
            node_folder, {"do": "checkpoint-take", "stopped": [*stopped]}, BACKUP_TAKE_S
        )
    except OSError as error:
        raise CommandFailed(f"the node in {node_folder} does not answer: {error}") from error
    if "error" not in answer:
        return msgspec.convert(answer, Instant)
    message = answer["error"]["message"]
    if any(os.strerror(number) in message for number in (errno.ENOSPC, errno.EDQUOT)):
        raise _NoInstantError(_FULL)  # Copying writes only to the backup's own disk.
    raise CommandFailed(f"no backup was made: {message}")


def _order(source: Path, order: dict[str, Any], seconds: float) -> dict[str, Any]:
    line = ask(source / OPERATOR_SOCKET, msgspec.json.encode(order), seconds)
    if not line:
        raise ConnectionResetError("it has closed the connection")
    return dict(json.loads(line))


def _collect(checkpoint: Path, target: Path) -> dict[str, Any]:
    """Link a node's checkpoint into the backup."""
    try:
        text = (checkpoint / MANIFEST).read_text()
        manifest: dict[str, Any] = json.loads(text)
        copy_checkpoint(checkpoint / DATABASE, target / DATABASE, manifest["files"])
        link_parts(checkpoint / PARTS, target / PARTS)
        write_durably(target / MANIFEST, text)
    except (OSError, AnelError) as error:
        raise CommandFailed(
            f"the checkpoint in {checkpoint} cannot be copied: {error}"
        ) from error
    return manifest


# ---------------------------------------------------------------------- copies of folders


def one_by_one(sources: dict[str, Path], target: Path) -> Manifests:
    """Copy one store after the other, without asking anything of the nodes."""
    copies = {part: _back_up(source, target / part) for part, source in sources.items()}
    for _ in range(_AGAIN_MAX):
        others = copies.values()
        behind = [part for part, copy in copies.items() if any(map(copy.is_behind, others))]
        if not behind:
            break
        time.sleep(_AGAIN_PAUSE_S)
        remove_copies(target, behind)
        for part in behind:
            copies[part] = _back_up(sources[part], target / part)
    return {part: copy.manifest for part, copy in copies.items()}


def _database(source: Path) -> Path:
    return source / STORE / LIVE / DATABASE


def _is_whole(source: Path) -> bool:
    database = _database(source)
    return is_folder(database) and not exists(database.parent / DAMAGED)


def _copy_store(database: Path, target: Path) -> None:
    parts = database.with_name(PARTS)
    try:
        with held(parts):
            journal = with_rereads(lambda: JournalSnapshot(database.parent))
            copy_database(database, target / DATABASE)
            with closing(StoreCopy(target / DATABASE)) as store:
                link_listed(parts, target / PARTS, store.listed_parts())
                position = store.read_state(POSITION_STATE)
    except OSError as error:
        raise DiskFailed(f"the files in {database.parent} cannot be copied: {error}") from error
    if position is not None:
        _add_journal(journal.after(position), database.parent, target)


def _add_journal(recovery: Recovery, live: Path, target: Path) -> None:
    """Give a copy the log entries that only the journal of a killed or running node has."""
    if recovery.damage:
        raise CommandFailed(
            f"the store in {live} is damaged: {recovery.damage}. Start its node, which recovers "
            f"from the other replicas. If there are none, {AFTER_DAMAGE}"
        )
    if not recovery.states:
        return
    try:
        with NewDatabase(target) as copy:
            for name, value in recovery.states:
                copy.states.put(name, value)
    except Exception as error:  # rocksdict raises plain Exceptions.
        raise DiskFailed(f"the journal in {live} cannot be copied: {error}") from error


def _back_up(source: Path, target: Path, instant: Instant | None = None) -> _Copy:
    if not _is_whole(source):
        raise CommandFailed(
            f"the store in {source} is missing or damaged: start its node, which recovers "
            "from the other replicas, or back up the other nodes one by one with --node K. "
            f"If there are none, {AFTER_DAMAGE}"
        )
    recorded_format(source / STORE)  # Refuses a store of an unknown format.
    _copy_store(_database(source), target)
    identity = json.loads((source / "node.json").read_bytes())
    with closing(StoreCopy(target / DATABASE)) as store:
        if store.is_recovering and store.get_meta(RING_META) is None:
            raise CommandFailed(f"the node in {source} has lost its store: {AFTER_DAMAGE}")
        node, schema = NodeId(bytes.fromhex(identity["node_id"])), opened_schema(store)
        purges = [store.get_meta(name) for name in (PURGE_META, SERIAL_PURGE_META)]
        manifest = manifest_of(
            identity["cluster_name"],
            node,
            opened_view(store),
            schema,
            time.time(),
            is_recovering=store.is_recovering,
            runs=runs_of(schema, store.records),
        ) | losses_for_manifest(source, node, lacks_parts=store.has_lost_parts)
    if instant is not None:
        manifest["instant"] = msgspec.to_builtins(instant)
    manifest = with_files(manifest, target)
    write_manifest(target, manifest)
    return _Copy(manifest, schema, [unpack_kept(each) if each else None for each in purges])
