"""Plans which backups of a target are deleted: by a prune, by name, or by a release.

A plan changes nothing, so a dry run and a question show exactly what `carry_out` would do.

Source: CORRECTNESS 28; decision 0153.
"""

from collections.abc import Collection, Sequence
from typing import NamedTuple

from anel.backup.targets.donors import Donors
from anel.backup.targets.entries import Heading, Held
from anel.backup.targets.histories import (
    by_ring,
    ended_histories,
    histories,
    newest_of,
    part_losses,
)
from anel.backup.targets.pins import Pins, Unpinned
from anel.backup.targets.repository import Repository
from anel.backup.targets.retention import Keep, retained
from anel.backup.targets.searching import needed_for_restores
from anel.doors.kit.backups.held import HeldFor
from anel.errors import CommandFailed

_HELD = "held"  # The note with the last prune's pins and their sizes, which decides nothing.
_UNPINNED = "unpinned"


class Plan(NamedTuple):
    """What a command is about to delete.

    Attributes:
        keep: The retention of a prune, including the numbers that the target remembers.
    """

    removed: list[str]
    pins: Pins
    keep: Keep | None = None


class Pruned(NamedTuple):
    """The outcome of a plan.

    Attributes:
        is_versioned: Whether the bucket has kept what was deleted, as older versions.
        held: The backups that stay pinned.
    """

    removed: list[str]
    freed_bytes: int
    keep: Keep | None
    is_versioned: bool
    held: list[Held]


def prune(repository: Repository, keep: Keep, spared: str = "") -> Pruned:
    """Delete the backups that are neither retained nor pinned, and the chunks that none needs."""
    return carry_out(repository, plan_prune(repository, repository.remember(keep), spared))


def plan_prune(repository: Repository, keep: Keep, spared: str = "") -> Plan:
    """Apply a retention; `spared` was just added, and stays in any case."""
    assert keep.newest >= 1
    keep, pins = repository.completed(keep), _pins_in(repository)
    old = {it.name for it in pins.backups}.difference(
        [spared], *retained(pins.backups, keep).values()
    )
    return Plan(_replaceable(repository, pins, old, spared), pins, keep)


def plan_release(repository: Repository, name: str) -> Plan:
    """Delete the ended history to which a backup belongs, except for what has other pins."""
    name, backups = repository.entry(name).name, list(repository.each(Heading))
    if not (old := _ended_with(name, backups)):
        raise CommandFailed(
            f"{name} is not from before a loss: leave it to the retention, or use `anel backup "
            "delete`"
        )
    marks = [Unpinned(each, HeldFor.HISTORY, 0) for each in old]
    pins = Pins(backups, marks + repository.note(_UNPINNED, list[Unpinned]))
    return Plan(_replaceable(repository, pins, old), pins)


def plan_deletion(repository: Repository, names: Collection[str], ring: str | None) -> Plan:
    """Delete some backups, or all of the ring whose id begins so, even if they are pinned."""
    backups, unreadable = repository.headings()
    backups += repository.each(
        Heading, [it for it in unreadable if it not in names]
    )  # It raises.
    if unknown := set(names).difference(unreadable, (each.name for each in backups)):
        raise repository.no_backup(min(unknown))
    if ring is not None:
        found = by_ring(each for each in backups if each.ring_id.startswith(ring))
        if len(found) != 1:
            raise CommandFailed(
                f"{repository.target} has backups of {len(found) or 'no'} rings whose id begins "
                f"with {ring!r}; `anel backup list` shows the ids"
            )
        names = [each.name for each in found[0]]
    pins = _pins_in(repository, backups)
    _share_pins(repository, pins, _unpinned_among(pins, names))
    _pin_contents(repository, pins, names)
    return Plan(sorted(set(names)), pins)


def carry_out(repository: Repository, plan: Plan) -> Pruned:
    held = plan.pins.groups()
    if plan.keep is None:  # Pins may move or end, and the other backups were not searched.
        staying = [each for each in plan.pins.backups if each.name not in plan.removed]
        _lower_unpins(repository, max((each.number for each in staying), default=0))
        held = pinned(repository, staying, held)
    freed_bytes, is_versioned = repository.remove(plan.removed, held)
    repository.write_note(_HELD, held)
    return Pruned(plan.removed, freed_bytes, plan.keep, is_versioned, held)


def pinned(
    repository: Repository, backups: Sequence[Heading], found: Sequence[Held] = ()
) -> list[Held]:
    """Return the pins for a report. Sizes, and pins that take a search, are the last prune's."""
    pins, noted = _pins_in(repository, backups), repository.note(_HELD, list[Held])
    for each in (*noted, *found):
        if each.reason in (HeldFor.PARTS, HeldFor.RESTORE):
            pins.add(each.reason, each.names)
    sizes = {tuple(each.names): each.size_bytes for each in noted}
    return [Held(it.reason, it.names, sizes.get(tuple(it.names), 0)) for it in pins.groups()]


