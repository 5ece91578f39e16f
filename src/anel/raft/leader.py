"""The leader of a group: it evaluates programs on the applied rows and logs what they change.

::

    queued programs --end of tick--> one entry --> the leader's log and every follower's
    a majority has synced the entry                it is applied, and the programs are answered
    programs that arrived meanwhile                become the next entry

The log holds changed rows, not commands, so followers never evaluate anything. Only one entry is
in flight at a time, which lets every program see all earlier writes in the applied rows. For the
same reason a new leader evaluates nothing until the empty first entry of its term is applied.

A step that changes which ranges the group owns (`anel.raft.ranges.ownership`) is an entry of its
own. Requests for ranges that have been handed over are routed again. A program that is too long for
one tick also gets its own entry (`anel.raft.long_program`). A program may use several partitions of
the group (`anel.raft.cross_partition`). Scripts run before their entry is built, while other
entries go on (`anel.programs.convoys`).

A write that changes nothing is answered like a read, unless it is a retry. A retry is always
logged, so that an earlier attempt which arrives late finds its result and is not evaluated.

Source: Ongaro and Ousterhout (2014), sections 5.3, 5.4 and 8; Ongaro (2014), section 3.10.
"""

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import NamedTuple

from anel.coordinator.fault import fault
from anel.data.mutation import TABLE_SIZE
from anel.env import NodeId
from anel.errors import AnelError, CorruptData, InvalidRequest, Locked, StorageError
from anel.internode.messages import MessageType
from anel.limits import (
    FRAME_BYTES_MAX,
    GROUP_ENTRY_BYTES_MAX,
    GROUP_ENTRY_PROGRAMS_MAX,
    GROUP_QUEUE_MAX,
)
from anel.programs.convoys import Convoys
from anel.programs.partitions import HeldError
from anel.programs.program import CROSS_PARTITION, Program, UnreadyError, UnsureError
from anel.programs.rows import TooLongError
from anel.programs.transactions.locks import LockedError, LockQueue, releases_lock
from anel.raft.cross_partition import GroupDraft, GroupEvaluation
from anel.raft.election import ELECTION_TIMEOUT_MS, ELECTION_TIMEOUT_MS_MAX, QUIET_HEARTBEAT_MS
from anel.raft.evaluation import FEW_ROWS, AppliedRows
from anel.raft.heartbeat import Heartbeats
from anel.raft.long_program import LongProgram
from anel.raft.member import Member
from anel.raft.messages import (
    APPEND_REPLY,
    ENTRY,
    TIMEOUT_NOW,
    ClientRequest,
    Item,
    ProgramId,
    ReadPoint,
    Reply,
    pack_item,
    pack_step,
)
from anel.raft.plain_tables import WriteBack
from anel.raft.progress import ProgressTracker
from anel.raft.ranges.handover import Handover
from anel.raft.ranges.ownership import Drop, Forget, Open, RangeOwnership, Step, without
from anel.raft.read_index import Read, ReadIndex
from anel.raft.replication import Replicator

_NS = 1_000_000
# An entry that does not fit into a frame could never be committed, and would stop its group.
_ITEM_BYTES_MAX = FRAME_BYTES_MAX - 2 * GROUP_ENTRY_BYTES_MAX
_QUIET_AFTER_BEATS = 40  # Two seconds.
_TRANSFER_PAUSE_MS = 20  # No entry is appended for this long, so the target stays up to date.
_TRANSFER_RETRY_MS = 1_000  # Doubled after each failed leadership transfer,
_TRANSFER_DOUBLINGS_MAX = 6  # up to about a minute.


class _Response(NamedTuple):
    """A response that is held back until the entry in flight has been applied."""

    peer: NodeId
    request: ClientRequest
    reply: Reply
    result: bytes
    write_back: WriteBack | None


