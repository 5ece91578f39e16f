"""Finds the backups of a target that hold something, by fetching just the files that tell.

Source: decision 0111.
"""

import time
from collections.abc import Iterable, Iterator, Sequence

from anel.backup.reading.selection import Selection, holds, selection_of
from anel.backup.targets.entries import Heading
from anel.backup.targets.fetching import opened
from anel.backup.targets.histories import in_order, newest_of
from anel.backup.targets.progress import tell
from anel.backup.targets.repository import Repository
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
    for ring_id in dict.fromkeys(each.ring_id for each in backups):
        own = in_order(each for each in backups if each.ring_id == ring_id)
        for restore in (it for newest in newest_of(own) for it in newest.unfinished):
            before = [
                each.name for each in own if restore.id not in (it.id for it in each.unfinished)
            ]
            needed |= {restore.backup, *before[-1:]}
            omitted = list(filter(None, map(selection_of, restore.omitted)))
            # A backup that omits all of them need not be fetched.
            others = [each for each in own if restore not in each.unfinished]
            needed |= {
                name for name, _ in _search(repository, others, omitted, spares_disk=True)
            }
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
