"""Decides what becomes of a write whose evaluation has raised: it waits, runs in slices, or fails.

Some obstacles show only in the rows that a program reads, so its evaluator reports them with an
exception. This is the one place where a leader acts on those. `anel.raft.leading.waiters`
describes each wait.

Source: CORRECTNESS 16, 18 and 19; docs/design/raft.md#waiting-writes.
"""

from enum import Enum, auto

from anel.coordinator.fault import fault
from anel.errors import AnelError, CorruptData, StorageError
from anel.programs.growth import CrowdedError
from anel.programs.partitions import HeldError
from anel.programs.program import UnreadyError, UnsureError
from anel.programs.rows import TooLongError
from anel.programs.transactions.locks import LockedError
from anel.raft.cross_partition import GroupDraft, GroupEvaluation
from anel.raft.heartbeat import Heartbeats
from anel.raft.leading.expiry_waits import ExpiryWaits
from anel.raft.leading.slow_programs import SlowPrograms
from anel.raft.leading.waiters import Waiter, Waiters
from anel.raft.member import Member


class Deferral(Enum):
    """What has become of a write that has neither run nor failed."""

    POSTPONED = auto()  # It waits, and later writes may overtake it.
    BLOCKS_QUEUE = auto()  # It waits, and so must all writes behind it.
    TOO_LONG = auto()  # The caller must run it as a long program.


class Deferrals:
    """Handles the exceptions of one leader's evaluations."""

    def __init__(
        self,
        member: Member,
        waiters: Waiters,
        expiries: ExpiryWaits,
        slow: SlowPrograms,
        heartbeats: Heartbeats,
    ) -> None:
        self._member = member
        self._host = member.host
        self._waiters = waiters
        self._expiries = expiries
        self._slow = slow
        self._heartbeats = heartbeats

    def resolve(
        self,
        waiter: Waiter,
        error: Exception,
        evaluation: GroupEvaluation,
        stamp: int,
        *,
        is_long: bool = False,
    ) -> Deferral | AnelError:
        """Postpone a request, or return the error with which the caller must fail it.

        Args:
            is_long: It has already run as a long program.

        Raises:
            StorageError: The store is damaged, and the node must start over.
        """
        host, request = self._host, waiter[1]
        if not self._member.others:  # Nobody could take over, so a failed read fails only this.
            host.store.triage.dismiss(error)
        if not is_long and (
            isinstance(error, TooLongError) or self._expiries.should_hold(request, error)
        ):
            return Deferral.TOO_LONG
        if isinstance(error, UnsureError):
            return self._expiries.wait(waiter, error) or Deferral.POSTPONED
        if isinstance(error, HeldError):
            return self._wait_for_partition(waiter, error, evaluation)
        if isinstance(error, LockedError):
            self._waiters.wait_for_lock(waiter, request.program.prefix, error)
        elif isinstance(error, UnreadyError):
            self._run_script(waiter, error, evaluation, stamp)
        elif isinstance(error, CrowdedError) and host.has_time_for(request, stamp):
            self._waiters.wait_for_timer(waiter, error.RETRY_MS)
        elif host.store.must_restart:
            self._waiters.add_first(waiter)  # It is given up when the leader steps down.
            if isinstance(error, StorageError):
                raise error
            # Only this error makes the node start over. Any other would end its process.
            raise CorruptData("a program has failed on a damaged store") from error
        else:
            return fault(error)
        return Deferral.POSTPONED

    def _wait_for_partition(
        self, waiter: Waiter, held: HeldError, evaluation: GroupEvaluation
    ) -> Deferral:
        """Postpone a cross-partition program that could not open one of its partitions."""
        if held.prefix in evaluation.unapplied:
            self._waiters.wait_for_log(waiter)
            return Deferral.BLOCKS_QUEUE
        if held.is_locked:
            self._waiters.wait_for_lock(waiter, held.prefix, LockedError())
        elif not self._waiters.wait_if_held(waiter, (held.prefix,)):
            self._waiters.requeue(waiter)  # The holder has ended since.
        return Deferral.POSTPONED

    def _run_script(
        self, waiter: Waiter, unready: UnreadyError, evaluation: GroupEvaluation, stamp: int
    ) -> None:
        """Begin a script batch with a request's script, or wait for whatever holds its scope."""
        request, program = waiter[1], waiter[1].program
        if unready.follows_expiry:
            self._slow.reset_attempts(request.id)
        if not self._waiters.wait_if_held(waiter, (program.scope,)):
            draft = GroupDraft(
                self._member, evaluation, stamp, program, self._slow, self._heartbeats
            )
            self._waiters.begin_script_batch(waiter, unready, draft)
