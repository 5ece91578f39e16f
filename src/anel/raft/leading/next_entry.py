"""Builds a leader's next log entry from the writes in its queue.

`NextEntry._take` lists the steps of one write, and says why they come in that order. The places
where a write may have to wait are in `anel.raft.leading.waiters`.

A write that changes nothing is answered like a read, unless it is a retry. A retry is always
logged, so that an earlier attempt which arrives late finds its result and is not evaluated.

Source: CORRECTNESS 16 and 18; docs/design/raft.md#waiting-writes.
"""

from typing import Protocol

from anel.data.mutation import TABLE_SIZE
from anel.env import NodeId
from anel.errors import AnelError, InvalidRequest
from anel.limits import ADMISSION_WINDOW_MIN, GROUP_ENTRY_BYTES_MAX
from anel.programs.errors import pack_failure
from anel.programs.program import CROSS_PARTITION
from anel.raft.cross_partition import GroupEvaluation
from anel.raft.evaluation import FEW_ROWS, AppliedRows
from anel.raft.leading.deferrals import Deferral
from anel.raft.leading.in_flight import (
    ITEM_BYTES_MAX,
    NEVER_MS,
    Entry,
    Response,
    too_large,
)
from anel.raft.leading.long_runner import LeaderParts, LongRunner
from anel.raft.leading.waiters import Waiter
from anel.raft.messages import (
    ENTRY,
    FINAL,
    GIVEN_UP,
    KEPT_EXPIRING,
    ClientRequest,
    Item,
    ProgramId,
    Reply,
    pack_item,
)
from anel.raft.plain_tables import WriteBack
from anel.raft.read_index import Read
from anel.raft.retries import Discarded


class _Leader(LeaderParts, Protocol):
    long: LongRunner


