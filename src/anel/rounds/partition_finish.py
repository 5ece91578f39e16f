"""Commits a partition's chosen value at a quorum, so that ordinary reads see it.

::

    ask all acceptors for their states
        a quorum has committed the highest ballot    finished
        a quorum has accepted or committed it        it is chosen: commit it, and await acks
        they differ                                  retry; after TRIES attempts, have the
                                                     proposer finish the round, and start over

Each ACCEPT also commits the previously chosen value, and a quorum accepts. So once the last
chosen value is in the rows of a quorum, each earlier one is too, though perhaps of another.

Source: CORRECTNESS 15 and 16.
"""

from collections.abc import Callable, Mapping
from functools import partial

from anel.data.consistency import ConsistencyLevel
from anel.env import NodeId
from anel.errors import AnelError, ReadTimeout, UnknownTable
from anel.internode.messages import Status
from anel.paxos.ballot import NO_BALLOT
from anel.paxos.context import PaxosContext
from anel.paxos.messages import (
    AcceptReply,
    Ask,
    Report,
    pack_commit,
    unpack_verdict,
)
from anel.paxos.round import Round, Rpc, Scope
from anel.programs.port import ProgramRequest
from anel.programs.program import ALL_ACCEPTORS, Language, Program

TRIES = 3
_PAUSE_MS = 8
_LOST_VERDICT = AcceptReply(Status.FAILED)


class PartitionFinish:
    """Finishes the pending proposal of one partition.

    Args:
        level: SERIAL or LOCAL_SERIAL.
        deadline_ns: When to give up.
        propose: Runs a program through the partition's proposer.
        done: Called once, with None or an error.
    """

    def __init__(
        self,
        context: PaxosContext,
        prefix: bytes,
        level: ConsistencyLevel,
        deadline_ns: int,
        *,
        propose: Callable[[ProgramRequest], None],
        done: Callable[[AnelError | None], None],
    ) -> None:
        self._context = context
        self._prefix = prefix
        self._level = level
        self._deadline_ns = deadline_ns
        self._propose = propose
        self._done = done
        self._tries = 0

    def start(self, *, whole: bool) -> None:
        """Start finishing the partition.

        Args:
            whole: Have the proposer hear all acceptors first, so that a value which only one of
                them has accepted is finished too.
        """
        if whole:
            self._through_proposer(ALL_ACCEPTORS)
        else:
            self._ask()

    def _ask(self) -> None:
        scope = self._context.scope_of(self._prefix, self._level)
        if scope is None:
            self._done(UnknownTable("the table is gone"))
            return
        self._tries += 1
        reports: dict[NodeId, Report] = {}
        left = list(scope.acceptors)

        def take(peer: NodeId, report: Report) -> None:
            left.remove(peer)
            if report.status is Status.OK:
                reports[peer] = report
                if self._is_agreed(scope, reports):
                    polled.end()
                    return
            if not left:
                polled.end()
                self._again()

        ask = Ask(scope.epoch, NO_BALLOT, self._prefix)
        rpc = self._context.read_rpc(ask)
        polled = Round(self._context.services, rpc, take=take, late=self._again)
        polled.ask(scope.acceptors)

    def _is_agreed(self, scope: Scope, reports: Mapping[NodeId, Report]) -> bool:
        """Return whether a quorum is at the highest ballot; if so, finish or commit it."""
        top = max(report.top for report in reports.values())
        agreed = {node: report for node, report in reports.items() if report.top == top}
        if not scope.is_met_by(agreed):
            return False
        if scope.is_met_by([node for node, each in agreed.items() if each.committed == top]):
            self._done(None)
        else:
            value = next(r.accepted_value for r in agreed.values() if r.accepted == top)
            self._commit(scope, Ask(scope.epoch, top, self._prefix, (), value))
        return True

    def _commit(self, scope: Scope, ask: Ask) -> None:
        """Commit a chosen value, and finish once a quorum has acknowledged that."""
        acked: list[NodeId] = []
        left = list(scope.acceptors)

        def take(peer: NodeId, verdict: AcceptReply) -> None:
            left.remove(peer)
            if verdict.status is Status.OK:
                acked.append(peer)
            if scope.is_met_by(acked):
                polled.end()
                self._done(None)
            elif not left:
                polled.end()
                self._again()

        rpc = Rpc(
            lambda request: pack_commit(request, ask),
            partial(self._context.acceptor.commit, ask),
            unpack_verdict,
            _LOST_VERDICT,
        )
        polled = Round(self._context.services, rpc, take=take, late=self._again)
        polled.ask(scope.acceptors)

    def _again(self) -> None:
        env = self._context.services.env
        if env.now_ns() >= self._deadline_ns:
            self._give_up()
        elif self._tries < TRIES:
            env.set_timer(1 + env.random.randrange(_PAUSE_MS), self._ask)
        else:
            self._through_proposer(b"")

    def _through_proposer(self, payload: bytes) -> None:
        def ran(answer: bytes | AnelError) -> None:
            if isinstance(answer, AnelError):
                self._done(answer)
            else:
                self._ask()

        self._tries = 0
        program = Program(Language.NOTHING, self._prefix, (), payload, writes=False)
        self._propose(
            ProgramRequest(
                program, self._level, ConsistencyLevel.QUORUM, ran, self._deadline_ns
            )
        )

    def _give_up(self) -> None:
        scope = self._context.scope_of(self._prefix, self._level)
        self._done(ReadTimeout(self._level, 1 if scope is None else scope.required, 0))
