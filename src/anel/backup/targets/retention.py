"""Decides which backups a prune keeps: the newest, and the last of some days and weeks."""

from collections.abc import Callable, Hashable, Iterable, Sequence
from datetime import date
from typing import NamedTuple

from anel.backup.targets.entries import Heading


class Keep(NamedTuple):
    """How many backups of each ring a prune keeps; None stands for the target's last number."""

    newest: int
    daily: int | None = None
    weekly: int | None = None


def surplus(backups: Iterable[Heading], keep: Keep) -> set[str]:
    """Return the names of the backups that no rule keeps."""
    names: set[str] = set()
    for own in _by_ring(backups):
        kept = _last_of_each(own, _day, keep.daily) | _last_of_each(own, _week, keep.weekly)
        names |= {backup.name for backup in own[keep.newest :]} - kept
    return names


def before_losses(backups: Iterable[Heading]) -> set[str]:
    """Return each ring's last whole backup, and the last before each loss that its newest names."""
    names: set[str] = set()
    for own in _by_ring(backups):
        names.update([each.name for each in own if not each.losses][:1])
        for loss in own[0].losses:
            names.update([each.name for each in own if loss not in each.losses][:1])
    return names


def _by_ring(backups: Iterable[Heading]) -> Iterable[list[Heading]]:
    """Return the backups of each ring, the newest first."""
    by_ring: dict[str, list[Heading]] = {}
    for backup in sorted(backups, reverse=True):
        by_ring.setdefault(backup.ring_id, []).append(backup)
    return by_ring.values()


def _last_of_each(
    newest_first: Sequence[Heading], period_of: Callable[[Heading], Hashable], count: int | None
) -> set[str]:
    """Only periods that have a backup count, so none is lost while the schedule is down."""
    last: dict[Hashable, str] = {}
    for backup in newest_first:
        if len(last) == (count or 0):
            break
        last.setdefault(period_of(backup), backup.name)
    return set(last.values())


def _day(backup: Heading) -> date:
    return date.fromisoformat(backup.taken_at.partition("T")[0])


def _week(backup: Heading) -> tuple[int, int]:
    return _day(backup).isocalendar()[:2]
