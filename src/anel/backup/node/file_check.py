"""Verifies the files of a checkpoint's database, so that no backup holds unnoticed damage.

Such a backup could not be restored, and would replace one that can.

Source: CORRECTNESS 28; decision 0153.
"""

from contextlib import closing
from pathlib import Path

from anel.errors import CorruptData
from anel.storage.integrity.file_checks import flaws_of
from anel.storage.integrity.table_check import is_bad_table
from anel.storage.rocks_files.log_format import broken_header, record_end
from anel.storage.store_copy import StoreCopy
from anel.system.files import drop_cached


class DamagedFileError(OSError):
    """Two reads of a checkpoint's file have found bad bytes."""

    def __init__(self, name: str) -> None:
        super().__init__(f"the file {name} is damaged")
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


def _has_bad_value(path: Path) -> bool:
    """A blob file may also hold values that are obsolete, and their damage does no harm.

    Only reading all records tells, because the damage may be in the key that the file has.
    """
    flaws = flaws_of(path, path.stat().st_size, is_uncached=False)
    if flaws.is_corrupt or not flaws.keys:
        return flaws.is_corrupt
    try:
        with closing(StoreCopy(path.parent)) as store:
            store.read_all()
    except CorruptData as error:
        if any(each in error.text for each in (path.name, "Blob ", "reading blob")):
            return True
        raise
    return False


def _has_bad_record(path: Path) -> bool:
    """The last record may be incomplete, as after a crash."""
    data, at = path.read_bytes(), 0
    while end := record_end(data, at, checked=True):
        at = end
    return record_end(data, at, checked=False) > 0 or broken_header(path) is not None
