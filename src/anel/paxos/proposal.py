"""What a proposer knows between its rounds, and what it proposes in one."""

from collections.abc import Sequence
from dataclasses import dataclass

from anel.env import NodeId
from anel.paxos.ballot import Ballot
from anel.paxos.batch import Evaluated
from anel.paxos.partition_view import PartitionView
from anel.paxos.round import Scope
from anel.paxos.value import Change, Ledger, Value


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
