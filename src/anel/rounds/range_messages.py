"""The message that asks which partitions of a range have a round under way."""

from typing import Annotated

from msgspec import Meta, Struct

from anel.internode.messages import Status
from anel.limits import PAXOS_PENDING_AT_ONCE


class AskPending(Struct, array_like=True, frozen=True):
    """PAXOS_PENDING: which partitions from `start` on, and before `end`, are unfinished?"""

    epoch: int
    start: bytes
    end: bytes


class PendingAnswer(Struct, array_like=True, frozen=True):
    """What one acceptor has accepted and not seen chosen.

    Attributes:
        status: OK, or why it does not take part.
        prefixes: Store prefixes of partitions.
        more: There are more of them.
    """

    status: Status
    prefixes: Annotated[list[bytes], Meta(max_length=PAXOS_PENDING_AT_ONCE)]
    more: bool