class NextEntry:
    """One entry while it is being built. It lives for a single call of `fill` and of `append`."""

    def __init__(self, leader: _Leader, evaluation: GroupEvaluation) -> None:
        self._leader = leader
        self._member = leader.member
        self._host = leader.member.host
        self._waiters = leader.waiters
        self._script_batches = leader.waiters.script_batches
        self._results = leader.member.log.results
        self._long = leader.long.current
        self._evaluation = evaluation
        self._unapplied = leader.in_flight.holders() if leader.in_flight.entries else {}
        self._stamp = leader.next_stamp()  # It grows with each write, and ends as the entry's.
        self._items: list[Item] = []
        self._packed: list[bytes] = []
        self._size_bytes = 0
        self._logged: dict[ProgramId, Response] = {}
        self._responses: list[Response] = []
        self._is_closed = False  # The rest of the queue must wait for a later entry.

    def fill(self) -> None:
        """Take writes from the queue until none is left, or the entry can take no more."""
        self._evaluation.unapplied = self._unapplied.keys()
        for waiter in self._waiters.take_for_entry():
            self._take(waiter)
            if len(self._items) > ADMISSION_WINDOW_MIN:  # A slow machine would miss heartbeats.
                self._host.expect_long_work()
            if self._is_closed or self._size_bytes > GROUP_ENTRY_BYTES_MAX:
                break
        self._evaluation.unapplied = ()  # A script goes on reading, and is checked again later.

    def append(self, now_ns: int) -> bool:
        """Append the entry to the log and send it. Return False if it is empty."""
        if not self._items:
            return False
        leader, log = self._leader, self._member.log
        self._host.clock.advance_to(self._stamp)  # The node's later timestamps must exceed it.
        self._host.counters.logged += len(self._logged)
        if leader.slow:
            leader.slow.forget(self._logged)
        packed = b"".join([ENTRY.pack(log.term, self._stamp), *self._packed])
        ahead_bytes = leader.in_flight.size_bytes if self._unapplied else 0
        leader.replicator.append(packed, self._items, ahead_bytes)
        expiry_ms = min(self._evaluation.relied_on, default=NEVER_MS)
        entry = Entry(
            log.last, now_ns, self._size_bytes, self._items, self._responses, expiry_ms
        )
        leader.in_flight.entries.append(entry)
        return True

    # ------------------------------------------------------------------ the steps of one write

    def _take(self, waiter: Waiter) -> None:
        """Evaluate a write, unless a guard answers it, sends it elsewhere or makes it wait.

        A write that has waited begins here again, so no guard's finding outlives this call.
        """
        host, request, program = self._host, waiter[1], waiter[1].program

        # 1. Its range has moved. Any later, it would wait at a group that can do nothing for it,
        # and after step 9 two groups would write to one partition.
        if host.owner_of(program.prefix) is not self._member:
            host.route(*waiter)
            return

        # 2. An entry in flight has its id or its partition. The steps below see only what is
        # applied, so step 3 would take a retry for new, and step 9 would build on old rows.
        if self._unapplied and self._wait_if_in_flight(waiter):
            return

        # 3. It has run before, or may have. After step 9 it would take effect twice. After steps 4
        # to 8, a write that has succeeded could wait or be refused, and end as unknown.
        if self._answer_if_repeated(waiter):
            return

        # 4. Its table is being truncated. After step 9, it would build on rows that are about to
        # be deleted, and its changes could carry their values past the truncation.
        if program.prefix[:TABLE_SIZE] in host.fences.standing:
            self._waiters.wait_for_fence(waiter)
            return

        # 5. A long program or a script holds its partition. After step 9, the long program would
        # overwrite this write, and the script would have to run again.
        if self._wait_if_held(waiter):
            return

        # 6. Its quorum read is older than a truncation or a purge, so it must read again. After
        # step 9, it would write the deleted rows back to the replicas.
        if program.quorum_read is not None and host.plain.is_stale(program):
            host.route(*waiter)
            return

        # 7. Its stamp would pass the one that a long program has reserved. After step 8 that would
        # be the stamp of the whole entry, and the long program would have to begin again.
        stamp = max(self._stamp, request.id[0]) + 1
        if self._long is not None and not self._long.admits(stamp):
            self._waiters.add_first(waiter)
            self._is_closed = True
            return

        # 8. It takes that stamp, which must not lie past its deadline. After step 9, a write whose
        # timeout has been reported could overwrite a later one that was acknowledged.
        self._stamp = stamp
        if stamp > request.deadline and self._refuse_if_late(waiter):
            return

        # 9. It runs on the applied rows and this entry's changes, and joins the entry.
        self._evaluate(*waiter)

    def _wait_if_in_flight(self, waiter: Waiter) -> bool:
        request, program = waiter[1], waiter[1].program
        entry = self._unapplied.get(request.id) or self._unapplied.get(program.prefix)
        if entry is None:
            return False
        if program.language in CROSS_PARTITION:
            self._waiters.wait_for_log(waiter)
            self._is_closed = True
        else:
            self._waiters.wait_for_entry(waiter, entry)
        return True

    def _answer_if_repeated(self, waiter: Waiter) -> bool:
        id_ = waiter[1].id
        if (result := self._results.get(id_)) is not None:
            self._repeat_result(*waiter, result)
        elif id_ in self._logged:
            self._host.counters.repeated += 1
            self._responses.append(
                self._logged[id_]._replace(peer=waiter[0], request=waiter[1])
            )
        # This comes last, since the results of such old ids may still be known.
        elif id_[0] > self._results.forgotten or self._leader.slow.is_unlogged(id_):
            return False
        elif self._long is not None and self._long.request.id == id_:
            self._waiters.wait_for_long(waiter)  # Its entry is being applied.
        else:
            self._host.respond(*waiter, Reply.TOO_OLD, b"")
        return True

    def _repeat_result(self, peer: NodeId, request: ClientRequest, result: bytes) -> None:
        """Answer a retry of a program that is already in the log.

        For a plain table the write-back is repeated, since the first one may not have finished.
        """
        host, program = self._host, request.program
        host.counters.repeated += 1
        write_back = None
        if isinstance(result, Discarded):
            host.respond(peer, request, Reply.TOO_OLD, b"")
            return
        if program.quorum_read is not None:
            if (changes := self._member.log.changes_of(request.id)) is None:
                host.respond(peer, request, Reply.TOO_OLD, b"")
                return
            stamp, records = changes
            try:
                rows = AppliedRows(host, program, {})
            except InvalidRequest:  # The partition has gained too many tombstones since.
                host.respond(peer, request, Reply.UNKNOWN, b"")
                return
            write_back = WriteBack.of(program.quorum_read, stamp, records, rows.lacking)
        host.complete(peer, request, Reply.LOGGED, result, write_back, is_repeated=True)

    def _wait_if_held(self, waiter: Waiter) -> bool:
        if not (self._long or self._script_batches.by_scope or self._script_batches.narrowed):
            return False
        request, prefix = waiter[1], waiter[1].program.prefix
        # A script that has run is not held up by one that began later on the whole table.
        scopes = (prefix,) if request.is_prepared else (prefix, prefix[:TABLE_SIZE])
        return self._waiters.wait_if_held(waiter, scopes)

    def _refuse_if_late(self, waiter: Waiter) -> bool:
        """Refuse a write whose deadline has passed, unless its sender has extended that.

        The refusal of a final attempt is logged as the write's result. Its sender then knows that
        no other attempt has run, or ever will.
        """
        request = waiter[1]
        if request.deadline != FINAL:
            if not self._host.deadlines.is_late(request, self._stamp):
                return False
            self._host.refuse_late(*waiter, self._stamp)
        elif self._long is not None and self._long.request.id == request.id:
            self._waiters.wait_for_long(waiter)  # That attempt will not pass step 3 again.
        else:
            self._host.counters.late += 1
            item: Item = request.id, GIVEN_UP, request.program.prefix, ()
            self._add([item], Response(*waiter, Reply.LOGGED, GIVEN_UP, None))
        return True

    def _evaluate(self, peer: NodeId, request: ClientRequest) -> None:
        id_, program, stamp, write_back = request.id, request.program, self._stamp, None
        try:
            if request.is_refused:
                result, is_changed = KEPT_EXPIRING, False
                items: list[Item] = [(id_, result, program.prefix, ())]
            elif program.language in CROSS_PARTITION:
                changes = self._evaluation.run_across(request, stamp)
                result, is_changed = changes.result, bool(changes.by_partition)
                items = changes.items(request)
            else:
                (result, records, _, _), rows = self._evaluation.run(program, stamp)
                items, is_changed = [(id_, result, program.prefix, records)], bool(records)
                if program.quorum_read is not None:
                    write_back = WriteBack.of(program.quorum_read, stamp, records, rows.lacking)
        except Exception as error:  # noqa: BLE001 - It concerns only this request.
            self._on_exception((peer, request), error)
            return
        if is_changed or request.is_retry:
            self._add(items, Response(peer, request, Reply.LOGGED, result, write_back))
        elif self._items:  # It may have read this entry's changes, which are not committed yet.
            self._responses.append(Response(peer, request, Reply.DONE, result, write_back))
        else:
            self._leader.reads.queued.append(Read(peer, request, result, write_back))

    # ------------------------------------------------------------------ what comes of it

    def _add(self, items: list[Item], response: Response) -> None:
        """Put a write's changes into the entry, where the writes behind it see them."""
        packed = b"".join(map(pack_item, items))
        if len(packed) > ITEM_BYTES_MAX and self._member.others:
            self._fail((response.peer, response.request), too_large())
            return
        for _, _, prefix, records in items:
            if self._waiters.queued:
                self._evaluation.keep(prefix, records)
            if len(records) > FEW_ROWS:
                self._host.keep_alive()
        if self._waiters.locks.waiting:
            self._waiters.release_locks(items)
        self._items += items
        self._packed.append(packed)
        self._size_bytes += len(packed)
        self._logged[response.request.id] = response
        self._responses.append(response)

    def _on_exception(self, waiter: Waiter, error: Exception) -> None:
        deferral = self._leader.deferrals.resolve(waiter, error, self._evaluation, self._stamp)
        if isinstance(deferral, AnelError):
            self._fail(waiter, deferral)
        elif deferral is Deferral.TOO_LONG:
            self._run_long(waiter)
        elif deferral is Deferral.BLOCKS_QUEUE:
            self._is_closed = True

    def _run_long(self, waiter: Waiter) -> None:
        """Begin a long program, as soon as no other one runs and all changes are applied."""
        if self._long is not None:  # They run one at a time, which bounds their memory.
            self._waiters.wait_for_long(waiter)
            return
        if self._items or self._unapplied:
            self._waiters.wait_for_log(waiter)
        else:
            self._leader.long.begin(*waiter, self._stamp)
        self._is_closed = True

    def _fail(self, waiter: Waiter, error: AnelError) -> None:
        """Fail a request at once, or with this entry if it may have seen its changes."""
        if self._items:
            self._responses.append(Response(*waiter, Reply.FAILED, pack_failure(error), None))
        else:
            self._host.fail(*waiter, error)
