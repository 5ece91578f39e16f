"""A private folder for a fetched backup, which is deleted even if the command is killed."""

import os
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from anel.errors import CommandFailed
from anel.system.children import detached
from anel.system.files import is_private_folder, lock, replace_empty_folder, user_id
from anel.system.paths import matching

# Its input ends when the command does, whatever ends it. A supervisor may signal them both.
_JANITOR = """
import shutil, signal, sys
signal.signal(signal.SIGTERM, signal.SIG_IGN)
sys.stdin.read()
shutil.rmtree(sys.argv[1], ignore_errors=True)
"""
# The suffix tells these folders from a user's own.
_PREFIX, _SUFFIX = "anel-restore-", ".scratch"
_UNLOCKED_S_MIN = 86_400  # A folder is locked only after it has been created.


@contextmanager
def scratch_folder(kept: Path | None = None) -> Iterator[Path]:
    """Yield a new folder in TMPDIR; to keep it, the caller renames it.

    Args:
        kept: A folder whose files are taken over, if an earlier run has left it.
    """
    try:
        _remove_abandoned()
        folder = Path(tempfile.mkdtemp(prefix=_PREFIX, suffix=_SUFFIX))
    except OSError as error:
        raise CommandFailed(f"no folder can be created in TMPDIR: {error.strerror}") from error
    janitor = [sys.executable, "-I", "-S", "-c", _JANITOR, str(folder)]
    with detached(janitor), ExitStack() as stack:
        try:
            with suppress(FileNotFoundError):
                if kept is not None:
                    _require_private(kept)
                    replace_empty_folder(kept, folder)
            with suppress(OSError):  # Windows locks no folder, and so removes none either.
                stack.enter_context(_locked(folder))
            yield folder
        finally:
            with suppress(FileNotFoundError):
                shutil.rmtree(folder)


def _remove_abandoned() -> None:
    """Remove the scratch folders that were left when their machine or container stopped."""
    try:
        folders = matching(Path(tempfile.gettempdir()), f"{_PREFIX}*{_SUFFIX}")
    except PermissionError:  # A shared TMPDIR may be writable, and not readable.
        return
    for folder in folders:
        with suppress(OSError):  # It is in use, or another command has removed it.
            is_own = is_private_folder(folder)
            if is_own and time.time() - folder.stat().st_ctime > _UNLOCKED_S_MIN:
                with _locked(folder):
                    shutil.rmtree(folder)


@contextmanager
def _locked(folder: Path) -> Iterator[None]:
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        lock(descriptor)
        yield
    finally:
        os.close(descriptor)


def kept_folder(backup: str) -> Path:
    """Return the place at which a later run finds the copy of a backup again."""
    return Path(tempfile.gettempdir(), f"anel-restore-{user_id()}-{backup}")


def _require_private(folder: Path) -> None:
    if not is_private_folder(folder):
        raise CommandFailed(f"other users can read {folder}; TMPDIR chooses another place")
