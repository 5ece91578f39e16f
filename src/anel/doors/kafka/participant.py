"""What a transaction's participants, logs and groups, are told about it.

Code that runs at the leader uses this module.

A participant takes a producer's batches or offsets only between a `TransactionRef` that opens the
transaction there and the `Decision` that closes it. It remembers the last number that it closed,
so a late opening or a repeated decision does nothing.

These types are stored, and travel between nodes: add fields only at the end, with defaults.
"""

import msgspec

_GRACE_MS = 10_000  # Normally the coordinator's own deadline has closed everything by then.


class TransactionRef(msgspec.Struct, array_like=True, frozen=True):
    """One transaction of a producer.

    Attributes:
        number: Greater than those of all earlier transactions of its transactional id.
        deadline_ms: When it is aborted, unless it has been decided.
    """

    transactional_id: str
    producer_id: int
    epoch: int
    number: int
    deadline_ms: int

    @property
    def overdue_ms(self) -> int:
        """When a participant in which it is still open asks for the decision by itself.

        That happens only if a restore brought the participant and the coordinator from different
        moments. Without it, readers of committed records would be stuck for ever.
        """
        return self.deadline_ms + _GRACE_MS


class Decision(msgspec.Struct, array_like=True, frozen=True):
    """The decision to commit or abort a transaction.

    Attributes:
        epoch: The producer's epoch from now on. It exceeds the transaction's epoch if the
            producer was fenced.
    """

    producer_id: int
    epoch: int
    number: int
    commits: bool
