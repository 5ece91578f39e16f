"""The Paxos proposer of one partition. Programs queue here and share rounds in batches.

::

    full    PREPARE a new ballot -> a quorum reports states and rows -> evaluate the batch on top
            of any unfinished value -> ACCEPT both
    fast    the last ACCEPT also promised the next ballot, as in Multi-Paxos: evaluate -> ACCEPT;
            a batch that writes nothing only checks that a quorum is still at the last ballot
    failed  outbid or timed out: back off, then take the full path with the same batch; the
            ledger shows whether an earlier attempt was chosen after all. At the deadline the
            outcome is unknown.

One batch is in flight at a time, and each ACCEPT carries the commit of the previous value. The
state for the fast path (`Lead`) is kept only in memory, and is dropped after any failure.

Source: Lamport, "Paxos Made Simple" (2001); CORRECTNESS 16 to 18.
"""

from collections import deque
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import TypeVar

from anel.data.consistency import ConsistencyLevel
from anel.env import NodeId
from anel.errors import OutcomeUnknown, Overloaded, UnknownTable
from anel.internode.messages import MessageType, Status
from anel.limits import (
    PAXOS_BATCH_BYTES_MAX,
    PAXOS_BATCH_MAX,
    PAXOS_CACHE_BYTES_MAX,
    PAXOS_QUEUE_MAX,
    PAXOS_VALUE_BYTES_MAX,
    PROGRAM_ROWS_MAX,
)
from anel.paxos.ballot import NO_BALLOT, STEP_US, TIME_US_MAX, Ballot, ballot_at, time_of
from anel.paxos.batch import (
    Batch,
    BatchResults,
    Evaluated,
    Instant,
    evaluate,
    given_up,
    too_late,
    until_expired_ms,
)
from anel.paxos.context import PaxosContext
from anel.paxos.messages import (
    Accept,
    AcceptReply,
    Ask,
    Report,
    pack_accept,
    pack_ask,
    unpack_report,
    unpack_verdict,
)
from anel.paxos.partition_view import PartitionView
from anel.paxos.proposal import Chosen, Lead, Proposal, ledger_of, tell, unfinished, value_at
from anel.paxos.round import Round, Rpc, Scope
from anel.paxos.value import (
    Change,
    Ledger,
    noted,
    pack_value,
    records_of,
    unpack_value,
)
from anel.programs.partition_rows import too_large
from anel.programs.port import ProgramRequest

T = TypeVar("T")

_LOST_REPORT = Report(Status.FAILED)
_LOST_VERDICT = AcceptReply(Status.FAILED)


