"""Keeps a node's identity in `node.json`: its permanent id, generation and cluster name.

The generation is incremented durably at each start, before the node sends any message. Peers
use it to distinguish a restarted node from its previous run.
"""

import json
import os
import shlex
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from anel import __version__
from anel.env import NodeId, short
from anel.errors import ConfigurationError, DiskFailed, UnknownFormat
from anel.internode.releases import release_of
from anel.runtime.process_settings import process_folders
from anel.storage.folder import write_durably
from anel.storage.layout import file_names
from anel.storage.layout.file_names import STORE as STORE
from anel.system.files import PRIVATE_FOLDER, sync_folder, user_id
from anel.system.paths import exists

# All formats have the same fields. The number rises with the store's format, so that a release which
# cannot open the store refuses the folder before it counts a generation.
FORMAT = 3
NODE_ID_SIZE = 16
_NAME = "node.json"


class Identity(NamedTuple):
    """The contents of `node.json` for this start.

    Attributes:
        has_store: Whether a store was ever created here. If so, a missing store counts as
            damage.
        has_left: Whether the node has left its ring permanently.
        is_replaced: Whether it left because another node took its place. Its store may then hold
            writes that no other node has, so it must be kept.
        has_last_parts: Whether it left with part files that may be the last sound copies.
        release: The version that last started here, or empty if `node.json` has none.
    """

    node: NodeId
    generation: int
    cluster_name: str
    has_store: bool = False
    has_left: bool = False
    release: str = __version__
    is_replaced: bool = False
    has_last_parts: bool = False


def begin_generation(
    data: Path,
    cluster_name: str,
    wanted: NodeId | None,
    draw: Callable[[int], bytes] = os.urandom,
    *,
    has_served: bool = False,
) -> Identity:
    """Increment the generation durably, and choose a node id at the first start.

    Args:
        data: The node's folder, which is created if needed.
        wanted: The configured id, or None for a random one.
        draw: Returns random bytes.
        has_served: Whether the node is known to have run before, even if its folder is empty.

    Raises:
        UnknownFormat: Another release wrote `node.json`; nothing was changed.
        ConfigurationError: The file cannot be read, the settings contradict it, or the node has
            left its ring.
        DiskFailed: The file cannot be written.
    """
    data.mkdir(PRIVATE_FOLDER, parents=True, exist_ok=True)
    kept = identity_in(data)
    has_store = kept is not None and kept.has_store
    if kept is None:
        node = wanted or _draw(data, draw)
        # If node.json was lost, choose a generation above any that peers may know. Otherwise
        # they would mistake this run for an earlier one and keep the old gossip, or a good
        # store would be mistaken for an old copy. Minutes since 1970 are high enough.
        has_lived = has_served or exists(data / STORE / file_names.FORMAT)
        generation = int(time.time()) // 60 if has_lived else 1
    else:
        node = kept.node
        generation = kept.generation + 1
        if wanted is not None and wanted != node:
            raise ConfigurationError(
                f"node_id is {wanted.hex()} and {data / _NAME} says {node.hex()}; a node's "
                "id cannot change: use another data folder, or leave node_id empty"
            )
        if kept.cluster_name != cluster_name:
            raise ConfigurationError(
                f"cluster_name is {cluster_name!r} and {data / _NAME} says "
                f"{kept.cluster_name!r}; use the old name or another data folder"
            )
        if reason := reason_to_keep(data):
            raise ConfigurationError(reason)
        if kept.has_left:
            remedy = (
                shared_folder_remedy(data) or "Delete that folder to let the node join again"
            )
            raise ConfigurationError(
                f"node {short(node)} was removed from its ring for good and its data in "
                f"{data} is obsolete. {remedy}"
            )
    identity = Identity(node, generation, cluster_name, has_store)
    _write(data, identity)
    return identity


def _is_visible(path: Path) -> bool:
    try:
        return exists(path)
    except PermissionError:  # A folder above it is closed, and is named instead.
        return False


