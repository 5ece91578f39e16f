"""Evaluates a program in slices at the leader, when it is too long for one tick.

::

    a first attempt raises `TooLongError`      at a replica, on a fast path, or at the leader
    the leader evaluates it again, in slices   it holds each partition that it opens; others go on
    it takes a new stamp and builds its rows   only entries with earlier stamps may still pass
    its changes become an entry of their own   the leader appends nothing until that is committed
    every member applies it in slices          others go on again, and are applied ahead of it

This is two-phase locking. A partition is read only once no entry in flight changes it, and nothing
changes it afterwards, so the program sees the rows of the moment at which it opened its last one.
Its rows must be newer than all earlier entries. Building many takes seconds, so in a group that others
use, it reserves a stamp so far in the future, and its entry waits for that time.

A write whose language cannot take a new stamp stops the group from its start, as does a program
whose earlier attempts were spoiled (`anel.raft.leading.slow_programs`).

A write among values that keep expiring also runs here (`anel.raft.leading.expiry_waits`). It judges
them all at one time, and holds its partitions until every clock has passed that time.

Safety does not rest on that estimate: an entry whose stamp has been passed is never appended.
Keeping the first stamp would change every follower, because truncations and purges take an entry's
stamp for that of its rows.

Source: CORRECTNESS 16, 18 and 23; docs/design/transactions.md#long-programs and
docs/design/raft.md#waits-for-expiry.
"""

from collections.abc import Callable
from typing import NamedTuple

from anel.data.mutation import TABLE_SIZE
from anel.env import Callback, NodeId
from anel.errors import Overloaded
from anel.limits import CLOCK_DRIFT_MS_MAX, PROGRAM_SLICE_STEPS
from anel.programs.partitions import HeldError
from anel.programs.program import CROSS_PARTITION, RESTAMPING, StoppedAtExpiryError, UnsureError
from anel.programs.rows import TooEarlyError
from anel.programs.slices import Slices
from anel.raft.cross_partition import GroupEvaluation
from anel.raft.leading.in_flight import NEVER_MS, Entry, InFlight
from anel.raft.leading.slow_programs import SlowProgram
from anel.raft.member import Member
from anel.raft.messages import ClientRequest, Item, ProgramId, pack_item

_RESERVING_FROM_MS = 200  # A shorter program builds its rows too quickly for anybody to notice.
# Of the time that its commands took; building the rows usually takes less.
_BUILDING_SHARE = 0.75


class Evaluated(NamedTuple):
    """A program's result and changes, and their form in a log entry."""

    items: list[Item]
    packed: bytes


