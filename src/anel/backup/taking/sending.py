"""Sends a checkpoint of every node to a target, through one node.

Source: CORRECTNESS 28; docs/design/backups.md#targets and docs/design/backups.md#verification.
"""

from contextlib import suppress
from datetime import UTC, datetime
from typing import Any, NamedTuple

from anel import __version__
from anel.backup.losses import losses_of
from anel.backup.manifest import may_have_parts
from anel.backup.reading.lost_parts import lacking_large_parts, lacking_parts
from anel.backup.taking.outcome import Taken
from anel.backup.taking.remote_ring import RemoteRing
from anel.backup.targets.entries import Entry, Heading
from anel.backup.targets.histories import join_history, names_of, note_lost_parts
from anel.backup.targets.progress import tell
from anel.backup.targets.repository import Checked, FileChanged, Repository
from anel.backup.unfinished import unfinished_of
from anel.doors.kit.backups.references import Reference
from anel.errors import AnelError, CheckpointDamaged, CommandFailed
from anel.node.checkpoints import Instant

_ATTEMPTS_MAX = 3  # A node that meets damaged files deals with them, and can then be backed up.


class Sent(NamedTuple):
    """A backup that is complete in its target.

    Attributes:
        lacking: The references that it cannot resolve; None if they are unknown.
        backups: All that the target now has.
        is_after_loss: The ring may have lost rows since its last backup.
    """

    entry: Entry
    instant: Instant
    taken: Taken
    checked: Checked
    lacking: list[Reference] | None
    backups: list[Heading]
    is_after_loss: bool


def send_backup(
    ring: RemoteRing, repository: Repository, *, check_days: float, with_small: bool
) -> Sent:
    """Take and send a backup, and try again if that has met a damaged file or was overtaken.

    Args:
        check_days: In so many days, the backups read the whole target once; 0 for never.
        with_small: Also look for lost parts that lie among the rows.
    """
    attempt, damage = 0, ""
    while True:
        attempt += 1
        earlier, unreadable = repository.headings()  # A wrong target pauses no node.
        instant = None
        try:
            instant, now = ring.take(), datetime.now(UTC)
            # Its number must follow all that ended before its instant, and none with a later one.
            is_overtaken = set(repository.names()).difference(names_of(earlier), unreadable)
            if is_overtaken and attempt < _ATTEMPTS_MAX:
                continue
            return _send(
                ring,
                instant,
                now,
                repository,
                earlier,
                unreadable,
                check_days=check_days,
                with_small=with_small,
            )
        except AnelError as error:
            if isinstance(error, FileChanged) and instant:
                with suppress(AnelError):  # Otherwise the next run tells the node.
                    ring.read(instant.id, error.piece, has_changed=True)
            if isinstance(error, FileChanged | CheckpointDamaged):
                damage = error.text
                if attempt < _ATTEMPTS_MAX:
                    tell(f"warning: {damage}; taking the backup again")
                    continue
            if damage:
                text = f"{damage}, so a disk may be failing; see `anel status`"
            elif instant:
                text = f"{error.text}; the next run sends only what is still missing"
            else:
                raise
            raise CommandFailed(f"no backup was made: {text}") from error
        finally:
            if instant:
                ring.drop(instant)


def taken_of(entry: Entry, unchecked: str = "") -> Taken:
    """Return the outcome of a target's backup."""
    # An entry without a number records no search.
    if entry.lacks_parts_of is None and entry.number:
        unchecked = unchecked or "some node could not tell"
    unverified = (
        "a node could not check some files, and its log says why" * entry.has_unverified
    )
    return Taken(entry.losses, entry.unfinished, entry.lacks_parts_of, unchecked, unverified)


def _send(
    ring: RemoteRing,
    instant: Instant,
    now: datetime,
    repository: Repository,
    earlier: list[Heading],
    unreadable: list[str],
    *,
    check_days: float,
    with_small: bool,
) -> Sent:
    files, has_unverified = ring.files(instant)
    entry = Entry(
        name=instant.id,
        taken_at=f"{now:%Y-%m-%dT%H:%M:%S.%f}Z",
        release=__version__,
        cluster_name=ring.status["cluster_name"],
        ring_id=ring.status["ring_id"],
        nodes=len(instant.nodes),
        files=files,
        lacks_nodes=bool(instant.missing),
        has_unverified=has_unverified,
    )
    manifests = [ring.manifest(entry, node) for node in instant.nodes]
    entry.unfinished, entry.losses = unfinished_of(manifests), losses_of(manifests)
    entry.epoch = manifests[0]["epoch"]
    own = [each for each in earlier if each.ring_id == entry.ring_id]
    if own and entry.lacks_nodes:  # An absent node may have them on record.
        entry.losses = sorted({*entry.losses, *max(own, key=lambda it: it.place).losses})
    join_history(entry, manifests, earlier, unreadable)
    is_after_loss = bool(own) and entry.history == entry.name
    try:
        lacking, unchecked = _lacking(ring, instant, manifests, with_small=with_small), ""
    except AnelError as error:
        lacking, unchecked = None, error.text
    note_lost_parts(entry, lacking, own)
    share = None
    if last := max(earlier, key=lambda it: it.place, default=None):
        entry.checked_to = last.checked_to
        days = (now - datetime.fromisoformat(last.taken_at)).total_seconds() / 86_400
        share = days / check_days if check_days else None
    checked = repository.add(entry, lambda piece: ring.read(instant.id, piece), share)
    taken, backups = taken_of(entry, unchecked), [*earlier, entry.heading]
    return Sent(entry, instant, taken, checked, lacking, backups, is_after_loss)


def _lacking(
    ring: RemoteRing, instant: Instant, manifests: list[dict[str, Any]], *, with_small: bool
) -> list[Reference]:
    if not any(map(may_have_parts, manifests)):
        return []
    with ring.opened(instant) as copies:
        return lacking_parts(copies) if with_small else lacking_large_parts(copies)
