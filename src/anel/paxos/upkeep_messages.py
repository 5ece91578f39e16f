"""Messages about the states of conditional writes, when nobody writes: control messages.

::

    PAXOS_TOPS     what have you accepted and committed, on disk, of these partitions?
    PAXOS_PRUNE    all replicas have committed just that: prune
    PAXOS_GUARD    begin nothing up to this ballot: I have lost what I promised
    PAXOS_STATES   give me your states of partitions that we share, from here on

Each has an answer.
"""

from typing import Annotated

from msgspec import Meta, Struct

from anel.internode.messages import Status
from anel.limits import PAXOS_PRUNED_AT_ONCE, PAXOS_STATES_AT_ONCE

Ballot = Annotated[bytes, Meta(min_length=24, max_length=24)]
_Prefixes = Annotated[list[bytes], Meta(max_length=PAXOS_PRUNED_AT_ONCE)]


class Tops(Struct, array_like=True, frozen=True):
    """PAXOS_TOPS."""

    epoch: int
    prefixes: _Prefixes


class Top(Struct, array_like=True, frozen=True, gc=False):
    """What one acceptor has of one partition.

    Attributes:
        status: OK, or why it does not take part.
        accepted, committed: Ballots.
    """

    status: Status
    accepted: Ballot
    committed: Ballot


class TopsAnswer(Struct, array_like=True, frozen=True):
    """One for each partition, in order."""

    tops: list[Top]


class Prune(Struct, array_like=True, frozen=True):
    """PAXOS_PRUNE: the ballots that all replicas have committed, one for each partition."""

    epoch: int
    prefixes: _Prefixes
    ballots: list[Ballot]


class PruneAnswer(Struct, array_like=True, frozen=True):
    """Which states are pruned now, on disk, in order."""

    pruned: list[bool]


class Guard(Struct, array_like=True, frozen=True):
    """PAXOS_GUARD."""

    epoch: int
    ballot: Ballot


class GuardAnswer(Struct, array_like=True, frozen=True):
    """OK once it is on disk."""

    status: Status


class States(Struct, array_like=True, frozen=True):
    """PAXOS_STATES: those after a partition's prefix, b"" from the first on, up to `end`."""

    epoch: int
    after: bytes
    end: bytes = b""


class StatesAnswer(Struct, array_like=True, frozen=True):
    """Some states, on disk.

    Attributes:
        status: OK, or why there are none.
        states: (prefix, packed state), in order.
        last: Ask on after this prefix.
        more: There are more.
        floor, guard: What stands in for promises there (`anel.paxos.acceptor`).
    """

    status: Status
    states: Annotated[list[tuple[bytes, bytes]], Meta(max_length=PAXOS_STATES_AT_ONCE)]
    last: bytes
    more: bool
    floor: Ballot = bytes(24)
    guard: Ballot = bytes(24)
