"""The thread that writes a store's journal, and sends the acknowledgements that waited for it."""

import os
import secrets
import threading
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from queue import SimpleQueue

from anel.env import Callback
from anel.errors import DiskFailed
from anel.runtime.env import RuntimeEnv
from anel.storage.journal.file import HALF_BYTES, HEAD_BYTES, create_journal
from anel.storage.layout.file_names import SYNCED
from anel.storage.sync_marker import read_journal_mark, write_journal_mark
from anel.storage.syncer import Done
from anel.system.files import open_descriptor, sync_data, write_at

type _Job = tuple[int, bytes, Callback | None]
"""A record's offset, its bytes and its callback. Without bytes, only the callback waits."""

_SKIPPED_MIN = 1 << 20  # More numbers than a journal has records.
_SKIPPED_BITS = 32


class JournalThread:
    """Implements `anel.storage.journal.writer.JournalDisk`. One sync covers all waiting records.

    The thread is a daemon, so that a hung disk cannot keep a dying process alive.

    Args:
        live: The store's folder.
        fail: Stops the node after a failed write or sync; called on the loop.
    """

    def __init__(
        self, live: Path, env: RuntimeEnv, fail: Callable[[BaseException], None]
    ) -> None:
        self.half_bytes = HALF_BYTES
        self.synced = 0
        self._live = live
        self._now_ns = env.now_ns
        self._post = env.post_from_thread
        self._fail = fail
        self._jobs: SimpleQueue[_Job | None] = SimpleQueue()
        self._thread: threading.Thread | None = None
        self._began_ns: int | None = None
        self._longest_ns: int | None = None

    def create(self, done: Done) -> None:
        run = partial(self._run, done)
        self._thread = threading.Thread(target=run, name="anel-journal", daemon=True)
        self._thread.start()

    def write(self, at: int, record: bytes, done: Callback | None) -> None:
        self._jobs.put((HEAD_BYTES + at, record, done))

    def when_synced(self, callback: Callback) -> None:
        self._jobs.put((0, b"", partial(self._post, callback)))

    def take_times(self) -> tuple[int | None, int | None]:
        longest_ns, self._longest_ns, began_ns = self._longest_ns, None, self._began_ns
        return longest_ns, None if began_ns is None else self._now_ns() - began_ns

    def close(self, timeout_s: float = 5.0) -> bool:
        """Finish the queued writes and end the thread; return whether it ended in time."""
        if self._thread is None:
            return True
        self._jobs.put(None)
        self._thread.join(timeout_s)
        return not self._thread.is_alive()

    def _run(self, created: Done) -> None:
        with ExitStack() as files:
            try:
                # The last mark would otherwise claim that records of this run were synced.
                marked = read_journal_mark(self._live / SYNCED)
                self.synced = marked + _SKIPPED_MIN + secrets.randbits(_SKIPPED_BITS)
                files.callback(os.close, journal := create_journal(self._live))
                marker = open_descriptor(self._live / SYNCED, os.O_WRONLY)
                files.callback(os.close, marker)
            except OSError as error:
                self._post(partial(created, error))
                return
            self._post(partial(created, None))
            try:
                self._serve(journal, marker)
            except Exception as error:  # noqa: BLE001 - The node must not go on without this thread.
                failure = DiskFailed(f"the journal cannot be written: {error}")
                self._post(partial(self._fail, failure))

    def _serve(self, journal: int, marker: int) -> None:
        queue, syncs = self._jobs, 0
        while True:
            taken = [queue.get()]
            while not queue.empty():
                taken.append(queue.get())
            jobs = [job for job in taken if job is not None]
            self._began_ns = began_ns = self._now_ns()
            if count := _write_records(journal, jobs):
                sync_data(journal)
                syncs += 1
                write_journal_mark(marker, self.synced + count, syncs)
                self.synced += count
                self._longest_ns = max(self._longest_ns or 0, self._now_ns() - began_ns)
            self._began_ns = None
            for _, _, done in jobs:
                if done is not None:
                    done()
            if len(jobs) < len(taken):
                return


def _write_records(journal: int, jobs: list[_Job]) -> int:
    """Write each run of adjacent records with one call, and return how many records there were."""
    start, run, count = 0, b"", 0
    for at, record, _ in jobs:
        if not record:
            continue
        if at != start + len(run):
            if run:
                write_at(journal, run, start)
            start, run = at, b""
        run += record
        count += 1
    if run:
        write_at(journal, run, start)
    return count
