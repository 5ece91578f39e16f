"""Takes a leader's long programs from their start to their log entry, one at a time.

`anel.raft.leading.long_program` evaluates each of them.

Source: CORRECTNESS 16 and 23; docs/design/transactions.md#long-programs.
"""

from typing import Protocol

from anel.env import NodeId
from anel.errors import AnelError, InvalidRequest
from anel.programs.program import (
    CROSS_PARTITION,
    RESTAMPING,
)
from anel.raft.heartbeat import Heartbeats
from anel.raft.leading.deferrals import Deferrals
from anel.raft.leading.expiry_waits import ExpiryWaits
from anel.raft.leading.in_flight import (
    ITEM_BYTES_MAX,
    Entry,
    InFlight,
    Response,
    too_large,
)
from anel.raft.leading.long_program import LongProgram
from anel.raft.leading.slow_programs import SlowPrograms
from anel.raft.leading.waiters import Waiters
from anel.raft.member import Member
from anel.raft.messages import (
    ENTRY,
    ClientRequest,
    ProgramId,
    Reply,
)
from anel.raft.read_index import Read, ReadIndex
from anel.raft.replication import Replicator


class LeaderParts(Protocol):
    """What both short and long programs need of `anel.raft.leader.Leader`."""

    member: Member
    in_flight: InFlight
    replicator: Replicator
    heartbeats: Heartbeats
    reads: ReadIndex
    slow: SlowPrograms
    waiters: Waiters
    deferrals: Deferrals

    def next_stamp(self) -> int: ...


class LongRunner:
    """Runs the long programs of one leader.

    Attributes:
        current: The long program under way, until its entry is applied.
    """

    def __init__(self, leader: LeaderParts, expiries: ExpiryWaits) -> None:
        self._leader = leader
        self._member = leader.member
        self._host = leader.member.host
        self._waiters = leader.waiters
        self._slow = leader.slow
        self._expiries = expiries
        self._failure: tuple[ProgramId, AnelError] | None = None  # The latest.
        self._heartbeat_before = 0  # The last one before the current program began.
        self.current: LongProgram | None = None

    def begin(self, peer: NodeId, request: ClientRequest, stamp: int) -> None:
        # A client that has retried a write trusts no failure, and asks again until its deadline.
        if self._failure is not None and self._failure[0] == request.id:
            self._host.fail(peer, request, self._failure[1])
            return
        self._host.expect_long_work()
        slow = self._slow.of(request.id, self._host.env.now_ns())
        self._heartbeat_before = self._leader.heartbeats.sequence
        self.current = LongProgram(
            self._member,
            peer,
            request,
            stamp,
            slow,
            self._leader.in_flight,
            self._waiters.on_long_ended,
        )
        self._host.long_programs[request.program.prefix] = None
        self._host.slow_across_partitions += request.program.language in CROSS_PARTITION
        if request.program.writes:
            self._leader.reads.changing = self.current.holds

    def advance(self, long: LongProgram) -> None:
        """Log or answer a long program once it is evaluated. No entry is in flight."""
        peer, request, evaluated = long.peer, long.request, long.result
        if evaluated is None:
            return
        if long.is_appended or long.is_outdated or self._has_clock_stepped():
            self.abandon()
            return
        if isinstance(evaluated, Exception):
            self._end(long)
            if isinstance(evaluated, InvalidRequest):
                self._failure = request.id, InvalidRequest(*evaluated.args)
            deferral = self._leader.deferrals.resolve(
                (peer, request), evaluated, long.evaluation, long.stamp, is_long=True
            )
            if isinstance(deferral, AnelError):
                self._slow.forget([request.id])
                self._host.fail(peer, request, deferral)
            return
        self._slow.forget([request.id])
        result = evaluated.items[-1][1]
        if not (evaluated.items[-1][3] or (request.is_retry and request.program.writes)):
            self._end(long)
            self._leader.reads.queued.append(Read(peer, request, result))
        elif len(evaluated.packed) > ITEM_BYTES_MAX and self._member.others:
            self._end(long)
            self._failure = request.id, too_large()
            self._host.fail(peer, request, too_large())
        elif self._host.deadlines.is_late(request, self._leader.next_stamp()):
            self._end(long)
            self._host.refuse_late(peer, request, self._leader.next_stamp())
        else:
            long.is_appended = True
            self._waiters.release_locks(evaluated.items)
            self._host.counters.logged += 1
            entry = ENTRY.pack(self._member.log.term, long.stamp) + evaluated.packed
            self._leader.replicator.append(entry, evaluated.items)
            index, now_ns = self._member.log.last, self._host.env.now_ns()
            responses = [Response(peer, request, Reply.LOGGED, result, None)]
            # It has no items there, since `long` goes on holding their partitions.
            self._leader.in_flight.entries.append(
                Entry(index, now_ns, len(entry), (), responses)
            )
            if request.program.language in RESTAMPING:
                self._member.log.passable = index

    def _has_clock_stepped(self) -> bool:
        return self._leader.heartbeats.has_clock_stepped_since(self._heartbeat_before)

    def _end(self, long: LongProgram) -> None:
        self.current = self._leader.reads.changing = None
        if long.has_awaited_clocks:
            self._expiries.on_hold_ended()
        self._member.log.passable = 0
        self._waiters.on_long_ended()
        program = long.request.program
        self._host.long_programs.pop(program.prefix, None)
        self._host.slow_across_partitions -= program.language in CROSS_PARTITION

    def abandon(self) -> None:
        """Forget the long program, and queue its request again unless it is in the log."""
        if (long := self.current) is None:
            return
        self._end(long)
        if not long.is_appended:
            long.cancel()
            self._waiters.add_first((long.peer, long.request))
