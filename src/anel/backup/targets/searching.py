"""Finds the backups of a target that hold something, by fetching just the files that tell.

An index in each entry would be quicker, but stored entries lack one, and it could not list every
key.

Source: docs/design/backups.md#restoring-objects.
"""

import time
from collections.abc import Iterable, Iterator, Sequence

from anel.backup.reading.selection import Selection, holds, selection_of
from anel.backup.targets.entries import Heading
from anel.backup.targets.fetching import opened
from anel.backup.targets.histories import by_ring, in_order, newest_of
from anel.backup.targets.progress import tell
from anel.backup.targets.repository import Repository
from anel.backup.unfinished import Unfinished
from anel.errors import AnelError


def newest_with(
    repository: Repository, backups: Iterable[Heading], selections: Sequence[Selection]
) -> dict[Selection, str]:
    """Return, for each selection that one of some backups has, the name of the newest such one."""
    found: dict[Selection, str] = {}
    for name, held in _search(repository, backups, selections):
        found |= dict.fromkeys(held or (), name)
    return found


def needed_for_restores(repository: Repository, backups: Sequence[Heading]) -> set[str]:
    """Return the backups that a prune must keep, because a ring's newest one met a restore.

    They are the one that is being restored, the last one from before that restore, and the last one
    with each object that the newest omits. One that cannot be read might be that, and is kept too.
    """
    needed: set[str] = set()
    for ring in by_ring(backups):
        for newest in newest_of(ring):
            for restore in newest.unfinished:
                needed |= _needed_for(restore, repository, ring)
    return needed


def _needed_for(
    restore: Unfinished, repository: Repository, ring: Sequence[Heading]
) -> set[str]:
    needed = {restore.backup}
    for backup in reversed(in_order(ring)):
        if all(each.id != restore.id for each in backup.unfinished):
            needed.add(backup.name)
            break
    omitted = list(filter(None, map(selection_of, restore.omitted)))
    # A backup that omits all of them need not be fetched.
    others = [backup for backup in ring if restore not in backup.unfinished]
    for name, _ in _search(repository, others, omitted, spares_disk=True):
        needed.add(name)
    return needed


def _search(
    repository: Repository,
    backups: Iterable[Heading],
    selections: Sequence[Selection],
    *,
    spares_disk: bool = False,
) -> Iterator[tuple[str, list[Selection] | None]]:
    """Yield the backups that are the newest to hold some selections; None for an unreadable one."""
    missing = list(selections)
    for heading in reversed(in_order(backups)):
        if not missing:
            return
        try:
            with opened(
                repository, repository.entry(heading.name), spares_disk=spares_disk
            ) as backup:
                held = [
                    each for each in missing if holds(backup, each, int(time.time() * 1000))
                ]
        except AnelError as error:
            tell(f"warning: the backup {heading.name} cannot be searched: {error.text}")
            yield heading.name, None
            continue
        if held:
            missing = [each for each in missing if each not in held]
            yield heading.name, held