class LongProgram:
    """One program that is being evaluated in slices. It wakes `member` when it has finished.

    No entry may be in flight when it begins.

    Args:
        on_let_go: Called if it gives up its partitions before its end.

    Attributes:
        first_stamp: The stamp with which it began.
        stamp: The stamp of its entry.
        is_reserved: That stamp was taken in the future, and only earlier ones may pass.
        stops_group: The leader must append nothing else until its entry is committed.
        result: The evaluated program or its exception; None until the evaluation has ended.
        is_advancing: It is being evaluated, and waits for no entry.
        is_appended: The program's entry has been appended to the log.
        has_awaited_clocks: It has held its partitions until every clock had passed its time.
    """

    evaluation: GroupEvaluation
    _pause: Callback

    def __init__(
        self,
        member: Member,
        peer: NodeId,
        request: ClientRequest,
        stamp: int,
        slow: SlowProgram,
        in_flight: InFlight,
        on_let_go: Callback,
    ) -> None:
        program = request.program
        self._member = member
        self._host = host = member.host
        self._in_flight, self._on_let_go = in_flight, on_let_go
        self._table = program.prefix[:TABLE_SIZE]
        self._truncated_at = host.truncated_at(self._table)
        may_share = program.language in RESTAMPING or not program.writes
        self._is_shared = may_share and slow.begin_attempt()
        self._held = slow.used
        self._held.add(program.prefix)
        self._includes: Callable[[bytes], bool] | None = None  # Set by `hold_all`.
        self._last_taken_ms = 0
        # `InFlight.holders`, as of the entry `_holders_index`.
        self._holders: dict[bytes | ProgramId, Entry] = {}
        self._holders_index = member.log.last
        self.peer = peer
        self.request = request
        self.first_stamp = self.stamp = stamp
        self._began_ns = self._reserved_ns = host.env.now_ns()
        self.is_reserved = False
        self.stops_group = not self._is_shared
        self.result: Evaluated | Exception | None = None
        self.is_advancing = True
        self.is_appended = self.has_awaited_clocks = False
        self._is_unsure = False  # It has met a value that has expired on some clocks only.
        host.clock.advance_to(stamp)  # The node's later timestamps must exceed its entry's.
        self._slices = Slices(host.env, self._evaluate, self._on_result)

    def holds(self, prefix: bytes) -> bool:
        """Return whether other programs must keep away from a partition."""
        if self._is_shared:
            return prefix in self._held or bool(self._includes and self._includes(prefix))
        return prefix.startswith(self.request.program.scope)

    def hold_all(self, includes: Callable[[bytes], bool]) -> None:
        """Implement `anel.raft.leading.all_keys.Holder`.

        Raises:
            TooEarlyError: It holds them from now on, and must judge their expiry by this time.
        """
        log, batch = self._member.log, self._host.batch
        is_new = self._is_shared and self._includes is None
        if is_new:
            self._includes = includes
        last = log.last if is_new else 0
        while log.applied < last or batch.is_held_up:
            self.is_advancing = False
            self._pause()
        self.is_advancing = True
        if is_new:
            raise TooEarlyError(self._wall_ms())

    def let_go(self) -> None:
        if self._is_shared:
            self._includes = None
            self._held.clear()
            self._on_let_go()
            self._member.wake()

    def admits(self, stamp: int) -> bool:
        """Return whether an entry with this stamp may pass. If not, the group stops."""
        if self.is_reserved and not self.is_appended and stamp >= self.stamp:
            self.stops_group = True
            return False
        return True

    def _evaluate(self, pause: Callback) -> Evaluated:
        self._pause = pause
        items = self._run_in_time()
        self._await_clocks()
        if not items[-1][3]:
            self._stop_group()  # A retry is logged even so.
        parts = []
        for number, item in enumerate(items):
            if not number % PROGRAM_SLICE_STEPS:
                pause()
            parts.append(pack_item(item, pause))
        packed = b"".join(parts)
        while (
            not self.stops_group
            and self.is_reserved
            and self._host.env.now_ns() < self._reserved_ns
        ):
            pause()
        return Evaluated(items, packed)

    def _run_in_time(self) -> list[Item]:
        """Run the program, and keep its partitions if it must wait for the clock.

        If it began again at a later time instead, it would meet the next expiry.
        """
        assert self._member.lead is not None
        own_since, now_ms = self._member.lead.own_since, self._wall_ms()
        # The previous leader may have served a later time, so this one must not be kept.
        is_lagging = bool(self._host.last_handover().lag_ms)
        while True:
            try:
                return self._run(own_since, now_ms)
            except TooEarlyError as early:
                if self.stops_group:
                    raise Overloaded(
                        "the keys are contended and keep expiring: retry"
                    ) from early
                self._wait(early.due_ms - max(now_ms, self._wall_ms()))
                now_ms = min(early.due_ms, self._wall_ms())
            except StoppedAtExpiryError:
                self._await_clocks()  # Or the script would use up its runs at the same key.
                raise
            except UnsureError:
                if self.stops_group or not own_since or is_lagging:
                    raise
                # It goes on by this clock alone, and waits once it holds all its partitions.
                own_since, self._is_unsure = 0, True

    def _await_clocks(self) -> None:
        """Wait until every clock has passed the program's time, if its result depends on that."""
        if self._is_unsure and not self.has_awaited_clocks and not self._has_missed_expiry:
            self.has_awaited_clocks = True
            self._wait(CLOCK_DRIFT_MS_MAX)

    def _run(self, own_since: int, now_ms: int) -> list[Item]:
        request, program = self.request, self.request.program
        self.evaluation = evaluation = GroupEvaluation(
            self._member, own_since, self._pause, now_ms
        )
        evaluation.take, evaluation.restamp = self._take, self._restamp
        evaluation.holder = self
        if program.language in CROSS_PARTITION:
            return evaluation.run_across(request, self.stamp).items(request)
        outcome, _ = evaluation.run(program, self.stamp)
        return [(request.id, outcome.answer, program.prefix, outcome.records)]

    def _wall_ms(self) -> int:
        return self._host.env.wall_us() // 1000

    def _wait(self, wait_ms: int) -> None:
        env, wait_ns = self._host.env, max(0, wait_ms) * 1_000_000
        end_ns = env.now_ns() + wait_ns
        self._began_ns += wait_ns  # Waiting says nothing about the time for building its rows.
        while env.now_ns() < end_ns:
            self._pause()

    def _take(self, prefix: bytes) -> None:
        """Hold a partition, and pause until the entries in flight that change it are applied.

        A short script that is running on it loses its turn, and is checked afterwards.

        Raises:
            HeldError: A slow script holds it.
        """
        lead, log = self._member.lead, self._member.log
        assert lead is not None
        script_batch = lead.script_batches.holder(prefix)
        if script_batch is not None and script_batch.is_slow:
            raise HeldError(prefix, is_locked=False)
        if not self._is_shared or self.holds(prefix):
            return
        self._held.add(prefix)
        self._last_taken_ms = max(self._last_taken_ms, self._wall_ms())
        if self._holders_index != log.last:
            self._holders, self._holders_index = self._in_flight.holders(), log.last
        while prefix in self._holders and self._holders[prefix].index > log.applied:
            self.is_advancing = False
            self._pause()
        self.is_advancing = True

    def _restamp(self, stamp: int) -> int:
        """Implement `Moment.restamp`."""
        self._await_clocks()
        partitions = self.evaluation.partitions
        # If it has read a row that is not older, it is evaluated again; others may pass that too.
        if partitions is None or partitions.newest_of_all < stamp:
            self._take_stamp()
        return max(stamp, self.stamp)

    def _take_stamp(self) -> None:
        """Reserve a stamp if others have passed so far, and otherwise stop the group."""
        if self.stops_group or self.is_reserved:
            return
        host, last_stamp = self._host, self._member.log.last_stamp
        now_ns, stamp = host.env.now_ns(), max(host.clock.now(), last_stamp + 1)
        took_us = (now_ns - self._began_ns) // 1000
        if (
            last_stamp > self.first_stamp
            and took_us >= _RESERVING_FROM_MS * 1000
            # A clock that is further ahead stands still, and would not reach the stamp by itself.
            and stamp - host.env.wall_us() < CLOCK_DRIFT_MS_MAX * 1000
        ):
            lead_us = int(took_us * _BUILDING_SHARE)
            self.is_reserved, self.stamp = True, stamp + lead_us
            self._reserved_ns = now_ns + lead_us * 1000
        else:
            self._stop_group()

    def _stop_group(self) -> None:
        """Let no further entry pass, and take a stamp above those that have."""
        if not self.stops_group:
            self.stops_group = True
            self.stamp = max(self._host.clock.now(), self._member.log.last_stamp + 1)
            self._host.clock.advance_to(self.stamp)

    def _on_result(self, result: Evaluated | Exception) -> None:
        if self.is_reserved:
            if isinstance(result, Exception):
                self._stop_group()  # Its stamp may still lie in the future.
            self._host.clock.advance_to(self.stamp)
        self.result, self.stops_group, self.is_advancing = result, True, False
        # A script may go on with this evaluation's rows, outside of the slices.
        self.evaluation.take = self.evaluation.restamp = self.evaluation.holder = None
        self._member.wake()

    @property
    def is_outdated(self) -> bool:
        """Whether it must be evaluated again, because of something that it could not hold up.

        Truncations do not go through the group's log, so the leader must check for them. A value
        that it took for live may have expired, and been seen so, before it held the partition. And
        an evaluator may have kept a stamp that other entries have passed.
        """
        host, table = self._host, self._table
        return (
            table in host.fences.standing
            or host.truncated_at(table) != self._truncated_at
            or self._has_missed_expiry
            or (
                isinstance(self.result, Evaluated) and self.stamp <= self._member.log.last_stamp
            )
        )

    @property
    def _has_missed_expiry(self) -> bool:
        return min(self.evaluation.relied_on, default=NEVER_MS) <= self._last_taken_ms

    def cancel(self) -> None:
        self._slices.cancel()
