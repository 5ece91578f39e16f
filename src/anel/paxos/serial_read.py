"""A program that changes nothing, evaluated where it was asked on rows that a quorum holds.

A quorum of acceptors is asked, this node first, and the others where these do not agree or
take long. When a quorum is at one and the same top ballot, accepted or committed, the rows are
theirs, merged, with the value accepted at that ballot: what was chosen before is in the rows of
one of them at least. Otherwise a round is under way: the read tries again, and in the end goes
through the proposer, which finishes the round.
There it has the time that a write has: clients wait for 5 s, as redis-py does unless told
otherwise, and one that is cut off from a quorum should hear so before it gives up.

In a plain table rows of ordinary writes may differ: then the proposer brings what it reads to
the commit level first.

Source: CORRECTNESS 5, 15 and 16.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial

from anel.env import NodeId
from anel.internode.messages import MessageType, Status
from anel.paxos.ballot import NO_BALLOT, time_of
from anel.paxos.batch import Batch, Instant, evaluate
from anel.paxos.context import PaxosContext
from anel.paxos.messages import Ask, Report, pack_ask, unpack_report
from anel.paxos.partition_view import PartitionView
from anel.paxos.round import Round, Rpc, Scope
from anel.paxos.value import records_of, unpack_value
from anel.programs.partition_rows import too_large
from anel.programs.port import ProgramRequest

TRIES = 3
_PAUSE_MS = 8
_NS = 1_000_000
_LOST = Report(Status.FAILED)


class SerialRead:
    """One read under way.

    Args:
        context: The node's.
        asked: The program.
        fall_back: Sends it through the proposer.
    """

    def __init__(
        self,
        context: PaxosContext,
        request: ProgramRequest,
        fall_back: Callable[[ProgramRequest], None],
    ) -> None:
        self._context = context
        self._services = context.services
        self._request = request
        self._fall_back = fall_back
        self._tries = 0

    def start(self) -> None:
        """Ask as many acceptors as may be enough."""
        program = self._request.program
        scope = self._context.scope_of(program.prefix, self._request.level)
        if scope is None:
            self._fall_back(self._request)
            return
        self._tries += 1
        reports: dict[NodeId, Report] = {}
        first, others = self._first(scope)
        left = list(scope.acceptors)

        def ask_others() -> None:
            if others and not polled.is_over:
                rest = others.copy()
                others.clear()
                polled.ask_also(rest)

        def take(peer: NodeId, report: Report) -> None:
            left.remove(peer)
            if report.status is Status.OK:
                reports[peer] = report
                agreed = self._agreed(reports, scope)
                if agreed:
                    polled.end()
                    self._answer(scope, agreed)
                    return
            if len(left) == len(others):
                ask_others()
            if not left and not polled.is_over:
                polled.end()
                if report.status == Status.TOO_LARGE:
                    self._request.done(too_large())
                else:
                    self._again()

        ask = Ask(scope.epoch, NO_BALLOT, program.prefix, program.suffixes)
        rpc = Rpc(
            lambda request: pack_ask(MessageType.PAXOS_READ, request, ask),
            partial(self._context.acceptor.read, ask),
            unpack_report,
            _LOST,
        )
        polled = Round(self._services, rpc, take=take, late=self._give_over)
        polled.ask(first)
        if others:
            self._services.late.add(ask_others)

    def _first(self, scope: Scope) -> tuple[list[NodeId], list[NodeId]]:
        """Part the acceptors: those to ask at once, and those to ask if need be."""
        services = self._services
        able = [node for node in scope.acceptors if services.counts(node)]
        if scope.sides or len(able) < scope.required:
            return list(scope.acceptors), []
        able.sort(key=lambda node: node != services.self_id)
        first = able[: scope.required]
        return first, [node for node in scope.acceptors if node not in first]

    def _agreed(self, reports: Mapping[NodeId, Report], scope: Scope) -> list[Report]:
        """Return the reports of a quorum that is at one top ballot, the greatest; else none."""
        top = max(report.top for report in reports.values())
        agreed = {node: report for node, report in reports.items() if report.top == top}
        return list(agreed.values()) if scope.is_met_by(agreed) else []

    def _answer(self, scope: Scope, reports: Sequence[Report]) -> None:
        request = self._request
        if self._context.is_plain(request.program.prefix[:16]) and not _is_held(reports):
            self._context.counters.reads_through_proposer += 1
            self._fall_back(request)
            return
        view = PartitionView()
        view.learn(request.program.suffixes, [report.records for report in reports])
        for report in reports:
            if report.accepted > report.committed and report.accepted_value is not None:
                value = unpack_value(report.accepted_value)
                view.merge(records_of(value, scope.truncated_at).items())
        now_ms = self._services.env.wall_us() // 1000
        instant = Instant(time_of(reports[0].top), now_ms, 0)
        evaluated = evaluate(Batch([request]), view, self._context.evaluators, instant)
        request.done(evaluated.answers[0])

    def _again(self) -> None:
        env = self._services.env
        if self._tries < TRIES and env.now_ns() < self._request.deadline_ns:
            env.set_timer(1 + env.random.randrange(_PAUSE_MS), self.start)
        else:
            self._give_over()

    def _give_over(self) -> None:
        services = self._services
        self._context.counters.reads_through_proposer += 1
        deadline_ns = services.env.now_ns() + services.write_timeout_ms * _NS
        request = self._request
        self._fall_back(request._replace(deadline_ns=min(request.deadline_ns, deadline_ns)))


def _is_held(reports: Sequence[Report]) -> bool:
    """Return whether all of them have the same rows, and all that was chosen in these."""
    first = reports[0]
    return all(
        report.committed == report.top and report.records == first.records for report in reports
    )
