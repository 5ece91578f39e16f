"""A private folder for a fetched backup, which is deleted even if the command is killed."""

import shutil
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from anel.errors import CommandFailed
from anel.system.children import detached
from anel.system.files import is_private_folder, replace_empty_folder, user_id

# Its input ends when the command does, whatever ends it. A supervisor may signal them both.
_JANITOR = """
import shutil, signal, sys
signal.signal(signal.SIGTERM, signal.SIG_IGN)
sys.stdin.read()
shutil.rmtree(sys.argv[1], ignore_errors=True)
"""


@contextmanager
def scratch_folder(kept: Path | None = None) -> Iterator[Path]:
    """Yield a new folder in TMPDIR; to keep it, the caller renames it.

    Args:
        kept: A folder whose files are taken over, if an earlier run has left it.
    """
    try:
        folder = Path(tempfile.mkdtemp(prefix="anel-restore-"))
    except OSError as error:
        raise CommandFailed(f"no folder can be created in TMPDIR: {error.strerror}") from error
    janitor = [sys.executable, "-I", "-S", "-c", _JANITOR, str(folder)]
    with detached(janitor):
        try:
            with suppress(FileNotFoundError):
                if kept is not None:
                    _require_private(kept)
                    replace_empty_folder(kept, folder)
            yield folder
        finally:
            with suppress(FileNotFoundError):
                shutil.rmtree(folder)


def kept_folder(backup: str) -> Path:
    """Return the place at which a later run finds the copy of a backup again."""
    return Path(tempfile.gettempdir(), f"anel-restore-{user_id()}-{backup}")


def _require_private(folder: Path) -> None:
    if not is_private_folder(folder):
        raise CommandFailed(f"other users can read {folder}; TMPDIR chooses another place")
