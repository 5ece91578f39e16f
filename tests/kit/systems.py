"""What the tests of stores and backups need from the system, and marks for where it is missing."""

import shutil
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from anel.system import IS_LINUX, IS_WINDOWS

if sys.platform != "win32":
    import resource

counts_bytes_read = pytest.mark.only_if(IS_LINUX, reason="the bytes read are counted in /proc")
limits_file_size = pytest.mark.only_if(not IS_WINDOWS, reason="Windows has no RLIMIT_FSIZE")
defers_tables = pytest.mark.only_if(
    not IS_WINDOWS, reason="only commands that need WSL2 defer tables, with symbolic links"
)
has_file_modes = pytest.mark.only_if(not IS_WINDOWS, reason="Windows has no file modes")


@contextmanager
def file_size_limit(size_bytes: int) -> Iterator[None]:
    """Limit the size of the files that this process writes, to imitate a full disk."""
    assert sys.platform != "win32"
    former = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (size_bytes, former[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, former)


def crash_image(folder: Path, to: Path) -> Path:
    """Copy a folder with an open store, as a killed process would leave it."""

    def copy(source: str, target: str) -> None:
        if Path(source).name == "LOCK":  # It is empty, and on Windows nobody else may open it.
            Path(target).touch()
        else:
            shutil.copy2(source, target)

    return shutil.copytree(folder, to, symlinks=True, copy_function=copy)
