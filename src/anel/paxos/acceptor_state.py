"""What an acceptor keeps of one partition, as bytes: promise, accepted and committed values.

::

    state  = format(1) flags(1) [promised(24)] [committed(24)] [count(2) origin(24)*]
             [accepted(24) size(4) value] [size(4) committed value]

A part is there when its flag is set. A pruned state has the last commit's ballot and the
ledger, and the node's floor stands in for its promise (CORRECTNESS 17): 26 bytes where the
last commit was all that its round changed, with an origin for each proposer otherwise. A state
that says nothing has no bytes at all.
"""

import struct
from dataclasses import dataclass, field
from struct import Struct

from anel.errors import CorruptData, UnknownFormat
from anel.paxos.ballot import NO_BALLOT, SIZE, Ballot, node_of, time_of
from anel.paxos.value import Ledger, Value, noted

FORMAT = 1  # On disk since format 1, like the flags: never renumber.
_PROMISED = 1
_ACCEPTED = 2
_COMMITTED_VALUE = 4
_COMMITTED = 8
_LEDGER = 16  # Else it is the committed ballot alone, or empty without one.
_UNPRUNED = _PROMISED | _ACCEPTED | _COMMITTED_VALUE
_HEADS = tuple(bytes((FORMAT, flags)) for flags in range(32))
_U16 = Struct(">H")
_SIZE = Struct(">I")


@dataclass(slots=True)
class AcceptorState:
    """One partition's state.

    Attributes:
        promised: No ballot below it is accepted; None: the node's floor says so.
        accepted: The ballot of `accepted_value`; NO_BALLOT when there is none.
        committed: The greatest ballot known to be chosen whose value is in the rows.
        committed_value: That value, for acceptors that lack it; None once all have it.
        ledger: The latest origin ballot of each proposer among the changes in the rows.
        is_kept: It was read from the store.
        is_unpruned: There, pruning would find something to take.
        accepted_changes: The accepted value as its changes, if somebody has read it.
        truncated_at: Of the table, when `truncate` was last told.
    """

    promised: Ballot | None = None
    accepted: Ballot = NO_BALLOT
    accepted_value: bytes | None = None
    committed: Ballot = NO_BALLOT
    committed_value: bytes | None = None
    ledger: Ledger = field(default_factory=dict)
    is_kept: bool = field(default=False, compare=False)
    is_unpruned: bool = field(default=False, compare=False)
    accepted_changes: Value | None = field(default=None, compare=False)
    truncated_at: int = field(default=0, compare=False)

    @property
    def top(self) -> Ballot:
        """The greatest ballot accepted or committed."""
        return max(self.accepted, self.committed)

    @property
    def size(self) -> int:
        """About how many bytes it takes."""
        values = len(self.accepted_value or b"") + len(self.committed_value or b"")
        return values + SIZE * len(self.ledger)

    @property
    def is_pruned(self) -> bool:
        """There is nothing left that pruning could take."""
        return self.promised is None and self.accepted_value is self.committed_value is None

    @property
    def changed_us(self) -> int:
        """About when something was last done here, by the clock of who did it."""
        return time_of(max(self.promised or NO_BALLOT, self.accepted, self.committed))

    def limit(self, floor: Ballot) -> Ballot:
        """Return the ballot up to which nothing new is promised."""
        return floor if self.promised is None else self.promised

    def accept(self, ballot: Ballot, value: bytes, changes: Value | None = None) -> None:
        """Take in a value that may be chosen; with its changes, where these are known."""
        self.accepted, self.accepted_value, self.accepted_changes = ballot, value, changes

    def forget_accepted(self) -> None:
        """Drop the accepted value."""
        self.accepted, self.accepted_value, self.accepted_changes = NO_BALLOT, None, None

    def commit(self, ballot: Ballot, value: bytes, changes: Value, floor: Ballot) -> None:
        """Take in a chosen value; the caller brings its records into the rows with it.

        Args:
            ballot: Where it was chosen.
            value: As bytes.
            changes: The same, read.
            floor: The node's.
        """
        self.ledger = noted(self.ledger, changes)
        self.committed = ballot
        self.committed_value = value
        if self.accepted <= ballot:
            self.forget_accepted()
        # A late commit must not bring a pruned state's promise below the floor.
        self.promised = max(self.limit(floor), ballot)

    def prune(self) -> None:
        """Forget what every replica has; the caller raises the floor with it."""
        self.promised = self.committed_value = None
        self.forget_accepted()

    def truncate(self, at_us: int) -> None:
        """Forget what was begun before the table was emptied: it is void, its effects gone.

        What is left is as if nothing had happened before, for each acceptor alike, whether or
        not its state has been swept away yet. The truncation stands in for the promise.
        """
        self.truncated_at = at_us
        if self.promised is not None and time_of(self.promised) <= at_us:
            self.promised = None
        if time_of(self.accepted) <= at_us:
            self.forget_accepted()
        if time_of(self.committed) <= at_us:
            self.committed, self.committed_value = NO_BALLOT, None
        self.ledger = {
            node: origin for node, origin in self.ledger.items() if time_of(origin) > at_us
        }