def unpin(repository: Repository, name: str, *, ends_all: bool) -> tuple[list[str], list[Held]]:
    """End a backup's pins; return the backups that have lost their last one, and the pinned ones.

    A backup from before a loss of rows stands for its whole history. Its other pins, which guard
    something else, end only with `ends_all`.
    """
    name, pins = repository.entry(name).name, _pins_in(repository)
    backups, history = pins.backups, _ended_with(name, pins.backups)
    before = pinned(repository, backups)
    was_pinned = {it for each in before for it in each.names}
    (own,) = (each for each in backups if each.name == name)
    number = max(each.number for each in backups)
    marks = {Unpinned(each, HeldFor.HISTORY, number) for each in history}
    if name in was_pinned and (ends_all or not history):
        older = (it for it in backups if it.ring_id == own.ring_id and it.is_before(own.place))
        heirs = {each.name for each in older} - was_pinned  # The pin would pass on to them.
        reasons = HeldFor.PARTS, HeldFor.NODES, HeldFor.CHECKS
        marks |= {Unpinned(each, it, number) for each in (name, *heirs) for it in reasons}
        if not any(it.reason is HeldFor.PARTS and name in it.names for it in before):
            # One of them may have a part's last copy, which the operator has not given up.
            marks -= {Unpinned(each, HeldFor.PARTS, number) for each in heirs}
    present = {each.name for each in backups}
    marks.update(it for it in repository.note(_UNPINNED, list[Unpinned]) if it.name in present)
    repository.write_note(_UNPINNED, sorted(marks))
    held = pinned(repository, backups)
    return sorted(was_pinned.difference(*(each.names for each in held))), held


def _lower_unpins(repository: Repository, number: int) -> None:
    """New backups reuse the numbers above the last one, and their losses must pin again."""
    marks = repository.note(_UNPINNED, list[Unpinned])
    if any(it.number > number for it in marks):
        lowered = {it._replace(number=min(it.number, number)) for it in marks}
        repository.write_note(_UNPINNED, sorted(lowered))


def _pins_in(repository: Repository, backups: Sequence[Heading] | None = None) -> Pins:
    backups = list(repository.each(Heading)) if backups is None else backups
    return Pins(backups, repository.note(_UNPINNED, list[Unpinned]))


def _ended_with(name: str, backups: Sequence[Heading]) -> set[str]:
    ended = ({each.name for each in own} for own in ended_histories(backups))
    return next((names for names in ended if name in names), set())


def _unpinned_among(pins: Pins, names: Collection[str]) -> list[Heading]:
    return [it for it in pins.backups if it.name in names and not pins.reasons_of(it.name)]


def _replaceable(
    repository: Repository, pins: Pins, old: Collection[str], spared: str = ""
) -> list[str]:
    """Return those of some backups that may go, and add the pins that keep the others.

    A backup that is known to lack a chunk replaces none: a ring's newest one stops the command, and
    a pinned one shares its pins with the earlier ones of its history.
    """
    doomed = _unpinned_among(pins, old)
    shrinking = [own for own in by_ring(pins.backups) if any(it in doomed for it in own)]
    newest = [it.name for own in shrinking for it in newest_of(own) if it.name != spared]
    _share_pins(repository, pins, doomed, newest)
    _pin_contents(repository, pins, old)
    return sorted(each.name for each in _unpinned_among(pins, old))


def _share_pins(
    repository: Repository, pins: Pins, doomed: Sequence[Heading], newest: Sequence[str] = ()
) -> None:
    """Pin the backups before a pinned one that lacks a chunk; raise if one of `newest` does."""
    replaced = {
        each.name: earlier
        for own in histories(pins.backups)
        for at, each in enumerate(own)
        if pins.reasons_of(each.name)
        and (earlier := [it.name for it in own[at:] if it in doomed])
    }
    for name, place in repository.broken([*newest, *replaced]).items():
        if name in newest:
            raise CommandFailed(
                f"nothing was pruned, because the backup {name} needs {place}, which is missing, "
                "damaged or archived; take a new backup of that ring, and see `anel backup verify`"
            )
        for reason in pins.reasons_of(name):
            pins.add(reason, replaced[name])


def _pin_contents(repository: Repository, pins: Pins, old: Collection[str]) -> None:
    """Add the pins that only a look into backups can tell. Sound rings need no such look."""
    if _unpinned_among(pins, old):
        pins.add(HeldFor.RESTORE, needed_for_restores(repository, pins.backups))
    donors = Donors(repository, spares_disk=True)
    for history in pins.guarded:
        checked = [each for each in history if each.lacks_parts_of is not None]
        for needy in newest_of(history) + [it for it in checked[:1] if it is not history[0]]:
            doomed = _unpinned_among(pins, old)
            is_unknown = needy.part_losses is None and needy.lacks_parts_of is None
            if needy.reports_lost_parts or (
                is_unknown and any(each.ring_id == needy.ring_id for each in doomed)
            ):
                number = max((place[0] for place in part_losses(needy, history)), default=0)
                given_up = pins.unpinned_for(HeldFor.PARTS, number)
                staying = [each for each in pins.backups if each not in doomed]
                doomed = [each for each in doomed if each.name not in given_up]
                pins.add(HeldFor.PARTS, donors.last_copies(needy, doomed, staying), number)
