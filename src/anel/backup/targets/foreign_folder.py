"""A folder target as root uses it, if other users can write there too.

A schedule stops at the first file or folder that is private to root. So root gives what it writes
to the folder's owner, but only if that user learns nothing from it. Root follows only its own
links there, and holds each folder open while it works in it, so none can be replaced by a link.

It stays root here, since it must read its own earlier backups. A user can move root's links, so it
follows them only to places that the writers of the link's folder can change too. For a target that
another user has assembled from links, root must run the command as that user.

Source: docs/design/backups.md#running-as-root.
"""

import os
import shlex
import stat
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from itertools import groupby
from pathlib import Path
from secrets import token_hex

from anel.backup.targets.encrypted_target import ENCRYPTED
from anel.backup.targets.progress import tell
from anel.backup.targets.target import INCOMING, FolderTarget, entries_in, is_shared
from anel.errors import CommandFailed
from anel.system.owners import (
    Owner,
    PlantedLinkError,
    hand_over,
    is_root,
    may_others_change,
    may_others_write,
    nearest_existing,
    opened_folder,
    past_own_link,
    read_file,
    reopened,
    without_links,
)
from anel.system.paths import is_folder, matching

type RunsRing = Callable[[int], bool]
"""Returns whether a user id runs the ring that is backed up."""


def for_this_user(target: FolderTarget, runs_ring: RunsRing | None) -> FolderTarget:
    """Return the target itself, unless root must be careful in it.

    Args:
        runs_ring: None for a command that writes no data of a ring, but only pins, leases and
            notes. Those may go to an owner who has made all backups there.
    """
    if not is_root():
        return target
    try:
        real = without_links(target.root)
        existing = nearest_existing(real)
        if not may_others_change(existing):
            return target
        owner, has_group = Owner.of(existing), existing == real and is_shared(real.stat())
        is_heir = bool(owner.user) and (
            owners_of_backups(real) <= {owner.user}
            if runs_ring is None
            else runs_ring(owner.user)
        )
        is_private = not (is_heir or has_group)
        warning = _lockout_warning(target, real, owner.user, runs_ring) if is_private else ""
    except OSError as error:
        raise CommandFailed(f"{target} cannot be used: {error.strerror or error}") from error
    user, group = owner if is_heir else (-1, owner.group if has_group else -1)
    heir = Owner(user, group)
    return ForeignFolder(target.root, real, heir, has_group=has_group, warning=warning)


def _lockout_warning(
    target: FolderTarget, real: Path, owner: int, runs_ring: RunsRing | None
) -> str:
    """Say whose schedule root's private files may stop; "" if nothing points to another user."""
    private = f"warning: the new files in {target} stay private to root"
    existing, makers = nearest_existing(real), owners_of_backups(real)
    # Any new folders on the way to the target are private too.
    top = existing.joinpath(*real.relative_to(existing).parts[:1])
    path = shlex.quote(str(top))
    if owner and runs_ring:
        user, why = owner, "is not known to run this ring"
    elif user := max(makers, default=0):
        why = "has not made all its backups" if user == owner else "does not own that folder"
    elif runs_ring and not makers and may_others_write(existing) and not runs_ring(0):
        return (
            f"{private}. If the node's user backs up there too, run `chown -R USER {path}` "
            "afterwards"
        )
    else:
        return ""
    return (
        f"{private}, because user {user} {why}. Only if that user does run the ring, run "
        f"`chown -R {user} {path}` afterwards"
    )


def owners_of_backups(folder: Path, name: str = "") -> set[int]:
    """Return the users who own the entries in a folder target, or the one of a certain backup."""
    users = set()
    for prefix in ("", ENCRYPTED):
        for entry in matching(folder / prefix, f"backups/{name or '*'}.json"):
            with suppress(FileNotFoundError):  # A prune has just deleted it.
                users.add(Owner.of(entry).user)
    return users