class Leader:
    """A member's state as the leader of one term. `LeaderPort` documents the public methods."""

    def __init__(self, member: Member) -> None:
        self.member = member
        self._term = member.log.term
        self._host = host = member.host
        self._queue: deque[tuple[NodeId, ClientRequest]] = deque()
        self._responses: list[_Response] = []
        self._steps: list[Step] = []
        self._long: LongProgram | None = None  # Until its entry is applied.
        self._long_failure: tuple[ProgramId, AnelError] | None = None  # The latest.
        self._spans = member.log.ownership.spans
        self._paused_until_ns = 0
        self.convoys = Convoys[tuple[NodeId, ClientRequest]](host.env, self._on_prepared)
        self.lock_queue = LockQueue[tuple[NodeId, ClientRequest]]()
        self.tracker = ProgressTracker(member)
        self.heartbeats = Heartbeats(member, self.tracker)
        self.replicator = Replicator(member, self.tracker, self.heartbeats)
        self.reads = ReadIndex(self.replicator, self.heartbeats, lambda: self.own_since)
        self.handover = Handover(member, self.propose, self.tracker.count_alive)
        member.leader = host.self_id
        self.own_since = self._next_stamp()
        self.replicator.append(ENTRY.pack(self._term, self.own_since))

    @property
    def is_ready(self) -> bool:
        return self.member.log.applied >= self.replicator.first_index

    @property
    def _has_entry_in_flight(self) -> bool:
        return self.member.log.applied < self.member.log.last

    @property
    def can_bypass_log(self) -> bool:
        log = self.member.log
        return (
            len(self.member.group.members) == 1
            and log.applied == log.last >= self.replicator.first_index
            and not self._steps
            and self._long is None
        )

    @property
    def busy_since(self) -> int:
        return 1 << 63 if self._long is None else self._long.stamp

    def _next_stamp(self) -> int:
        return max(self._host.clock.now(), self.member.log.last_stamp + 1)

    def on_tick_end(self) -> None:
        if not self.is_ready:
            return
        if not self._has_entry_in_flight:
            responses, self._responses = self._responses, []
            for response in responses:
                self._host.complete(*response)
            if self._long is not None:
                self._advance_long(self._long)
            if self._long is None and self._host.env.now_ns() >= self._paused_until_ns:
                if self._steps:
                    self._append_step()
                if self._queue and not self._has_entry_in_flight:
                    if self._host.batch.is_full:
                        self.member.wake_later()
                    else:
                        self._append_programs()
        self.reads.answer_confirmed()
        self.reads.confirm_queued()

    def confirm(self, voter: NodeId, done: Callable[[ReadPoint | None], None]) -> None:
        self.member.stir()
        if self.is_ready:
            self.reads.confirm(voter, done)
        else:
            done(None)

    def stop(self) -> None:
        respond = self._host.respond
        self.reads.refuse_unconfirmed()
        self._abandon_long()
        self._abandon_convoys()
        self._queue += self.lock_queue.drain()
        for response in self._responses:  # The next leader may still commit their entry.
            respond(response.peer, response.request, Reply.UNKNOWN, b"")
        reads = self.reads.drain() + self.reads.drain_barriers()
        for peer, request in [*self._queue, *((read.peer, read.request) for read in reads)]:
            respond(peer, request, Reply.NOT_LEADER, b"")
        self._responses = []
        self._queue.clear()
        self.replicator.stop()

    # ------------------------------------------------------------------ programs

    def submit(self, peer: NodeId, request: ClientRequest) -> None:
        host, program = self._host, request.program
        self.member.stir()
        if len(program.payload) > GROUP_ENTRY_BYTES_MAX:
            host.expect_long_work()
        if max(len(self._queue), len(self.reads.queued)) >= GROUP_QUEUE_MAX:
            host.respond(peer, request, Reply.NOT_LEADER, b"")
        elif program.quorum_read is None and host.plain.applies_to(program):
            host.plain.read(program, partial(self._on_quorum_read, peer, request))
        elif program.writes:
            # A script joins the convoy at once, even while an entry is in flight.
            if self.convoys.by_scope and self.convoys.hold(program.scope, (peer, request)):
                return
            self._queue.append((peer, request))
            if not self._has_entry_in_flight:
                self.member.wake()
        else:
            self.reads.queued.append(Read(peer, request))
            self.member.wake()

    def _on_quorum_read(
        self, peer: NodeId, request: ClientRequest, program: Program | AnelError
    ) -> None:
        if isinstance(program, AnelError):
            self._host.fail(peer, request, program)
        elif self.member.lead is self:
            self.submit(peer, request._replace(program=program))
        else:
            self._host.route(peer, request)

    def _append_programs(self) -> None:
        """Evaluate the queued writes in order, and append all their changes as one entry."""
        host, member = self._host, self.member
        results, fenced_tables = member.log.results, host.fences.standing
        queue, responses, convoys = self._queue, self._responses, self.convoys.by_scope
        evaluation = GroupEvaluation(member, self.own_since)
        items: list[Item] = []
        in_this_entry: dict[ProgramId, _Response] = {}
        fenced: list[tuple[NodeId, ClientRequest]] = []
        parts = [b""]
        size = 0
        stamp = self._next_stamp()
        for _ in range(min(len(queue), GROUP_ENTRY_PROGRAMS_MAX)):
            if size > GROUP_ENTRY_BYTES_MAX:
                break
            peer, request = queue.popleft()
            id_, _, is_retry, program, _, is_prepared = request
            prefix, quorum_read = program.prefix, program.quorum_read
            if host.owner_of(prefix) is not member:  # Its range was handed over meanwhile.
                host.route(peer, request)
                continue
            cached = results.get(id_)
            if cached is not None:
                self._repeat_result(peer, request, cached)
                continue
            if id_ in in_this_entry:
                host.counters.repeated += 1
                responses.append(in_this_entry[id_]._replace(peer=peer, request=request))
                continue
            if id_[0] <= results.forgotten:
                host.respond(peer, request, Reply.TOO_OLD, b"")
                continue
            if prefix[:TABLE_SIZE] in fenced_tables:
                fenced.append((peer, request))
                continue
            # A script that has run is not held up by one that began later on the whole table.
            if convoys and self._waits_for_script(
                (prefix,) if is_prepared else (prefix, prefix[:TABLE_SIZE]), peer, request
            ):
                continue
            if quorum_read is not None and host.plain.is_stale(program):
                host.route(peer, request)
                continue
            stamp = max(stamp, id_[0]) + 1
            write_back = None
            try:
                if program.language in CROSS_PARTITION:
                    changes = evaluation.run_across(request, stamp)
                    result, is_changed = changes.result, bool(changes.by_partition)
                    own = changes.items(request)
                else:
                    (result, records), rows = evaluation.run(program, stamp)
                    own, is_changed = [(id_, result, prefix, records)], bool(records)
                    if quorum_read is not None:
                        write_back = WriteBack.of(quorum_read, stamp, records, rows.lacking)
            except TooLongError:
                if items:
                    queue.appendleft((peer, request))
                else:
                    self._begin_long(peer, request, stamp)
                break
            except Exception as error:  # noqa: BLE001 - It concerns only this request.
                self._on_error(peer, request, error, evaluation, stamp)
                continue
            if is_changed or is_retry:
                part = b"".join(map(pack_item, own))
                if len(part) > _ITEM_BYTES_MAX and member.others:
                    host.fail(peer, request, _too_large())
                    continue
                for _, _, changed, some in own:
                    if queue:
                        evaluation.keep(changed, some)
                    if len(some) > FEW_ROWS:
                        host.keep_alive()
                if self.lock_queue.waiting:
                    self._release_locks(own)
                items += own
                parts.append(part)
                size += len(part)
                in_this_entry[id_] = _Response(peer, request, Reply.LOGGED, result, write_back)
                responses.append(in_this_entry[id_])
            elif items:  # It may have read this entry's changes, which are not committed yet.
                responses.append(_Response(peer, request, Reply.DONE, result, write_back))
            else:
                self.reads.queued.append(Read(peer, request, result, write_back))
        if items:
            host.clock.advance_to(
                stamp
            )  # The node's later timestamps must exceed this entry's.
            host.counters.logged += len(in_this_entry)
            parts[0] = ENTRY.pack(self._term, stamp)
            self.replicator.append(b"".join(parts), items)
        if fenced:
            queue.extend(fenced)
            member.wake_later()
        elif queue and not items:
            member.wake()

    def _waits_for_script(
        self, scopes: tuple[bytes, ...], peer: NodeId, request: ClientRequest
    ) -> bool:
        """Postpone a request if a script is running on one of these partitions or tables."""
        return any(self.convoys.hold(scope, (peer, request)) for scope in scopes)

    def _release_locks(self, items: Sequence[Item]) -> None:
        """Move requests to the front of the queue if `items` release the locks they waited for."""
        for _, _, prefix, records in items:
            if prefix in self.lock_queue.waiting and releases_lock(records):
                self._queue.extendleft(reversed(self.lock_queue.release(prefix)))

    def _on_error(
        self,
        peer: NodeId,
        request: ClientRequest,
        error: Exception,
        evaluation: GroupEvaluation,
        stamp: int,
    ) -> None:
        """Postpone or fail a request whose evaluation has raised."""
        host, program = self._host, request.program
        if isinstance(error, UnsureError):
            host.route_at(error.until_ms, peer, request)
        elif isinstance(error, UnreadyError):
            if not self._waits_for_script((program.scope,), peer, request):
                host.slow_across_partitions += program.language in CROSS_PARTITION
                draft = GroupDraft(self.member, evaluation, stamp, program)
                self.convoys.begin(program.scope, (peer, request), error, draft)
        elif isinstance(error, LockedError):
            self.lock_queue.add(program.prefix, (peer, request), error, host.env.now_ns())
        elif isinstance(error, HeldError):
            if error.is_locked:
                self.lock_queue.add(
                    error.prefix, (peer, request), LockedError(), host.env.now_ns()
                )
            elif not self._waits_for_script((error.prefix,), peer, request):
                self.requeue(peer, request)
        elif host.store.found_corrupt:
            self._queue.appendleft((peer, request))
            if isinstance(error, StorageError):
                raise error
            # Only this error makes the node start over. Any other would end its process.
            raise CorruptData("a program has failed on a damaged store") from error
        else:
            host.fail(peer, request, fault(error))

    def _repeat_result(self, peer: NodeId, request: ClientRequest, result: bytes) -> None:
        """Answer a retry of a program that is already in the log.

        For a plain table the write-back is repeated, since the first one may not have finished.
        """
        host, program = self._host, request.program
        host.counters.repeated += 1
        write_back = None
        if program.quorum_read is not None:
            stamp, records = self.member.log.changes_of(request.id)
            try:
                rows = AppliedRows(host, program, {})
            except InvalidRequest:  # The partition has gained too many tombstones since.
                host.respond(peer, request, Reply.UNKNOWN, b"")
                return
            write_back = WriteBack.of(program.quorum_read, stamp, records, rows.lacking)
        host.complete(peer, request, Reply.LOGGED, result, write_back)

    def _on_prepared(
        self,
        prepared: list[tuple[tuple[NodeId, ClientRequest], bytes | AnelError]],
        waiting: list[tuple[NodeId, ClientRequest]],
    ) -> None:
        """Queue a convoy's programs first and in order, followed by those that waited for it."""
        self._host.slow_across_partitions -= (
            prepared[0][0][1].program.language in CROSS_PARTITION
        )
        self._queue += waiting
        for (peer, request), payload in reversed(prepared):
            if isinstance(payload, AnelError):
                self._host.fail(peer, request, payload)
                continue
            # The client may have retried during the preparation, so the result must be logged.
            program = request.program._replace(payload=payload)
            ready = request._replace(program=program, is_retry=True, is_prepared=True)
            self._queue.appendleft((peer, ready))
        self.member.wake()

    def _abandon_convoys(self) -> None:
        tables = sum(len(scope) == TABLE_SIZE for scope in self.convoys.by_scope)
        self._host.slow_across_partitions -= tables
        self._queue += self.convoys.drain()

    def requeue(self, peer: NodeId, request: ClientRequest) -> None:
        self._queue.append((peer, request))
        self.member.wake()

    # ------------------------------------------------------------------ long programs

    def _begin_long(self, peer: NodeId, request: ClientRequest, stamp: int) -> None:
        # A client that has retried a write trusts no failure, and asks again until its deadline.
        if self._long_failure is not None and self._long_failure[0] == request.id:
            self._host.fail(peer, request, self._long_failure[1])
            return
        self._host.expect_long_work()
        self._long = LongProgram(self.member, peer, request, stamp, self.own_since)
        self._host.long_programs[request.program.prefix] = None
        self._host.slow_across_partitions += request.program.language in CROSS_PARTITION
        if request.program.writes:
            self.reads.changing = request.program.scope

    def _advance_long(self, long: LongProgram) -> None:
        """Log or answer a long program once it is evaluated. No entry is in flight."""
        peer, request, evaluated = long.peer, long.request, long.result
        if evaluated is None:
            return
        if long.is_appended or long.is_outdated:
            self._abandon_long()
            return
        if isinstance(evaluated, Exception):
            self._end_long(long)
            if isinstance(evaluated, InvalidRequest):
                self._long_failure = request.id, InvalidRequest(*evaluated.args)
            evaluation = GroupEvaluation(self.member, self.own_since)
            self._on_error(peer, request, evaluated, evaluation, long.stamp)
            return
        result = evaluated.items[-1][1]
        if not (evaluated.items[-1][3] or (request.is_retry and request.program.writes)):
            self._end_long(long)
            self.reads.queued.append(Read(peer, request, result))
        elif len(evaluated.packed) > _ITEM_BYTES_MAX and self.member.others:
            self._end_long(long)
            self._long_failure = request.id, _too_large()
            self._host.fail(peer, request, _too_large())
        else:
            long.is_appended = True
            self._release_locks(evaluated.items)
            self._host.counters.logged += 1
            self._responses.append(_Response(peer, request, Reply.LOGGED, result, None))
            entry = ENTRY.pack(self._term, long.stamp) + evaluated.packed
            self.replicator.append(entry, evaluated.items)

    def _end_long(self, long: LongProgram) -> None:
        self._long = self.reads.changing = None
        program = long.request.program
        self._host.long_programs.pop(program.prefix, None)
        self._host.slow_across_partitions -= program.language in CROSS_PARTITION

    def _abandon_long(self) -> None:
        """Forget the long program, and queue its request again unless it is in the log."""
        if (long := self._long) is None:
            return
        self._end_long(long)
        if not long.is_appended:
            long.cancel()
            self._queue.appendleft((long.peer, long.request))

    def _report_busy(self) -> None:
        """Keep the requests that wait for long work from being retried or timing out."""
        self._host.expect_long_work()
        waiting = [*self._queue, *((each.peer, each.request) for each in self._responses)]
        if self._long is not None and not self._long.is_appended:
            waiting.append((self._long.peer, self._long.request))
        self._send_busy(waiting)

    def _send_busy(self, waiting: Iterable[tuple[NodeId, ClientRequest]]) -> None:
        for peer, request in waiting:
            # Release 0.2 would take this response as a reason to retry.
            if self._host.has_quiet_groups or peer == self._host.self_id:
                self._host.respond(peer, request, Reply.BUSY, b"")

    # ------------------------------------------------------------------ range ownership

    def propose(self, step: Step) -> None:
        if self.is_ready and step not in self._steps:
            self._steps.append(step)
            self.member.stir()
            self.member.wake()

    def propose_next_step(self) -> None:
        step = self._host.next_step(self.member)
        if step is not None:
            self.propose(step)

    def _append_step(self) -> None:
        """Append the first queued step that is still valid, and discard those before it."""
        while self._steps:
            step = self._steps.pop(0)
            if _is_valid(step, self.member.log.ownership) and (
                not isinstance(step, Open) or self._host.has_rows(step)
            ):
                stamp = self._next_stamp()
                if isinstance(step, Open):
                    stamp = max(stamp, step.sealed + 1)
                self.replicator.append(ENTRY.pack(self._term, stamp) + pack_step(step))
                return

    def on_ownership_changed(self) -> None:
        ownership = self.member.log.ownership
        # The rows of newly opened ranges were written by other leaders, with other clocks.
        self.own_since = max([self.own_since, *(since for _, _, since in ownership.owned)])
        self._abandon_long()
        self._abandon_convoys()
        self._queue += self.lock_queue.drain()
        writes, self._queue = self._queue, deque()
        reads = self.reads.drain()  # Their rows may be deleted before they are confirmed.
        for peer, request in writes:
            self._host.route(peer, request)
        for read in reads:
            self._host.route(read.peer, read.request)
        before, self._spans = self._spans, ownership.spans
        if without(before, self._spans):
            # The rows of dropped ranges may be deleted at any time.
            self.replicator.cancel_snapshots()
        elif ownership.leaving is not None:
            # Followers that are also in the target group must apply the seal before it can open.
            self.heartbeats.send_to_all()
        self.handover.on_ownership_changed()

    def on_open_reply(self, sealed: int, target: int | None) -> None:
        self.handover.on_open_reply(sealed, target)

    # ------------------------------------------------------------------ followers' replies

    def on_append_reply(self, peer: NodeId, message: bytes) -> None:
        _, _, term, index, status, applied = APPEND_REPLY.unpack_from(message)
        if term != self._term:
            self.member.observe_term(term)
            return
        self.replicator.on_append_reply(peer, index, status)
        self.reads.on_durable(self.tracker.followers[peer], applied)  # 0 in a rejection.

    def on_heartbeat_reply(
        self, peer: NodeId, sequence: int, matched: int, applied: int
    ) -> None:
        self.heartbeats.on_reply(peer, sequence, applied)
        self.replicator.retransmit(peer, sequence, matched, applied)
        self.reads.answer_confirmed()
        if self.is_ready:
            self.reads.confirm_queued()

    def on_snapshot_reply(self, peer: NodeId, message: bytes) -> None:
        self.replicator.on_snapshot_reply(peer, message)
        self.handover.on_snapshot_reply(peer, message)

    def match_index(self, follower: NodeId) -> int:
        return self.tracker.followers[follower].match_index

    # ------------------------------------------------------------------ heartbeats

    def pack_heartbeat(self) -> bytes:
        return self.heartbeats.pack()

    def heartbeat(self, now_ns: int) -> None:
        self.heartbeats.begin_round()
        if not self.heartbeats.has_quorum(now_ns) or self._can_go_idle():
            self.member.step_down()
            return
        self.replicator.on_timer(now_ns)
        self.reads.poll_durable()
        if self._long is not None or self.member.log.is_half_applied:
            self._report_busy()
        self._send_busy(self.convoys.requests)
        for peer, request in self.lock_queue.expire(now_ns):
            self._host.fail(peer, request, Locked("a transaction holds the partition: retry"))
        if self.is_ready:
            self.propose_next_step()
            self.handover.on_timer(now_ns)
        self._transfer_leadership(now_ns)
        member = self.member
        if not self._is_at_rest(now_ns):
            member.stir()
        else:
            member.idle_beats += 1
            member.is_quiet = member.idle_beats > _QUIET_AFTER_BEATS

    def _is_at_rest(self, now_ns: int) -> bool:
        """Return whether the group may go quiet.

        It may if it has no work, and every follower has applied the whole log and replied recently.
        """
        member, host = self.member, self._host
        last, since_ns = member.log.last, now_ns - 2 * QUIET_HEARTBEAT_MS * _NS
        return (
            host.has_quiet_groups
            and member.group.members[0] == host.self_id
            and member.log.applied == last
            and self._long is None
            and not (self._queue or self.lock_queue.waiting or self.convoys.by_scope)
            and member.log.ownership.leaving is None
            and host.misplaced(member) is None
            and all(
                each.applied_index == last and each.last_ack_ns > since_ns
                for each in self.tracker.followers.values()
            )
        )

    def resume(self) -> None:
        now_ns = self._host.env.now_ns()
        for each in self.tracker.followers.values():
            if now_ns - each.last_ack_ns < 2 * QUIET_HEARTBEAT_MS * _NS:
                each.last_ack_ns = now_ns

    def _can_go_idle(self) -> bool:
        """Return whether the group needs no leader any more, so that this one may step down.

        Every follower must have applied the whole log, except those that are gone for good.
        """
        group, last, followers = self.member.group, self.member.log.last, self.tracker.followers
        return not self.member.is_needed and all(
            node not in followers
            or followers[node].applied_index == last
            or self._host.is_gone(node, incarnation)
            for node, incarnation in zip(group.members, group.incarnations, strict=True)
        )

    def _transfer_leadership(self, now_ns: int) -> None:
        """Send TimeoutNow to a follower that should lead instead, once it is up to date."""
        member, env = self.member, self._host.env
        target = self._transfer_target(now_ns)
        progress = self.tracker.followers.get(target)
        if (
            progress is not None
            and not self._has_entry_in_flight
            and self._long is None
            and progress.match_index == member.log.last
            and now_ns - progress.last_ack_ns < ELECTION_TIMEOUT_MS * _NS
            and now_ns >= member.next_transfer_ns
        ):
            failed = member.failed_transfers
            member.next_transfer_ns = now_ns + (_TRANSFER_RETRY_MS << failed) * _NS
            member.failed_transfers = min(failed + 1, _TRANSFER_DOUBLINGS_MAX)
            self._paused_until_ns = now_ns + _TRANSFER_PAUSE_MS * _NS
            kind = MessageType.GROUP_TIMEOUT_NOW
            env.send(target, TIMEOUT_NOW.pack(kind, member.group.id, self._term))
            env.set_timer(_TRANSFER_PAUSE_MS + 1, member.wake)

    def _transfer_target(self, now_ns: int) -> NodeId:
        """Return the group's preferred leader, or the best follower if this disk is in trouble."""
        member, own, followers = self.member, self.tracker.own, self.tracker.followers
        if not self._host.batch.is_full:
            own.disk_ok_ns = now_ns
        elif now_ns - own.disk_ok_ns > ELECTION_TIMEOUT_MS_MAX * _NS:
            since_ns = now_ns - ELECTION_TIMEOUT_MS * _NS
            healthy = [node for node, each in followers.items() if each.disk_ok_ns > since_ns]
            if len(healthy) >= member.majority:
                # This node's own vote would not reach the disk.
                return max(healthy, key=self.match_index)
        room, preferred = self._host.room, member.group.members[0]
        if room.full:
            return min((preferred, self._host.self_id, *followers), key=room.plight)
        return preferred


def _too_large() -> InvalidRequest:
    return InvalidRequest(
        f"a request's changes and its reply may have {_ITEM_BYTES_MAX} bytes together: "
        "read less at once"
    )


def _is_valid(step: Step, ownership: RangeOwnership) -> bool:
    """Return whether `step` can be applied to `ownership` and has not been applied before."""
    if isinstance(step, Open) and step.chosen is not None:
        return without(step.spans, ownership.from_rounds) == step.spans
    if isinstance(step, Open):
        return ownership.last_opened.get(step.source, 0) < step.sealed
    if isinstance(step, Drop):
        return ownership.leaving is not None and ownership.leaving.sealed == step.sealed
    owned = [(first, last) for first, last, _ in ownership.owned]
    is_owned = not without(step.spans, owned)
    return is_owned and (isinstance(step, Forget) or ownership.leaving is None)
