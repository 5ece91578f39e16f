"""Reads a local backup after its ring has resumed, since hard links share the ring's damage.

Source: CORRECTNESS 28; docs/design/backups.md#verification.
"""

from contextlib import closing
from pathlib import Path

from anel.backup.losses import losses_of
from anel.backup.manifest import is_instant, may_have_parts, stored_bytes
from anel.backup.node.file_check import DamagedFileError, check_file, is_bad_part
from anel.backup.reading.backup_set import BackupSet
from anel.backup.reading.lost_parts import lacking_large_parts, references_to
from anel.backup.taking.local import Manifests
from anel.backup.taking.outcome import Taken
from anel.backup.targets.progress import Step
from anel.backup.unfinished import unfinished_of
from anel.doors.kit.backups import rows
from anel.doors.kit.backups.references import users_of
from anel.errors import AnelError, CorruptData, StorageError
from anel.storage.layout.file_names import DATABASE, PARTS
from anel.storage.parts.folder import name_of
from anel.storage.store_copy import StoreCopy


def unverified(manifests: Manifests, reason: str) -> Taken:
    """Return the outcome of a backup that is not read."""
    own = manifests.values()
    return Taken(losses_of(own), unfinished_of(own), None, unverified=reason)


def verified(folder: Path, manifests: Manifests) -> Taken:
    """Read every file of a backup, and derive the parts and the rows that it lacks."""
    reading = _Reading(folder, sum(map(stored_bytes, manifests.values())))
    for copy, manifest in manifests.items():
        reading.read_database(copy, manifest["files"])
        reading.read_parts(copy)
    taken = unverified(manifests, reading.failure)._replace(
        damaged_files=reading.damaged_files, damaged_parts=list(reading.damaged_parts)
    )
    if not any(may_have_parts(each) or each["recovering"] for each in manifests.values()):
        return taken._replace(lacks_parts_of=[])
    if not is_instant(list(manifests.values())):
        return taken._replace(unchecked="it is not one instant of the whole ring")
    try:
        with closing(BackupSet(folder)) as backup:
            lacking = lacking_large_parts(backup) + references_to(backup, reading.lost_keys())
            thin = filter(backup.gap, filter(rows.is_restored, backup.tables()))
            taken = taken._replace(lacks_rows_of=list(map(rows.name_of, thin)))
    except (AnelError, OSError) as error:
        return taken._replace(unchecked=str(error))
    return taken._replace(lacks_parts_of=users_of(lacking))


class _Reading:
    """Collects what the files of a backup turn out to be.

    Attributes:
        damaged_parts: The key of each bad part file's row, by its path.
        failure: Why some file has no verdict.
    """

    def __init__(self, folder: Path, total_bytes: int) -> None:
        self._folder, self._total_bytes = folder, total_bytes
        self._step, self._done_bytes = Step("verifying"), 0
        self._sound_keys: set[bytes] = set()
        self.damaged_files: list[str] = []
        self.damaged_parts: dict[str, bytes] = {}
        self.failure = ""

    def read_database(self, copy: str, sizes: dict[str, int]) -> None:
        for name, size_bytes in sizes.items():
            path = f"{copy}/{DATABASE}/{name}"
            try:
                check_file(self._folder / path)
            except DamagedFileError:
                self.damaged_files.append(path)
            except (StorageError, OSError) as error:
                self._fail(path, error)
            self._advance(size_bytes)

    def read_parts(self, copy: str) -> None:
        database = f"{copy}/{DATABASE}"
        try:
            with closing(StoreCopy(self._folder / database)) as store:
                for file, key in store.part_entries():
                    path = f"{copy}/{PARTS}/{name_of(file.number)}"
                    try:
                        if is_bad_part(self._folder / copy / PARTS, file):
                            self.damaged_parts[path] = key
                        else:
                            self._sound_keys.add(key)
                    except StorageError as error:
                        self._fail(path, error)
                    self._advance(file.size_bytes)
        except CorruptData:
            if not any(each.startswith(database) for each in self.damaged_files):
                self.damaged_files.append(database)
        except (StorageError, OSError) as error:
            self._fail(database, error)

    def lost_keys(self) -> set[bytes]:
        """Return the keys of the parts whose files are all damaged."""
        return set(self.damaged_parts.values()) - self._sound_keys

    def _fail(self, path: str, error: Exception) -> None:
        self.failure = self.failure or f"{path} cannot be checked ({error})"

    def _advance(self, size_bytes: int) -> None:
        self._done_bytes += size_bytes
        self._step.report(self._done_bytes, self._total_bytes)
