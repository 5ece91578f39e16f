"""How a queue is stored: the rows of its partition, each with one value in MessagePack.

Code that runs at the leader uses this module.

::

    body, number       a message; written once
    state, number      where the message is in its life; always due at some time
    ready, position    the number of a message that can be received
    group, name        the ends of a FIFO group's chain of messages
    memo, digest       a deduplication id, a receive attempt or the place in a topic's group; expires
    tasks              the latest redrives; due while one is running
    settings           attributes and tags; missing once the queue is deleted
    head               counters; due while purged rows, a new delay or a new listing are left to handle
"""

from enum import IntEnum
from hashlib import blake2b

import msgspec

from anel.doors.kit.object_rows import ObjectRows, suffix_of
from anel.programs.program import Moment
from anel.programs.rows import Rows

# The suffixes and the types below are on disk: never change them.
TASKS, SETTINGS, HEAD = suffix_of(b"t"), suffix_of(b"y"), suffix_of(b"z")


def body_row(number: int) -> bytes:
    return suffix_of(b"b%016x" % number)


def state_row(number: int) -> bytes:
    return suffix_of(b"s%016x" % number)


def number_of(state_suffix: bytes) -> int:
    """Return the number in a suffix of `state_row`."""
    return int(state_suffix.partition(b"s")[2][:16], 16)


def ready_row(position: int) -> bytes:
    return suffix_of(b"r%016x" % position)


def group_row(generation: int, name: str) -> bytes:
    return suffix_of(b"g%x/%s" % (generation, name.encode()))


def memo_row(*parts: object) -> bytes:
    return suffix_of(b"m" + blake2b(msgspec.msgpack.encode(parts), digest_size=16).digest())


class Phase(IntEnum):
    WAITING = 0
    DELAYED = 1
    IN_FLIGHT = 2
    MOVING = 3


HIDDEN_PHASES = (Phase.DELAYED, Phase.IN_FLIGHT)


class State(msgspec.Struct, array_like=True):
    """The mutable state of one message, stored apart from its body.

    Attributes:
        group, previous, next: Its place in a FIFO group; 0 is the end of the chain.
        until_ms: When its phase ends, unless it is waiting.
        position: Its place in the ready list, or 0.
        stamp: The timestamp of the program that last delivered it or began to move it.
        target, task_id: While it is moving, the target queue, and the id of the redrive, if
            any.
        is_returned: Its dead-letter queue was missing, so the next receive delivers it.
        is_large: Its body is worth erasing at once, rather than at the next purge.
        first_stamp: The earliest known stamp of its receipts, or 0.
    """

    number: int
    generation: int
    sent_ms: int
    group: str = ""
    previous: int = 0
    next: int = 0
    phase: Phase = Phase.WAITING
    until_ms: int = 0
    position: int = 0
    stamp: int = 0
    receives: int = 0
    first_received_ms: int = 0
    received_ms: int = 0
    target: str = ""
    task_id: int = 0
    is_returned: bool = False
    is_large: bool = False
    first_stamp: int = 0


class Group(msgspec.Struct, array_like=True):
    """A FIFO group that has messages; it is blocked while any is `taken`: in flight or moving.

    Attributes:
        skipped: The last of the leading messages that seem expired by a clock in doubt, or 0.
    """

    first: int
    last: int
    taken: list[int] = []
    skipped: int = 0


class Head(msgspec.Struct, array_like=True):
    """A queue's counters. It outlives the queue, so that no number is ever used twice.

    Attributes:
        generation: Raised by each PurgeQueue; messages of earlier generations only await
            removal.
        first, end: The bounds of the ready list.
        purged_first, purged_end: The bounds of purged entries of the list that are still
            stored.
        counts: The number of messages in each phase.
        version, listed_version: The latest version of the queue's entry in the list of queues,
            and the latest one that has been written there.
        restored_at: The timestamp of the restore that brought the queue, if one did.
        retimed_from: The number from which a FIFO queue's messages still await its new delay,
            or 0.
    """

    generation: int
    next_number: int
    first: int
    end: int
    purged_first: int = 0
    purged_end: int = 0
    counts: list[int] = msgspec.field(default_factory=lambda: [0] * len(Phase))
    version: int = 0
    listed_version: int = 0
    restored_at: int = 0
    retimed_from: int = 0


class QueueRows(ObjectRows):
    """The rows of one queue as objects."""

    def __init__(self, rows: Rows, moment: Moment) -> None:
        super().__init__(rows, moment, sometimes_due=(HEAD, TASKS))
        self.discarded_bytes = 0
        self.host = moment.host

    def count_discarded(self, number: int) -> None:
        """Add the body of a purged or expired message to `discarded_bytes`."""
        self.discarded_bytes += len(self._rows.read(body_row(number)))
