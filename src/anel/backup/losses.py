"""The record of data that a node has lost through damage, which its backups carry on.

Each line of the file is one loss. While a ring's newest backup names a loss, a prune keeps the last
backup from before it. Only an operator can tell when enough has been restored, and deletes the file.

Source: decision 0026.
"""

from collections.abc import Iterable
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from anel.env import NodeId, short
from anel.printable import printable
from anel.storage.folder import write_durably

LOSSES = "losses.txt"  # In the node's folder, so that it outlasts the store.


def note_loss(data: Path, text: str, now_s: float) -> None:
    """Add a sentence to the record in a node's folder, durably."""
    line = f"{text} ({datetime.fromtimestamp(now_s, UTC):%Y-%m-%dT%H:%M:%SZ})"
    write_durably(data / LOSSES, "".join(f"{each}\n" for each in (*losses_in(data), line)))


def losses_in(data: Path) -> list[str]:
    """Return the losses that a node's folder records."""
    try:
        return list(filter(None, (data / LOSSES).read_text(errors="replace").splitlines()))
    except FileNotFoundError:
        return []
    except OSError as error:
        return [f"{data / LOSSES} cannot be read: {error.strerror}"]


def losses_for_manifest(data: Path, node: NodeId, *, lacks_parts: bool) -> dict[str, list[str]]:
    """Return the field of a manifest that says why the copy of a node may lack data, if it may."""
    losses = losses_in(data)
    if lacks_parts:
        losses.append(f"node {short(node)} had damaged parts that no other copy had replaced")
    return {"losses": losses} if losses else {}


def losses_of(manifests: Iterable[dict[str, Any]]) -> list[str]:
    """Return the losses that the manifests of a backup's nodes name."""
    return sorted({loss for each in manifests for loss in each.get("losses", ())})


def loss_warning(loss: str) -> str:
    return printable(f"the backup may lack data, because {loss}")