class Proposer:
    """The proposer of one partition.

    Attributes:
        lead: The state for the fast path. If it is None, the next batch starts with phase 1.
    """

    def __init__(self, context: PaxosContext, prefix: bytes) -> None:
        self._context = context
        self._services = context.services
        self._prefix = prefix
        self._queue: deque[ProgramRequest] = deque()
        self._is_busy = False
        self._seen_us = 0
        self._own_since = 0
        self._begun_ns = 0
        self._uncommitted: Chosen | None = None
        self.lead: Lead | None = None

    @property
    def is_idle(self) -> bool:
        """Whether no program is running or queued."""
        return not self._is_busy and not self._queue

    def add(self, request: ProgramRequest) -> None:
        """Queue a program, or reject it if the queue is full."""
        if len(self._queue) >= PAXOS_QUEUE_MAX:
            request.done(
                Overloaded("too many conditional requests are queued for this partition")
            )
            return
        self._queue.append(request)
        self._go()

    # ------------------------------------------------------------------ batches

    def _go(self) -> None:
        if self._is_busy or not self._queue:
            return
        self._is_busy = True
        self._context.limiter.take(self._begin)

    def _begin(self) -> None:
        """Form the next batch from the queue and start its round."""
        queue = self._queue
        now_ns = self._services.env.now_ns()
        while queue and queue[0].deadline_ns <= now_ns:
            request = queue.popleft()
            request.done(too_late(request, self._required(request.level)))
        if not queue:
            self._is_busy = False
            self._context.limiter.give_back()
            return
        chosen = [queue.popleft()]
        size, rows = 0, len(chosen[0].program.suffixes)
        levels = (chosen[0].level, chosen[0].commit_level)
        while queue and len(chosen) < PAXOS_BATCH_MAX:
            if (queue[0].level, queue[0].commit_level) != levels:
                break
            size += len(queue[0].program.payload)
            rows += len(queue[0].program.suffixes)
            if size > PAXOS_BATCH_BYTES_MAX or rows > PROGRAM_ROWS_MAX:
                break
            chosen.append(queue.popleft())
        self._step(Batch(chosen))

    def _step(self, batch: Batch) -> None:
        self._begun_ns = self._services.env.now_ns()
        scope = self._context.scope_of(self._prefix, batch.level)
        if scope is None:
            gone = UnknownTable("the table is gone")
            self._finish(batch, [gone] * len(batch.requests))
        elif self._context.acceptor.is_over(self._prefix[:16]):
            self._hand_over(batch)
        elif self.lead is not None and self.lead.scope == scope and not batch.hears_all:
            self._fast(batch, self.lead)
        else:
            self._full(batch, scope)

    def _hand_over(self, batch: Batch) -> None:
        """Pass a batch to Raft after the switch, unless an acceptor may have accepted it."""
        if batch.attempts:
            self._give_up(batch)
            return
        self._is_busy = False
        self._context.limiter.give_back()
        for request in batch.requests:
            self._context.run_by_groups(request)
        self._go()

    def _answer(self, batch: Batch, evaluated: Evaluated) -> None:
        """Reply to the batch's clients. `PlainProposer` first waits for the commit level."""
        self._finish(batch, evaluated.answers, evaluated.changed)

    def _finish(
        self, batch: Batch, answers: BatchResults, changed: Sequence[bool] | None = None
    ) -> None:
        if changed is not None:
            counters = self._context.counters
            for request, has_changed in zip(batch.requests, changed, strict=True):
                counters.applied += has_changed
                counters.not_applied += request.program.writes and not has_changed
        if self._uncommitted is not None and not self._queue:
            # Commit before replying, so that a read at ONE finds the write.
            self._context.counters.commits += 1
            tell(self._context, self._prefix, self._uncommitted)
            self._uncommitted = None
        self._is_busy = False
        self._context.limiter.give_back()
        for request, answer in zip(batch.requests, answers, strict=True):
            request.done(answer)
        self._go()

    def _retry(self, batch: Batch, *, is_late: bool = False) -> None:
        self.lead = None
        batch.tries += 1
        self._context.counters.retries += 1
        env = self._services.env
        if env.now_ns() >= batch.deadline_ns:
            self._give_up(batch)
            return
        lost_ms = 0 if is_late else (env.now_ns() - self._begun_ns) // 1_000_000
        self._pause(batch, batch.pause_ms(lost_ms, env))

    def _refused(self, batch: Batch, status: Status) -> None:
        """Retry after a quorum refused, or split the batch if its rows were too large."""
        if status != Status.TOO_LARGE or batch.attempts:
            self._retry(batch)
        elif len(batch.requests) > 1:  # Each program alone may be small enough.
            self._queue.extendleft(reversed(batch.requests[1:]))
            self._step(Batch(batch.requests[:1]))
        else:
            self._finish(batch, [too_large()])

    def _pause(self, batch: Batch, pause_ms: int) -> None:
        """Retry the batch after a delay, and free its slot in the limiter meanwhile."""
        again = partial(self._step, batch)
        self._services.env.set_timer(pause_ms, lambda: self._context.limiter.take(again))
        self._context.limiter.give_back()

    def _wait(self, batch: Batch, until_ms: int) -> None:
        if self._services.env.now_ns() >= batch.deadline_ns:
            self._give_up(batch)
        else:
            self._pause(batch, until_expired_ms(until_ms, self._services.env))

    def _round(self, batch: Batch, rpc: Rpc[T], take: Callable[[NodeId, T], None]) -> Round[T]:
        late = partial(self._late, batch)
        return Round(self._services, rpc, take=take, late=late, lateness=batch.late)

    def _late(self, batch: Batch) -> None:
        """Retry with a longer timeout, because no quorum replied in time."""
        batch.late += 1
        self._context.counters.late += 1
        self._retry(batch, is_late=True)

    def _give_up(self, batch: Batch) -> None:
        failures = [
            given_up(batch, each, self._required(batch.level)) for each in batch.requests
        ]
        self._context.counters.unknown += sum(isinstance(x, OutcomeUnknown) for x in failures)
        self._finish(batch, failures)

    def _required(self, level: ConsistencyLevel) -> int:
        scope = self._context.scope_of(self._prefix, level)
        return 1 if scope is None else scope.required

    # ------------------------------------------------------------------ the full path

    def _ballot(self) -> Ballot:
        later_than = max(self._services.clock.now(), self._seen_us)
        ballot = ballot_at(later_than, self._services.self_id)
        self._seen_us = time_of(ballot)
        return ballot

    def _outbid(self, limit: Ballot) -> None:
        if time_of(limit) <= TIME_US_MAX:  # Otherwise the other acceptors must do.
            self._seen_us = max(self._seen_us, time_of(limit))

    def _full(self, batch: Batch, scope: Scope) -> None:
        self.lead = None
        if self._seen_us > TIME_US_MAX:
            self._retry(batch)  # Giving up at once would recurse through the whole queue.
            return
        self._context.counters.prepares += 1
        ballot = self._ballot()
        if not self._own_since:
            self._own_since = time_of(ballot)
        ask = Ask(scope.epoch, ballot, self._prefix, list(batch.suffixes))
        reports: dict[NodeId, Report] = {}
        refused: list[NodeId] = []

        def take(peer: NodeId, report: Report) -> None:
            if report.status is Status.OK:
                reports[peer] = report
            else:
                self._outbid(report.limit)
                refused.append(peer)
            is_heard = len(reports) + len(refused) >= len(scope.acceptors)
            if scope.is_met_by(reports) and (is_heard or not batch.hears_all):
                polled.end()
                self._promised(batch, scope, ballot, reports)
            elif scope.is_lost_without(refused):
                polled.end()
                self._refused(batch, report.status)

        rpc = Rpc(
            lambda request: pack_ask(MessageType.PAXOS_PREPARE, request, ask),
            partial(self._context.acceptor.prepare, ask),
            unpack_report,
            _LOST_REPORT,
        )
        polled = self._round(batch, rpc, take)
        polled.ask_when_covered(scope.acceptors)

    def _promised(
        self, batch: Batch, scope: Scope, ballot: Ballot, reports: Mapping[NodeId, Report]
    ) -> None:
        """After phase 1, adopt any unfinished value and evaluate the batch on top of it."""
        last = max(report.committed for report in reports.values())
        last_value = value_at(last, reports.values())
        view = PartitionView()
        view.learn(batch.suffixes, [report.records for report in reports.values()])
        ledger = ledger_of(reports.values())
        base = unfinished(reports.values(), last)
        if base:
            self._context.counters.finished_others += 1
            view.merge(records_of(base, scope.truncated_at).items())
            ledger = noted(ledger, base)
        self._note_others(ledger)
        proposal = Proposal(scope, ballot, base, last, last_value, view, ledger, None)
        found = self._found_again(batch, ledger)
        if found is not None:
            self._context.counters.found_again += 1
            proposal.evaluated = found
        elif not self._add_batch(batch, proposal):
            return
        if proposal.value:
            self._accept(batch, proposal)
        else:
            self.lead = Lead(scope, last, ballot, view, ledger, last_value)
            assert proposal.evaluated is not None
            self._answer(batch, proposal.evaluated)

    def _found_again(self, batch: Batch, ledger: Ledger) -> Evaluated | None:
        """Return the results of this batch's earlier attempt, if the ledger shows it was chosen."""
        return batch.attempts.get(ledger.get(self._services.self_id, NO_BALLOT))

    def _own_changes_since(self) -> int:
        return self._own_since

    def _note_others(self, ledger: Ledger) -> None:
        """Advance `_own_since` past other nodes' writes, since their clocks may be skewed."""
        for node, origin in ledger.items():
            if node != self._services.self_id:
                self._own_since = max(self._own_since, time_of(origin) + STEP_US)

    def _add_batch(self, batch: Batch, proposal: Proposal) -> bool:
        """Evaluate the batch and add its writes to the proposal; return False if it restarted."""
        stamp = self._stamp(proposal.view.newest(batch.suffixes), proposal.ballot)
        if stamp is None:
            self._full(batch, proposal.scope)
            return False
        evaluated = self._evaluate(batch, proposal.scope, proposal.view, stamp)
        if evaluated.unsure_until_ms:
            self._wait(batch, evaluated.unsure_until_ms)
            return False
        if evaluated.missing:
            batch.suffixes.update(dict.fromkeys(evaluated.missing))
            self._full(batch, proposal.scope)
            return False
        if evaluated.records:
            value = (*proposal.value, Change(proposal.ballot, evaluated.records))
            if proposal.value and len(pack_value(value)) > PAXOS_VALUE_BYTES_MAX:
                return True  # Too large together: finish the earlier value first.
            proposal.value = value
            batch.attempts[proposal.ballot] = evaluated
        proposal.evaluated = evaluated
        proposal.shut_out(batch.attempts)
        return True

    def _stamp(self, newest: int, ballot: Ballot) -> int | None:
        """Return the timestamp for a batch's writes, or None if it needs a higher ballot."""
        if newest >= time_of(ballot):
            self._seen_us = max(self._seen_us, newest)
            return None
        return time_of(ballot)

    def _evaluate(
        self, batch: Batch, scope: Scope, view: PartitionView, stamp: int
    ) -> Evaluated:
        now_ms = self._services.env.wall_us() // 1000
        is_full = self._services.replica.room.is_full(self._prefix)
        forgotten_to = self._services.replica.bounds.forgotten_to(scope.truncated_at)
        instant = Instant(stamp, now_ms, self._own_changes_since(), is_full, forgotten_to)
        return evaluate(batch, view, self._context.evaluators, instant)

    # ------------------------------------------------------------------ the fast path

    def _fast(self, batch: Batch, lead: Lead) -> None:
        missing = lead.view.missing(batch.suffixes)
        if missing:
            self._confirm(batch, lead, missing)
            return
        self._fast_known(batch, lead, is_confirmed=False)

    def _fast_known(self, batch: Batch, lead: Lead, *, is_confirmed: bool) -> None:
        stamp = self._stamp(lead.view.newest(batch.suffixes), lead.next)
        if stamp is None:
            self._full(batch, lead.scope)
            return
        evaluated = self._evaluate(batch, lead.scope, lead.view, stamp)
        if evaluated.unsure_until_ms:
            self._wait(batch, evaluated.unsure_until_ms)
        elif evaluated.missing:
            batch.suffixes.update(dict.fromkeys(evaluated.missing))
            self._confirm(batch, lead, evaluated.missing)
        elif evaluated.records:
            self._context.counters.fast_accepts += 1
            batch.attempts[lead.next] = evaluated
            value = (Change(lead.next, evaluated.records),)
            self._accept(
                batch,
                Proposal(
                    lead.scope,
                    lead.next,
                    value,
                    lead.last,
                    lead.value,
                    lead.view,
                    lead.ledger,
                    evaluated,
                ),
            )
        elif is_confirmed:
            self._answer(batch, evaluated)
        else:
            self._confirm(batch, lead, ())

    def _confirm(self, batch: Batch, lead: Lead, missing: Sequence[bytes]) -> None:
        """Check that a quorum is still at the last chosen ballot, and read the missing rows."""
        reports: dict[NodeId, Report] = {}
        refused: list[NodeId] = []
        scope = lead.scope

        def take(peer: NodeId, report: Report) -> None:
            if report.status is Status.OK and report.top == lead.last:
                reports[peer] = report
                if scope.is_met_by(reports):
                    polled.end()
                    self._confirmed(batch, lead, missing, reports)
                return
            refused.append(peer)
            is_later = report.status is Status.OK and report.top > lead.last
            if is_later or scope.is_lost_without(refused):
                polled.end()
                self._refused(batch, report.status)

        ask = Ask(scope.epoch, NO_BALLOT, self._prefix, missing)
        rpc = self._context.read_rpc(ask)
        polled = self._round(batch, rpc, take)
        polled.ask(scope.acceptors)

    def _confirmed(
        self,
        batch: Batch,
        lead: Lead,
        missing: Sequence[bytes],
        reports: Mapping[NodeId, Report],
    ) -> None:
        lead.view.learn(missing, [report.records for report in reports.values()])
        for report in reports.values():
            if report.accepted == lead.last and report.accepted_value is not None:
                value = unpack_value(report.accepted_value)
                lead.view.merge(records_of(value, lead.scope.truncated_at).items())
        self._fast_known(batch, lead, is_confirmed=True)

    # ------------------------------------------------------------------ accepting

    def _accept(self, batch: Batch, proposal: Proposal) -> None:
        self.lead = None
        self._uncommitted = None  # This ACCEPT carries the previous commit.
        self._context.counters.accepts += 1
        scope, ballot = proposal.scope, proposal.ballot
        packed = pack_value(proposal.value)
        accept = Accept(
            scope.epoch,
            ballot,
            packed,
            proposal.before,
            proposal.before_value,
            self._ballot(),
            self._prefix,
        )
        accepted: list[NodeId] = []
        refused: list[NodeId] = []

        def take(peer: NodeId, verdict: AcceptReply) -> None:
            if verdict.status is Status.OK:
                accepted.append(peer)
                if scope.is_met_by(accepted):
                    polled.end()
                    self._chosen(batch, proposal, accept, refused)
                return
            self._outbid(verdict.limit)
            refused.append(peer)
            if scope.is_lost_without(refused):
                polled.end()
                self._retry(batch)

        rpc = Rpc(
            lambda request: pack_accept(request, accept),
            partial(self._context.acceptor.accept, accept, changes=proposal.value),
            unpack_verdict,
            _LOST_VERDICT,
        )
        polled = self._round(batch, rpc, take)
        polled.ask_when_covered(scope.acceptors)

    def _chosen(
        self, batch: Batch, proposal: Proposal, accept: Accept, refused: Sequence[NodeId]
    ) -> None:
        view = proposal.view
        view.merge(records_of(proposal.value, proposal.scope.truncated_at).items())
        if view.size > PAXOS_CACHE_BYTES_MAX:
            view.rows.clear()
        ledger = noted(proposal.ledger, proposal.value)
        self.lead = Lead(
            proposal.scope, accept.ballot, accept.next_ballot, view, ledger, accept.value
        )
        self._uncommitted = Chosen(
            proposal.scope, accept.ballot, proposal.value, accept.value, refused
        )
        if proposal.evaluated is None:
            self._step(batch)
        else:
            self._answer(batch, proposal.evaluated)