def check_data_folder(data: Path) -> None:
    """Raise ConfigurationError, with the remedy, if this user may not write a node's folder."""
    nearest = next(path for path in (data, *data.parents) if _is_visible(path))
    is_effective = os.access in os.supports_effective_ids  # Only then do capabilities count.
    for path in (nearest, data / STORE, data / _NAME):
        needed = os.R_OK if path.name == _NAME else os.W_OK  # That file is replaced as a whole.
        if _is_visible(path) and not os.access(path, needed, effective_ids=is_effective):
            owner, user = path.stat().st_uid, user_id()
            word = shlex.quote(str(data))
            remedy = (
                "make it writable, and do not mount it read-only"
                if owner == user
                else f"as root, run `mkdir -p {word} && chown -R {user} {word}`. If a container "
                "mounts the folder, do that to the host's folder, or use a named volume"
            )
            raise ConfigurationError(
                f"the node runs as user {user}, and may not write to {path}, which belongs to user "
                f"{owner}: {remedy}"
            )


def next_generation(
    former: Identity | None,
    cluster_name: str,
    wanted: NodeId | None,
    draw: Callable[[int], bytes],
) -> Identity:
    """Return the next identity of a node that keeps nothing on disk; see `begin_generation`.

    Args:
        former: The identity of the previous run, or None at the first start.
    """
    if former is None:
        return Identity(wanted or NodeId(draw(NODE_ID_SIZE)), 1, cluster_name)
    return former._replace(generation=former.generation + 1)


def note_store(data: Path, identity: Identity) -> None:
    """Record durably that the node has a store. Call this before writing to the store."""
    if not identity.has_store:
        _write(data, identity._replace(has_store=True))


def inherit(data: Path, node: NodeId, generation: int, cluster_name: str) -> None:
    """Write the identity file of a twin's node. If its store is absent, it will be refilled."""
    data.mkdir(exist_ok=True)
    _write(data, Identity(node, generation, cluster_name, has_store=True))


def outlive(data: Path, identity: Identity, generation: int) -> None:
    """Durably record a later generation that peers have seen, so the next start exceeds it."""
    _write(data, identity._replace(generation=generation, has_store=True))


def note_left(data: Path, *, is_replaced: bool = False, has_last_parts: bool = False) -> None:
    """Record durably that the node has left its ring, so that it cannot start here again."""
    identity = identity_in(data)
    if identity is not None:  # A node in memory has no folder.
        left = identity._replace(has_left=True, is_replaced=is_replaced)
        _write(data, left._replace(has_last_parts=has_last_parts))


def has_left(data: Path) -> bool:
    """Return whether the folder's node has left its ring permanently."""
    identity = identity_in(data)
    return identity is not None and identity.has_left


def forget_node(data: Path) -> None:
    """Delete the identity of a node whose store is gone, so that a new node can start here."""
    sync_folder(data)  # An identity must outlive its store.
    (data / _NAME).unlink()


def have_all_left(data: Path) -> bool:
    """Return whether nodes have run in a machine's folder, and all of them have left."""
    folders = process_folders(data)
    return bool(folders) and not any(map(_may_serve, folders))


def is_replaced(data: Path) -> bool:
    """Return whether another node has taken the place of the folder's node; see `Identity`."""
    identity = identity_in(data)
    return identity is not None and identity.is_replaced


def reason_to_keep(data: Path) -> str:
    """Return why the folder of a node that has left must not be emptied, or "" if it may be."""
    identity = identity_in(data)
    if identity is None or not (identity.is_replaced or identity.has_last_parts):
        return ""
    return (replaced_text if identity.is_replaced else last_parts_text)(identity.node, data)


def last_parts_text(node: NodeId, data: Path) -> str:
    """Return the report on a folder whose node has left with parts that no replica confirmed."""
    return (
        f"node {short(node)} has left its ring, but may have the last sound copies of some part "
        f"files: keep {data} until you have a whole backup. To run a node here again, move "
        f"{_own_files(data)} elsewhere"
    )


