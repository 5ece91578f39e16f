"""A proposer's state during and between rounds, and helpers for before and after phase 2."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from anel.env import NodeId
from anel.paxos.ballot import Ballot, node_of
from anel.paxos.batch import Evaluated
from anel.paxos.context import PaxosContext
from anel.paxos.known_rows import KnownRows
from anel.paxos.messages import Commit, Report, pack_commit
from anel.paxos.round import Scope
from anel.paxos.value import Change, Ledger, Value, merged_ledgers, unpack_value


@dataclass(slots=True)
class Lead:
    """What a proposer keeps from its last round, so that the next can skip phase 1.

    Attributes:
        scope: The acceptors of that round.
        last: The last ballot that was chosen.
        next: The ballot that a quorum has already promised to this proposer.
        known_rows, ledger: The rows and the ledger as of `last`.
        value: The value chosen at `last`, or None if there is none yet.
    """

    scope: Scope
    last: Ballot
    next: Ballot
    known_rows: KnownRows
    ledger: Ledger
    value: bytes | None


@dataclass(slots=True)
class Proposal:
    """A value that is being proposed in phase 2.

    Attributes:
        before: The last ballot that was chosen before this one.
        before_value: The value chosen at `before`, or None if there is none yet.
        rows: The rows on which the batch was evaluated.
        ledger: The latest origin ballot of each proposer in those rows.
        evaluated: The batch's results, or None if this round only finishes an earlier proposal.
    """

    scope: Scope
    ballot: Ballot
    value: Value
    before: Ballot
    before_value: bytes | None
    rows: KnownRows
    ledger: Ledger
    evaluated: Evaluated | None

    def shut_out(self, attempts: dict[Ballot, Evaluated]) -> None:
        """Propose an empty change if a retried batch now turns out to write nothing.

        An acceptor may still hold an earlier attempt that did write. The empty change keeps other
        proposers from finishing that attempt after the client has been given a different result.
        """
        if attempts and not self.value and self.evaluated is not None:
            self.value = (Change(self.ballot, ()),)
            attempts[self.ballot] = self.evaluated


@dataclass(frozen=True, slots=True)
class Chosen:
    """A chosen value whose COMMIT has not been sent yet.

    Attributes:
        packed: The value in encoded form.
        refused: The acceptors that rejected the value or could not be reached.
    """

    scope: Scope
    ballot: Ballot
    packed: bytes
    refused: Sequence[NodeId]


def value_at(last: Ballot, reports: Iterable[Report]) -> bytes | None:
    """Return the value that was committed at ballot `last`, or None if there is none yet."""
    values = [report.committed_value for report in reports if report.committed == last]
    return next((value for value in values if value is not None), None)


def unfinished(reports: Iterable[Report], last: Ballot) -> Value:
    """Return the highest accepted value above the last commit, or () if there is none.

    It may have been chosen, so the proposer must propose it again (Lamport's rule P2c).
    """
    top = max(reports, key=lambda report: report.accepted)
    if top.accepted <= last or top.accepted_value is None:
        return ()
    return unpack_value(top.accepted_value)


def ledger_of(reports: Iterable[Report]) -> Ledger:
    """Merge the ledgers of a quorum's reports."""
    ledger: Ledger = {}
    for report in reports:
        ledger = merged_ledgers(ledger, {node_of(origin): origin for origin in report.ledger})
    return ledger


def tell(context: PaxosContext, prefix: bytes, chosen: Chosen) -> None:
    """Send COMMIT to all acceptors, without waiting for replies.

    An acceptor that misses it learns the value from the next ACCEPT.
    """
    services = context.services
    for node in chosen.scope.acceptors:
        # The other acceptors receive the ACCEPT with the value before this message.
        value = chosen.packed if node in chosen.refused else None
        commit = Commit(chosen.ballot, prefix, value)
        if node == services.self_id:
            context.acceptor.commit(commit)
        else:
            services.env.send(node, pack_commit(commit))
