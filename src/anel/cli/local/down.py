"""`anel down`: stops the ring of a data folder, and on request deletes it."""

import contextlib
import shutil
import sys
import threading
import time
from typing import Any

from anel.cli.failures import EXIT_FAILED, EXIT_WELL, CommandFailed
from anel.cli.local.telling import write
from anel.cli.screen import emit, tell_person
from anel.supervisors import orphans
from anel.supervisors.control import tell
from anel.supervisors.data_folder import DataFolder
from anel.supervisors.failures import NoRing, NothingRuns

# How long to retry an `anel up` that does not accept commands.
TIMEOUT_SECONDS, STEP_SECONDS = 10.0, 0.05
SLOW_SECONDS = 5.0
SLOW_TEXT = (
    "the nodes are still stopping; acknowledged writes are safe, a busy machine takes longer"
)
OWN_FILES = ("ring.json", "ring.json.new", "up.lock", "up.sock", "up.log")


def down(data: str, *, delete_data: bool, yes: bool, as_json: bool = False) -> int:
    """Stop the ring and return the exit code."""
    folder = DataFolder(data)
    if folder.read() is None:
        raise NoRing(
            f"there is no ring in {folder.path}; give its folder with --data DIR",
            is_default=not folder.option,
        )
    if delete_data and not yes and not _agreed(folder):
        write("nothing was stopped or deleted")
        return EXIT_FAILED
    done = [_stop(folder)]
    if delete_data:
        _delete(folder)
        done.append("its data is deleted")
    answer: dict[str, Any] = {
        "data": str(folder.path),
        "deleted": delete_data,
        "text": "; ".join(done),
    }
    emit(answer, as_json=as_json, text=lambda: str(answer["text"]))
    return EXIT_WELL


def _stop(folder: DataFolder) -> str:
    slow = threading.Timer(SLOW_SECONDS, tell_person, (SLOW_TEXT,))
    slow.daemon = True
    slow.start()
    try:
        return _stopped(folder)
    finally:
        slow.cancel()


def _stopped(folder: DataFolder) -> str:
    until_s = time.monotonic() + TIMEOUT_SECONDS
    while True:
        try:
            tell(folder, {"do": "stop"})
        except NothingRuns:
            if not folder.is_locked():
                break
            if time.monotonic() > until_s:
                raise
            time.sleep(STEP_SECONDS)  # `anel up` is still starting, or already stopping.
        else:
            return f"the ring in {folder.path} has stopped"
    # If `anel up` was killed, its nodes may still be running and writing.
    orphans.clear(folder.read() or {"nodes": []}, folder, tell_person)
    return f"no ring runs on {folder.path}"


def _agreed(folder: DataFolder) -> bool:
    if not sys.stdin.isatty():
        raise CommandFailed(
            "--delete-data needs confirmation and there is no terminal; add --yes to confirm"
        )
    sys.stdout.write(f"Stop the ring in {folder.path} and delete all its data? [y/N] ")
    sys.stdout.flush()
    return sys.stdin.readline().strip().lower() in ("y", "yes")


def _delete(folder: DataFolder) -> None:
    """Delete only what `anel up` created, because the folder may hold the user's files."""
    ring = folder.read() or {"nodes": []}
    folder.lock()
    try:
        for number in ring.get("left", []):  # Some may have been deleted by hand.
            shutil.rmtree(folder.node_folder(number), ignore_errors=True)
        for node in ring["nodes"]:
            shutil.rmtree(folder.node_folder(node["node"]), ignore_errors=False)
        for name in OWN_FILES:
            with contextlib.suppress(FileNotFoundError):
                (folder.path / name).unlink()
    except OSError as error:
        raise CommandFailed(f"some data could not be deleted: {error}; try again") from error
    finally:
        folder.unlock()
    with contextlib.suppress(OSError):  # The folder stays if it holds other files.
        folder.path.rmdir()
