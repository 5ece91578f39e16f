"""Keeps the backups that a restore reads in their target, until that restore has completed.

A refused attempt keeps its pin, because an earlier one may have deleted the ring's data. A pin's
name has the attempt's day, so a prune that deletes an expired pin cannot hit its renewal.

Source: CORRECTNESS 28; docs/design/backups.md#replacing-a-rings-data.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from hashlib import sha256
from time import time

from anel.backup.targets.entries import Entry
from anel.backup.targets.progress import tell
from anel.backup.targets.repository import JustDeleted, Repository
from anel.doors.kit.backups.held import RESTORE_PIN_DAYS
from anel.errors import CommandFailed


class RestorePins:
    """The pins of one restore: of its backup, and of those that lend it parts.

    Attributes:
        names: The backups that this attempt has pinned.
        are_needed_again: The restore advises a repetition, so its end removes no pin.
    """

    def __init__(self, repository: Repository, restore_id: str) -> None:
        self._repository, self._restore_id = repository, restore_id
        # A prune may be about to delete an expired pin, so a later day's attempt takes a new name.
        day = int(time()) // 86_400
        self._tag = f"{restore_id}{day % 0x10000:04x}"
        self.names: set[str] = set()
        self.are_needed_again = False

    def add(self, backup: Entry) -> None:
        try:
            self._repository.pin(backup, self._tag)
        except JustDeleted:
            raise
        except CommandFailed as error:  # The target may be full, or read-only for this user.
            tell(f"warning: a prune may delete {backup.name} meanwhile, because {error.text}")
        else:
            self.names.add(backup.name)

    def remove_all(self) -> None:
        """Remove the pins of earlier attempts too."""
        try:
            self._repository.unpin(
                pin for pin in self._repository.pins() if pin.tag.startswith(self._restore_id)
            )
        except CommandFailed as error:
            tell(
                f"warning: the backup may stay pinned for {RESTORE_PIN_DAYS} days: {error.text}"
            )


@contextmanager
def pinned_for(purpose: str, repository: Repository, entry: Entry) -> Iterator[RestorePins]:
    """Pin a backup until its restore has completed.

    After any error the pins stay, even after a refusal, because an earlier attempt may already have
    deleted the ring's data.

    Args:
        purpose: The same for all attempts of one restore, so that the last ends the pins of all.
    """
    restore_id = sha256(ascii((entry.name, purpose)).encode()).hexdigest()[:12]
    pins = RestorePins(repository, restore_id)
    pins.add(entry)
    is_complete = False
    try:
        yield pins
        is_complete = not pins.are_needed_again
    finally:
        if is_complete:
            pins.remove_all()
        elif entry.name in pins.names:
            tell(
                f"the backup stays pinned for {RESTORE_PIN_DAYS} days; to use it again, name it "
                f"with --backup {entry.name}"
            )
