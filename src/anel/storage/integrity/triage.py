"""Decides what a failed read of the database costs: nothing, a restart, or the whole store.

::

    a read fails            it is repeated past the caches, and nobody notices if that works
    bad bytes again         damage: the store is set aside
    EIO again               the store halts, and the node restarts on it as after a crash
    a compaction fails      the store halts too; bad bytes are damage once a fresh read finds them
    EIO lasts               damage, if the other files can be read and replicas can refill the store

A halted store takes no write and reports no fsync. Whatever its caller made of the failed read
therefore never reaches the disk. The failure is dismissed instead where it ends a piece of work that
leaves nothing half done: a run of a job (`anel.jobs.Jobs`), a slice of the store's own work
(`RecordStore.work`), or a request.

Each node gossips that it has an unreadable file, so that two do not rely on each other. A ring
change does not delay the verdict, since it may be waiting for the unreadable rows.

Source: CORRECTNESS 6; docs/design/storage.md#failed-reads.
"""

import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from enum import Enum, auto
from typing import Protocol

from anel.errors import CorruptData, DiskFailed
from anel.limits import NS_PER_S
from anel.storage.commit import GroupCommit
from anel.storage.integrity.failures import Failure, Symptom, failure_in
from anel.storage.integrity.notes import Cause, DamageNote

# Longer than a network volume takes to fail over, and long enough for every peer to hear of it.
LASTING_NS = 120 * NS_PER_S
RETRY_MS = 10_000  # After a dismissed read, which may have held up the event loop for long.
_EXAMINE_PERIOD_NS = 2 * NS_PER_S
# A compaction that has met bad bytes is repeated well within this time.
_DOUBT_NS = 3_600 * NS_PER_S
_PAUSE_S_MIN, _PAUSE_S_MAX = 0.1, 5.0
# A store that has run for most of this time starts over at the shortest pause.
_QUIET_NS = 15 * NS_PER_S

_log = logging.getLogger("anel.storage")


class Condition(Enum):
    """What a fresh read of a whole file finds."""

    READABLE = auto()  # Or a compaction has replaced it.
    CORRUPT = auto()
    UNREADABLE = auto()  # But the store's other files can be read.
    DISK_FAILING = auto()  # Some of those cannot be read either.
    DISK_DOWN = auto()  # None of them can.


class Unreadable(DiskFailed):
    """A store cannot be opened now, because a read has failed. It stays as it is."""


class _Store(Protocol):
    commit: GroupCommit
    is_halted: bool

    def distrust(self, note: DamageNote) -> None: ...
    def fault(self, error: Exception) -> Exception: ...
    def drop_cached(self, file: str) -> None: ...
    def examine(self, file: str, done: Callable[[Condition], None]) -> None: ...