def _own_files(data: Path) -> str:
    return f"{data / _NAME} and {data / STORE}" if shared_folder_remedy(data) else str(data)


def replaced_text(node: NodeId, data: Path) -> str:
    """Return the report on a folder whose node was replaced, with the operator's next step."""
    own = _own_files(data)
    return (
        f"node {short(node)} cannot serve, because a node with an empty disk took its place while "
        "it was away. Its data is kept, since it may hold writes that no other node has, such as "
        f"those at level ONE. To run a node here again, move {own} elsewhere, and keep that copy "
        "as long as such writes may matter"
    )


def is_first_start(data: Path) -> bool:
    """Return whether this release has never started on the folder."""
    identity = identity_in(data)
    return identity is None or release_of(identity.release) < release_of(__version__)


def shared_folder_remedy(data: Path) -> str:
    """Return advice on rejoining for a process 0 that has left its ring.

    Its folder also contains the folders of the machine's other processes, so it must not simply
    be deleted. Return "" if none of those processes is still a member.
    """
    others = [each.name for each in process_folders(data) if each != data and _may_serve(each)]
    if not others:
        return ""
    return (
        f"Do not delete {data}: it also holds the data of other members ({', '.join(others)}). "
        f"To let process 0 join again, stop the machine, delete only {data / _NAME} and "
        f"{data / STORE}, and start it with another machine in `seeds`"
    )


def _may_serve(data: Path) -> bool:
    try:
        return not has_left(data)
    except ConfigurationError, UnknownFormat:  # Its own process reports that at its start.
        return True


def node_of(data: Path) -> NodeId | None:
    """Return the id of the folder's node, or None if no node has started there."""
    identity = identity_in(data)
    return None if identity is None else identity.node


def _write(data: Path, identity: Identity) -> None:
    text = {
        "format": FORMAT,
        "node_id": identity.node.hex(),
        "generation": identity.generation,
        "cluster_name": identity.cluster_name,
        "has_store": identity.has_store,
        "release": identity.release,
        **({"has_left": True} if identity.has_left else {}),
        **({"is_replaced": True} if identity.is_replaced else {}),
        **({"has_last_parts": True} if identity.has_last_parts else {}),
    }
    path = data / _NAME
    try:
        write_durably(path, json.dumps(text) + "\n")
    except OSError as error:
        raise DiskFailed(f"{path} cannot be written: {error}") from error


def _draw(data: Path, draw: Callable[[int], bytes]) -> NodeId:
    if exists(data / STORE / file_names.FORMAT):
        raise ConfigurationError(
            f"{data / _NAME} is missing although {data} holds a store: put the file back, or "
            "set node_id to the node's id, which its log and its peers know"
        )
    return NodeId(draw(NODE_ID_SIZE))


def identity_in(data: Path) -> Identity | None:
    """Read `node.json`; return None if no node has started in the folder."""
    path = data / _NAME
    try:
        kept = json.loads(path.read_bytes())
        found = kept["format"]
        if found in range(1, FORMAT + 1):
            node = NodeId(bytes.fromhex(kept["node_id"]))
            return Identity(
                node,
                int(kept["generation"]),
                str(kept["cluster_name"]),
                bool(kept.get("has_store")),
                bool(kept.get("has_left")),
                str(kept.get("release", "")),
                bool(kept.get("is_replaced")),
                bool(kept.get("has_last_parts")),
            )
    except FileNotFoundError:
        return None
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise ConfigurationError(
            f"{path} cannot be read ({error}); restore it, or remove it and set node_id to the "
            "node's id (its logs and its peers know it)"
        ) from error
    raise UnknownFormat(
        f"{path} has format {found!r} and this release reads up to {FORMAT}: start the release that "
        "wrote it, or use another data folder"
    )
