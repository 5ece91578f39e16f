"""Verifies the files of a checkpoint, so that no backup holds unnoticed damage.

Such a backup could not be restored, and would replace one that can.

Python cannot compute RocksDB's checksums, so RocksDB's repair reads each table alone in a scratch
folder.

Source: CORRECTNESS 28; docs/design/backups.md#pruning.
"""

from contextlib import closing, suppress
from functools import lru_cache
from pathlib import Path

from anel.errors import CorruptData
from anel.storage.integrity.file_checks import flaws_of
from anel.storage.integrity.table_check import is_bad_table
from anel.storage.parts.folder import name_of, read_part
from anel.storage.parts.stubs import PartFile
from anel.storage.rocks_files.log_format import broken_header, record_end
from anel.storage.rocks_files.manifest import blob_families
from anel.storage.store_copy import StoreCopy
from anel.system.files import drop_cached
from anel.system.paths import matching

# Some of RocksDB's errors about a blob file do not name it.
_BLOB_ERRORS = "Blob ", "reading blob", "blob record", "Column family ID mismatch"


class DamagedFileError(OSError):
    """Two reads of a checkpoint's file have found bad bytes."""

    def __init__(self, name: str, text: str = "") -> None:
        super().__init__(text or f"the file {name} is damaged")
        self.name = name


def check_file(path: Path) -> None:
    """Read a file of a database. This blocks.

    Raises:
        DamagedFileError: A restore would meet damage in it.
        StorageError: That is unknown, as on a full disk.
    """
    if path.suffix == ".sst":
        is_damaged = is_bad_table
    elif path.suffix == ".blob":
        is_damaged = _has_bad_value
    elif path.suffix == ".log" or path.name.startswith("MANIFEST-"):
        is_damaged = _has_bad_record
    else:
        return
    if is_damaged(path):
        drop_cached(path)
        if is_damaged(path):
            raise DamagedFileError(path.name)


def is_bad_part(parts: Path, file: PartFile) -> bool:
    """Return whether two reads find a part file damaged or missing; they may raise `DiskFailed`."""
    for _ in range(2):
        with suppress(CorruptData):
            read_part(parts, file)
            return False
        with suppress(OSError):  # The next read tells.
            drop_cached(parts / name_of(file.number))
    return True


@lru_cache(maxsize=1)  # A checkpoint never changes.
def _blob_families(database: Path) -> dict[int, int]:
    manifests = matching(database, "MANIFEST-*")
    return blob_families(manifests[-1]) if manifests else {}


def _has_bad_value(path: Path) -> bool:
    """A blob file may also hold values that are obsolete, and their damage does no harm."""
    size_bytes, family = path.stat().st_size, _blob_families(path.parent).get(int(path.stem))
    if not any(flaws_of(path, size_bytes, family, is_uncached=False)):
        return False
    if flaws_of(path, size_bytes, is_uncached=False).is_corrupt:  # Whatever its family is.
        return True
    try:
        with closing(StoreCopy(path.parent)) as store:
            store.read_all()
    except CorruptData as error:
        if any(each in error.text for each in (path.name, *_BLOB_ERRORS)):
            return True
        raise
    return False


def _has_bad_record(path: Path) -> bool:
    """The last record may be incomplete, as after a crash."""
    data, at = path.read_bytes(), 0
    while end := record_end(data, at, checked=True):
        at = end
    return record_end(data, at, checked=False) > 0 or broken_header(path) is not None