class Triage:
    """The evidence against one node's store. It outlives restarts within the process.

    Attributes:
        unreadable: The I/O error that has not passed yet, if any.
        is_lasting: Only that file has been unreadable, for so long that it counts as a bad sector.
    """

    def __init__(self, now_ns: Callable[[], int]) -> None:
        self._now_ns = now_ns
        self.unreadable: Failure | None = None
        self._due_ns = self._paused_ns = self._glitches = 0
        self._pause_s = 0.0
        self._isolated_ns: int | None = None  # Since when that file alone has been unreadable.
        self.is_lasting = self._is_examining = False
        # Bad bytes that a compaction has met since the store was opened, and before that.
        self._new_doubt: Failure | None = None
        self._old_doubt: Failure | None = None
        self._doubted_ns = 0
        self._dismissible: CorruptData | None = None

    def attach(self, store: _Store) -> None:
        """Begin to watch a store that has just been opened."""
        self._store = store
        self._is_examining, self._due_ns, self._dismissible = False, 0, None
        self._old_doubt, self._new_doubt = self._new_doubt or self._old_doubt, None
        if (doubt := self._old_doubt) is not None:
            store.drop_cached(doubt.file)

    def next_pause_s(self) -> float:
        """Return how long to wait before the store is opened again: longer, if it keeps failing."""
        now_ns = self._now_ns()
        is_repeated = now_ns - self._paused_ns < _QUIET_NS
        self._pause_s = min(max(2 * self._pause_s * is_repeated, _PAUSE_S_MIN), _PAUSE_S_MAX)
        self._paused_ns = now_ns
        return self._pause_s

    # Failed reads.

    def reread[*Ts, T](self, error: Exception, read: Callable[[*Ts], T], *args: *Ts) -> T:
        """Repeat a read that has raised `error`, and return its result.

        Raises:
            CorruptData: It has failed again, so the store is damaged or halted.
            DiskFailed: It has failed for a reason that says nothing about the files.
        """
        store = self._store
        if (first := failure_in(_without_frames(error))) is None:
            raise store.fault(error) from error
        store.drop_cached(first.file)
        try:
            found = read(*args)
        except Exception as again:
            if (second := failure_in(_without_frames(again))) is None:
                raise store.fault(again) from again
            if first.symptom is second.symptom is Symptom.BAD_BYTES:
                raise self.confirm(second.text) from again
            was_halted, refusal = store.is_halted, self._halt(second)
            self._dismissible = None if was_halted else refusal
            raise refusal from again
        self._glitches += 1
        if self._glitches.bit_count() == 1:
            _log.warning(
                "a read has worked only when it was repeated (%d so far): %s",
                self._glitches,
                first.text,
            )
        return found

    def judge(self, failure: Failure) -> CorruptData:
        """Return the error for a failed read that cannot be repeated, such as a compaction's.

        RocksDB answers every later write with it, so it counts once for each opening of the store.
        """
        if failure.symptom is Symptom.BAD_BYTES:
            doubt = self._old_doubt
            if doubt is not None and doubt.file == failure.file:
                return self.confirm(failure.text)
            if self._new_doubt is None:
                _log.error(
                    "%s; the node keeps its store until a second read agrees", failure.text
                )
            self._new_doubt, self._doubted_ns = failure, self._now_ns()
        self._store.commit.close()
        return self._halt(failure)

    def confirm(self, damage: str) -> CorruptData:
        """Give up the store, because two reads have found bad bytes."""
        self._new_doubt = self._old_doubt = None
        self._store.distrust(DamageNote(Cause.CORRUPT, damage))
        return CorruptData(f"{damage}; the node sets its store aside, see `anel status`")

    def dismiss(self, error: object) -> None:
        """Keep the store running after a read has raised `error`.

        The caller must have left nothing half done, and must not depend on a restart to try again.
        """
        if error is self._dismissible and not self._store.commit.is_closed:
            self._store.is_halted, self._dismissible = False, None

    @contextmanager
    def only_reading(self) -> Iterator[None]:
        """Dismiss a failed read of a block that changes nothing. The error is still raised."""
        try:
            yield
        except CorruptData as error:
            self.dismiss(error)
            raise

    def refusal(self) -> CorruptData:
        """Return the error for a write to a halted store, which then stays halted."""
        self._store.commit.close()
        return CorruptData("a read of the store has failed, so the node restarts")

    def _halt(self, failure: Failure) -> CorruptData:
        self._store.is_halted = True
        if failure.symptom is Symptom.IO_ERROR:
            self.suspect(failure)
        return CorruptData(f"{failure.text}; the node keeps its store, see `anel status`")

    # I/O errors that may last.

    def suspect(self, failure: Failure) -> None:
        """Note an I/O error. One file is watched at a time; a later read finds any other again."""
        if self.unreadable is None:
            self.unreadable, self._due_ns = failure, 0
            _log.error("%s; the node keeps its store, and tries again", failure.text)

    def work(self) -> None:
        """Read the files that are in doubt again, every few seconds."""
        now_ns = self._now_ns()
        if now_ns - self._doubted_ns > _DOUBT_NS:
            self._old_doubt = None
        failure = self.unreadable or self._old_doubt
        if failure is None or self._is_examining or now_ns < self._due_ns:
            return
        store, self._is_examining = self._store, True

        def examined(condition: Condition) -> None:
            if store.commit.is_closed:
                return
            self._is_examining, self._due_ns = False, self._now_ns() + _EXAMINE_PERIOD_NS
            if condition is Condition.CORRUPT:
                self.confirm(f"{failure.file} fails its checksum")
            elif failure is self.unreadable:
                self.observe(condition)
            else:  # Once is enough, since the compaction and the scrub read it too.
                self._due_ns = self._doubted_ns + _DOUBT_NS

        store.examine(failure.file, examined)

    def observe(self, condition: Condition) -> None:
        """Note what a fresh read of the unreadable file has found."""
        now_ns = self._now_ns()
        if condition is not Condition.UNREADABLE:
            self._isolated_ns = None
        elif self._isolated_ns is None:
            self._isolated_ns = now_ns
        self.is_lasting = (
            self._isolated_ns is not None and now_ns - self._isolated_ns >= LASTING_NS
        )
        if condition in (Condition.READABLE, Condition.CORRUPT):
            self.unreadable = None
            _log.info("the store can be read again")

    def verdict(self, *, can_be_refilled: bool) -> DamageNote | None:
        """Return the reason to set the store aside for an I/O error, if that is due now.

        Args:
            can_be_refilled: Live, undamaged replicas hold all the node's ranges.
        """
        if self.unreadable is None or not (self.is_lasting and can_be_refilled):
            return None
        self._isolated_ns, self.is_lasting = None, False
        return DamageNote(Cause.CORRUPT, self.unreadable.text)


def _without_frames(error: Exception) -> Exception:
    """Drop an error's traceback, whose iterators would keep the database open after its close."""
    return error.with_traceback(None)
