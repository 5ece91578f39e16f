"""Finds the user who runs a node, and lets root's commands act as that user in the node's folder.

Without a node's folder, the kernel tells who owns the other end of the connection. That user sees
all of the backup anyway, unless it travels in TLS, and then root keeps its files.

Source: docs/design/backups.md#running-as-root.
"""

import os
import shlex
from collections.abc import Collection, Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from http.client import HTTPException
from pathlib import Path

from anel.backup.targets.foreign_folder import owners_of_backups
from anel.backup.targets.progress import tell
from anel.cli.contact import TIMEOUT_SECONDS, Contact, connection_to, headers_for, tls_context
from anel.cli.credentials import CREDENTIALS
from anel.cli.failures import CommandFailed
from anel.storage.layout.file_names import STORE
from anel.system.owners import (
    Owner,
    PlantedLinkError,
    acting_as,
    is_root,
    may_be_unmapped,
    nearest_existing,
    without_links,
)
from anel.system.paths import exists, matching
from anel.system.sockets import user_of_peer


def node_user(folders: Iterable[Path]) -> Owner | None:
    """Return the owner of what some nodes have created in their folders, if it is one user."""
    created = (folder / name for folder in folders for name in ("node.json", STORE))
    owners = [Owner.of(path) for path in created if exists(path)]
    return owners[0] if len({owner.user for owner in owners}) == 1 else None


def runs_ring(contact: Contact, target: Path, user: int) -> bool:
    """Return whether a user of this machine is known to run the ring that a contact reaches."""
    last = contact.get("/status").get("backup") or {}
    if (folder := CREDENTIALS.folders.get(contact.answered)) is not None:
        owner = node_user([folder])
        return owner is not None and owner.user == user
    # Anybody can name a file like the schedule's last backup, so the kernel must agree.
    is_scheduled = last.get("interval_seconds") and last["name"]
    has_backup = is_scheduled and owners_of_backups(target, last["name"]) == {user}
    return bool(has_backup) and _sender_at(contact.answered) == user


def _sender_at(address: str) -> int | None:
    """Return the user of this machine who answers at an address, and so sees all that it sends."""
    if tls_context(address) is not None:  # A tunnel would own the port, and see nothing.
        return None
    with closing(connection_to(address, TIMEOUT_SECONDS)) as connection:
        try:
            connection.request("GET", "/status", headers=headers_for(address))
            connection.getresponse().read()  # Only an accepted connection has its owner.
        except OSError, HTTPException:
            return None
        user = user_of_peer(connection.sock) if connection.sock else None
    return None if user is None or may_be_unmapped(user) else user


@contextmanager
def as_node_user(data: Path, nodes: Collection[Path], written: Path) -> Iterator[Path]:
    """If root is to write into another user's data folder, let it do so as that user.

    Args:
        data: The folder of a ring or of a machine.
        nodes: The folders of its nodes.
        written: The place that is written. Outside `data`, what root writes stays root's.

    Yields:
        The path by which to write there. That user may be unable to enter root's working folder.
    """
    absolute = Path(os.path.abspath(written))
    owner = node_user(nodes) if is_root() and absolute.is_relative_to(data) else None
    if owner is None or not owner.user:
        yield written
        return
    try:
        parent = nearest_existing(without_links(absolute))
    except PlantedLinkError as error:
        raise CommandFailed(f"nothing was done, because {error.strerror}") from error
    watched = [parent, *nodes, *(node / STORE for node in nodes)]
    before = _files_of_root(watched)
    with acting_as(owner, [data, parent]):
        yield absolute
    if _files_of_root(watched) - before:
        tell(
            f"warning: root could not act as user {owner.user}, who runs the node; give that user "
            f"the new files with `chown -R {owner.user} {shlex.quote(str(data))}`"
        )


def _files_of_root(folders: Iterable[Path]) -> set[Path]:
    found = set()
    for path in (each for folder in folders for each in matching(folder, "*")):
        with suppress(FileNotFoundError):  # The node has just removed it.
            if not Owner.of(path).user:
                found.add(path)
    return found
