"""Partitions that are no table's: who votes on them is not the token map's matter.

The ring's own log decides who owns what, so it can neither be placed by that nor wait for a
ring view or a lock of user writes. Whoever owns such partitions says who takes part in their
rounds, and whether this node votes.
"""

from typing import Protocol

from anel.internode.messages import Status
from anel.paxos.round import Scope


class SystemPartitions(Protocol):
    """The owner of all partitions under one table id."""

    def scope(self, prefix: bytes) -> Scope | None:
        """Return who takes part in a partition's rounds; None while that is not known here."""

    def refusal(self, prefix: bytes) -> Status:
        """Tell why this node does not vote on a partition; OK when it does."""