def is_pruned(data: bytes) -> bool:
    """Tell of a state's bytes whether they are as small as they get."""
    return not data[1] & _UNPRUNED


def pack_state(state: AcceptorState) -> bytes | None:
    """Write a state; None for one that says nothing."""
    flags = 0
    ballots = accepted = committed_value = b""
    if state.promised is not None:
        flags = _PROMISED
        ballots = state.promised
    committed, ledger = state.committed, state.ledger
    if committed != NO_BALLOT:
        flags |= _COMMITTED
        ballots += committed
    if len(ledger) != (committed != NO_BALLOT) or (ledger and committed not in ledger.values()):
        flags |= _LEDGER
        origins = [origin for _, origin in sorted(ledger.items())]
        ballots += b"".join((_U16.pack(len(origins)), *origins))
    value = state.accepted_value
    if value is not None:
        flags |= _ACCEPTED
        accepted = state.accepted + _SIZE.pack(len(value)) + value
    value = state.committed_value
    if value is not None:
        flags |= _COMMITTED_VALUE
        committed_value = _SIZE.pack(len(value)) + value
    return _HEADS[flags] + ballots + accepted + committed_value if flags else None


def _ledger_of(committed: Ballot) -> Ledger:
    return {node_of(committed): committed} if committed != NO_BALLOT else {}


def unpack_state(data: bytes) -> AcceptorState:
    """Read a state.

    Raises:
        UnknownFormat: Another release wrote it.
        CorruptData: The bytes are no state.
    """
    try:
        if data[0] != FORMAT:
            raise UnknownFormat(f"acceptor state format {data[0]} is unknown")
        state, end = _unpacked(data)
    except (struct.error, IndexError) as error:
        raise CorruptData("the bytes of an acceptor state end too early") from error
    if end != len(data):
        raise CorruptData("the bytes of an acceptor state do not add up")
    return state


def _unpacked(data: bytes) -> tuple[AcceptorState, int]:
    flags = data[1]
    state = AcceptorState(is_kept=True, is_unpruned=not is_pruned(data))
    at = 2
    if flags & _PROMISED:
        state.promised = data[at : at + SIZE]
        at += SIZE
    if flags & _COMMITTED:
        state.committed = data[at : at + SIZE]
        at += SIZE
    if flags & _LEDGER:
        end = at + 2 + _U16.unpack_from(data, at)[0] * SIZE
        origins = [data[k : k + SIZE] for k in range(at + 2, end, SIZE)]
        state.ledger = {node_of(origin): origin for origin in origins}
        at = end
    else:
        state.ledger = _ledger_of(state.committed)
    if flags & _ACCEPTED:
        state.accepted = data[at : at + SIZE]
        state.accepted_value, at = _value_at(data, at + SIZE)
    if flags & _COMMITTED_VALUE:
        state.committed_value, at = _value_at(data, at)
    return state, at


def _value_at(data: bytes, at: int) -> tuple[bytes, int]:
    end = at + 4 + int(_SIZE.unpack_from(data, at)[0])
    return data[at + 4 : end], end
