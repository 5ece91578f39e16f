"""What a proposer knows between its rounds, and what it proposes in one."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from anel.data.consistency import ConsistencyLevel
from anel.env import NodeId
from anel.errors import AnelError
from anel.paxos.ballot import Ballot, node_of
from anel.paxos.batch import Evaluated
from anel.paxos.context import PaxosContext
from anel.paxos.messages import Ask, Report, pack_commit
from anel.paxos.partition_view import PartitionView
from anel.paxos.round import Scope
from anel.paxos.value import Change, Ledger, Value, merged_ledgers, mutation_of, unpack_value


@dataclass(slots=True)
class Lead:
    """What a proposer knows after a round of its own.

    Attributes:
        scope: Who took part.
        last: The last ballot that was chosen.
        next: The ballot that a quorum has promised to it since.
        view: Rows as of `last`.
        ledger: As of `last`.
        value: What was chosen at `last`; None: all replicas have it.
    """

    scope: Scope
    last: Ballot
    next: Ballot
    view: PartitionView
    ledger: Ledger
    value: bytes | None


@dataclass(slots=True)
class Proposal:
    """A value on its way to being chosen.

    Attributes:
        scope: Who takes part.
        ballot: At which it is proposed.
        value: What is proposed.
        before: The ballot chosen before it.
        before_value: What was chosen there; None: all replicas have it.
        view: Rows as of `before`.
        ledger: Likewise.
        evaluated: What came of the batch; None: what was left unfinished goes first, alone.
    """

    scope: Scope
    ballot: Ballot
    value: Value
    before: Ballot
    before_value: bytes | None
    view: PartitionView
    ledger: Ledger
    evaluated: Evaluated | None

    def shut_out(self, attempts: dict[Ballot, Evaluated]) -> None:
        """Propose a change of nothing where there is no other, if the batch was tried before.

        What one acceptor took of an earlier attempt must not be finished by others after this
        one's answer, which may differ: what was asked for may have expired in between.
        """
        if attempts and not self.value and self.evaluated is not None:
            self.value = (Change(self.ballot, ()),)
            attempts[self.ballot] = self.evaluated


@dataclass(frozen=True, slots=True)
class Chosen:
    """A value that was chosen and that not all acceptors have been told of.

    Attributes:
        scope: Who took part.
        ballot: At which it was chosen.
        value: What was chosen.
        packed: The same as bytes.
        refused: The acceptors that do not have it: they refused it, or it did not reach them.
    """

    scope: Scope
    ballot: Ballot
    value: Value
    packed: bytes
    refused: Sequence[NodeId]


def value_at(last: Ballot, reports: Iterable[Report]) -> bytes | None:
    """Return what was chosen at a ballot; None: all replicas have it, none keeps it."""
    values = [report.committed_value for report in reports if report.committed == last]
    return next((value for value in values if value is not None), None)


def unfinished(reports: Iterable[Report], last: Ballot) -> Value:
    """Return what was accepted after the last commit and may have been chosen; () for nothing."""
    top = max(reports, key=lambda report: report.accepted)
    if top.accepted <= last or top.accepted_value is None:
        return ()
    return unpack_value(top.accepted_value)


def ledger_of(reports: Iterable[Report]) -> Ledger:
    """Return the latest ballots of all."""
    ledger: Ledger = {}
    for report in reports:
        ledger = merged_ledgers(ledger, {node_of(origin): origin for origin in report.ledger})
    return ledger


def tell(context: PaxosContext, prefix: bytes, chosen: Chosen) -> None:
    """Tell all acceptors what was chosen, and other replicas what it changes.

    An acceptor that is not reached hears of it with the next accept; anti-entropy brings its
    rows before that. Under LOCAL_SERIAL the replicas of other datacenters take no part: they
    get the rows by an ordinary write, with hints for those that are away.
    """
    scope = chosen.scope
    services = context.services
    for node in scope.acceptors:
        # It is on its way to all others, in front of this, though their answers are not here.
        value = chosen.packed if node in chosen.refused else None
        ask = Ask(scope.epoch, chosen.ballot, prefix, (), value)
        if node == services.self_id:
            context.acceptor.commit(ask, None)
        else:
            services.env.send(node, pack_commit(0, ask))
    if scope.others:
        mutation = mutation_of(prefix, chosen.value, scope.truncated_at)
        if mutation is not None:
            context.write(mutation, ConsistencyLevel.LOCAL_ONE, _ignored)


def _ignored(failure: AnelError | None) -> None:
    """Take the outcome of a write whose hints, or anti-entropy, make up for a failure."""