class ForeignFolder(FolderTarget):
    """Implements `Target` with descriptors of folders in place of paths.

    Args:
        real: The same folder as `root`, without links in its path.
        heir: Gets all that is created; an id of -1 stays root's.
        has_group: All that is created is shared with the heir's group.
        warning: Shown before the first write, if there is one.
    """

    def __init__(
        self, root: Path, real: Path, heir: Owner, *, has_group: bool, warning: str
    ) -> None:
        super().__init__(root)
        self._real, self._heir, self._warning = real, heir, warning
        self._mode = 0o770 if has_group else 0o700

    def write(self, name: str, data: bytes) -> None:
        warning, self._warning = self._warning, ""
        if warning:
            tell(warning)
        path, partial = self._real / name, token_hex(8)
        with (
            self._failing_as("written"),
            self._opened(self._real / INCOMING, creates=True) as incoming,
            self._opened(path.parent, creates=True) as folder,
        ):
            flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL
            try:
                with open(os.open(partial, flags, 0o600, dir_fd=incoming), "wb") as file:
                    hand_over(file.fileno(), *self._heir, self._mode & 0o666)
                    file.write(data)
                    file.flush()
                    os.fsync(file.fileno())
                os.replace(partial, path.name, src_dir_fd=incoming, dst_dir_fd=folder)
            finally:
                with suppress(FileNotFoundError):
                    os.unlink(partial, dir_fd=incoming)
            os.fsync(folder)

    def _read_file(self, name: str) -> bytes:
        path = self._real / name
        with self._opened(path.parent) as folder, past_own_link(path, folder) as (real, parent):
            return read_file(real.name, parent, real)

    def _entries(self, prefix: str) -> Iterator[tuple[str, os.stat_result]]:
        with self._opened(self._real / prefix) as folder:
            for name, facts in entries_in(folder, follows_links=False):
                if not stat.S_ISLNK(facts.st_mode):
                    yield name, facts
                elif found := _facts_past_link(self._real / prefix / name, folder, facts):
                    yield name, found

    def delete(self, names: Sequence[str]) -> bool:
        paths = sorted(self._real / name for name in names)
        with self._failing_as("written"):
            for parent, some in groupby(paths, key=lambda path: path.parent):
                with suppress(FileNotFoundError), self._opened(parent) as folder:
                    for path in some:
                        with suppress(FileNotFoundError):
                            os.unlink(path.name, dir_fd=folder)
                    os.fsync(folder)
        return False

    @contextmanager
    def _opened(self, folder: Path, *, creates: bool = False) -> Iterator[int]:
        """Open each folder of a path within the one before it, and yield the last."""
        with ExitStack() as stack:
            descriptor = stack.enter_context(opened_folder(folder.anchor, None, folder))
            for step in [*reversed(folder.parents), folder][1:]:
                path, parent = stack.enter_context(past_own_link(step, descriptor))
                try:
                    descriptor = stack.enter_context(opened_folder(path.name, parent, path))
                except FileNotFoundError:
                    if not creates:
                        raise
                    with suppress(FileExistsError):  # Another command has just made it.
                        os.mkdir(path.name, 0o700, dir_fd=parent)
                    descriptor = stack.enter_context(opened_folder(path.name, parent, path))
                    self._adopt(descriptor, parent)
            yield stack.enter_context(reopened(descriptor))

    def _adopt(self, folder: int, parent: int) -> None:
        """Make the heir the owner of a new folder, and make it durable."""
        with reopened(folder) as created, reopened(parent) as above:
            # The owner may have renamed an older folder of root's to this name.
            if not os.listdir(created):
                hand_over(created, *self._heir, self._mode)
            os.fsync(above)


def _facts_past_link(link: Path, folder: int, own: os.stat_result) -> os.stat_result | None:
    """Return what a listing says of a link; None if it leads nowhere."""
    try:
        with past_own_link(link, folder) as (real, parent):
            return os.stat(real.name, dir_fd=parent, follow_symlinks=False)
    except FileNotFoundError:
        return None
    except PlantedLinkError:
        if is_folder(link):  # All that is below it would seem to be missing.
            raise
        return own
