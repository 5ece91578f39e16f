"""Derives which backups stay whatever the retention says, because they may hold a last copy.

Pins follow from the headings alone. A target stores only that an operator has ended one, so a lost
note keeps more backups, and never fewer.

Source: CORRECTNESS 28; decision 0153.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from anel.backup.targets.entries import Heading, Held
from anel.backup.targets.histories import ended_histories, histories, newest_of, part_losses
from anel.doors.kit.backups.held import HeldFor

# Why a backup may lack something unawares.
_FLAWS: tuple[tuple[HeldFor, Callable[[Heading], object]], ...] = (
    (HeldFor.NODES, lambda it: it.lacks_nodes),
    (HeldFor.CHECKS, lambda it: it.has_unverified),
    (HeldFor.CHECKS, lambda it: it.lacks_parts_of is None),
    (HeldFor.RESTORE, lambda it: it.unfinished),
)
_SHOWN_FIRST = HeldFor.PARTS, HeldFor.RESTORE, HeldFor.HISTORY, HeldFor.NODES, HeldFor.CHECKS


class Unpinned(NamedTuple):
    """An operator's word that one reason no longer keeps a backup. It is stored in targets.

    Attributes:
        number: That of the target's newest backup at the time. A later loss pins again.
    """

    name: str
    reason: HeldFor
    number: int


class Pins:
    """The pins of some backups.

    Attributes:
        guarded: The histories whose losses count: each ring's current one, and the pinned ones.
    """

    def __init__(self, backups: Sequence[Heading], unpinned: Collection[Unpinned]) -> None:
        self.backups, self._unpinned = backups, unpinned
        self._names: dict[HeldFor, set[str]] = {reason: set() for reason in HeldFor}
        ended, given_up = ended_histories(backups), self.unpinned_for(HeldFor.HISTORY)
        self.guarded = [
            own for own in histories(backups) if own not in ended or own[0].name not in given_up
        ]
        for own in self.guarded:
            if own not in ended:
                for reason, name in _last_sound(own):
                    self.add(reason, [name])
            elif own[0].part_losses is None:  # Release 0.9 has promised to keep them all.
                self.add(HeldFor.HISTORY, (each.name for each in own))
            else:
                self.add(HeldFor.HISTORY, _last_copies(own))
            self._pin_before_lost_parts(own)

    def add(self, reason: HeldFor, names: Iterable[str], number: int = 0) -> None:
        """Pin some backups, unless they were unpinned since the backup with this number."""
        self._names[reason] |= set(names) - self.unpinned_for(reason, number)

    def unpinned_for(self, reason: HeldFor, number: int = 0) -> set[str]:
        return {it.name for it in self._unpinned if it.reason is reason and it.number >= number}

    def reasons_of(self, name: str) -> list[HeldFor]:
        return [reason for reason in _SHOWN_FIRST if name in self._names[reason]]

    def groups(self) -> list[Held]:
        """Group the pinned backups by their first reason and their history."""
        return [
            Held(reason, names)
            for reason in _SHOWN_FIRST
            for own in histories(self.backups)
            if (names := [it.name for it in own if self.reasons_of(it.name)[:1] == [reason]])
        ]

    def _pin_before_lost_parts(self, history: Sequence[Heading]) -> None:
        ring = [each for each in self.backups if each.ring_id == history[0].ring_id]
        last_checked = next((it for it in history if it.lacks_parts_of is not None), history[0])
        for newest in newest_of(history):
            is_known = newest.reports_lost_parts or last_checked.reports_lost_parts
            for place in part_losses(newest, ring):
                if before := histories(each for each in ring if each.is_before(place)):
                    reason = HeldFor.PARTS if is_known or newest.unfinished else HeldFor.CHECKS
                    self.add(reason, _last_copies(before[0]), place[0])


def _last_copies(history: Sequence[Heading]) -> set[str]:
    """Return the backups that stay when the one after them may have lost something."""
    return {each.name for each in newest_of(history)} | {
        name for _, name in _last_sound(history)
    }


def _last_sound(history: Sequence[Heading]) -> Iterator[tuple[HeldFor, str]]:
    """For each flaw of the newest backup, yield the last one without it and the last without any."""
    sound = [each for each in history if not any(has_flaw(each) for _, has_flaw in _FLAWS)]
    for reason, has_flaw in _FLAWS:
        if has_flaw(history[0]):
            without = [each for each in history if not has_flaw(each)]
            yield from ((reason, each.name) for each in without[:1] + sound[:1])
