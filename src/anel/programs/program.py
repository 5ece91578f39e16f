"""A conditional request: a small program that runs on one partition, at its proposer.

    Program      which partition, which of its rows it reads, and what it asks, as bytes
    Evaluator    of its language: rows read -> answer and change; pure, and the same everywhere
    Outcome      the answer, as bytes for whoever asked, and the rows to write

A program travels to the proposer of its partition and is evaluated there, against what all
rounds before it left, and may be evaluated several times (another proposer was faster); only
one evaluation counts, and its answer is given. One that changes nothing is evaluated where it
was asked, on rows that a quorum holds.
"""

from collections.abc import Callable, Mapping
from enum import IntEnum
from typing import NamedTuple, Protocol, TypeAlias

from anel.errors import AnelError


class Language(IntEnum):
    """Whose evaluator reads a program. On the wire between nodes since format 1."""

    RESP = 1
    CQL = 2
    LOG = 3  # The ring's own log.
    NOTHING = 4  # Asks and changes nothing: so that its round finishes what was begun.
    RESTORE = 5  # Rows of a backup, where there are none.
    FILES = 6  # Names of files; since `Feature.FILES`.
    RESTORE_KEYS = 7  # Redis keys of a backup; since `Feature.RESTORE_KEYS`.
    DYNAMODB = 8  # Items of DynamoDB tables; since `Feature.DYNAMODB`.
    TRANSACTION = 16  # The steps of a transaction over several partitions.
    EXTERNAL = 255  # Reserved for a door that is registered from outside this package.


ALL_ACCEPTORS = b"all"
"""Payload of NOTHING: its round hears all acceptors, if all answer, and not a quorum."""


class QuorumRead(NamedTuple):
    """What a quorum of the replicas holds of the rows that a program names.

    Attributes:
        rows: By suffix, b"" where there is none.
        read_at: The clock before they were read.
        truncated_at: Of the table, by then.
    """

    rows: dict[bytes, bytes]
    read_at: int
    truncated_at: int


class Program(NamedTuple):
    """What is asked.

    Attributes:
        language: Which evaluator reads it.
        prefix: The partition's store prefix (`anel.data.mutation`).
        suffixes: Which records of the partition it reads: rows and the static row.
        payload: What it asks, in its language.
        writes: It may change something.
        quorum_read: Of a plain table, once a leader of a group has read it.
    """

    language: Language
    prefix: bytes
    suffixes: tuple[bytes, ...]
    payload: bytes
    writes: bool
    quorum_read: QuorumRead | None = None


class UnsureError(Exception):
    """A program asks whether something has expired, and only some clocks say so.

    Readers may see it gone already. Taken as there, what they were told would be wrong; taken
    as gone, a lock could be given away before its holder's time is over. So the program waits.

    Attributes:
        until_ms: When it has expired by every clock: wall clock, milliseconds.
    """

    def __init__(self, until_ms: int) -> None:
        super().__init__(until_ms)
        self.until_ms = until_ms


Prepared: TypeAlias = Callable[[bytes | AnelError], None]
"""Takes the payload to evaluate in place of the first one, or why there is none."""


class UnreadyError(Exception):
    """A program has to work something out that takes time, such as running a script.

    Meanwhile others on its partition wait, which is only fair, not needed: what it found is part
    of its new payload, whose evaluation looks whether that still holds.

    Attributes:
        begin: Begins the work, once the evaluation is over.
    """

    def __init__(self, begin: Callable[[Prepared], None]) -> None:
        super().__init__()
        self.begin = begin


class Moment(NamedTuple):
    """When a program is evaluated.

    Attributes:
        timestamp: For all that it writes, microseconds; greater than all in the rows read.
        now_ms: The evaluating node's wall clock, milliseconds since the Unix epoch.
        skew_ms: How far the clock that chose the present expiries may be ahead of this one: 0
            when this node chose them itself.
    """

    timestamp: int
    now_ms: int
    skew_ms: int

    def has_passed(self, expire_at_ms: int) -> bool:
        """Return whether something has expired by every clock (CORRECTNESS 18).

        Raises:
            UnsureError: By some clocks, perhaps.
        """
        if self.now_ms - self.skew_ms < expire_at_ms <= self.now_ms:
            raise UnsureError(expire_at_ms + self.skew_ms)
        return expire_at_ms <= self.now_ms


class Outcome(NamedTuple):
    """What came of a program.

    Attributes:
        answer: For whoever asked, in its language.
        records: (suffix, raw row or deletion) to merge into the partition, stamped with the
            moment's timestamp; empty: nothing changes.
    """

    answer: bytes
    records: tuple[tuple[bytes, bytes], ...] = ()


class Evaluator(Protocol):
    """Runs programs of one language. It never fails: what a client did wrong is an answer."""

    def __call__(self, payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
        """Evaluate a program.

        Args:
            payload: What it asks.
            rows: What the partition holds now under each suffix that the program reads: the raw
                row with all tombstones over it applied, b"" where there is none.
            moment: When.

        Raises:
            CorruptData: The payload or a row cannot be read.
            UnsureError: Evaluate it again a little later.
            UnreadyError: Evaluate what it gives instead; only where the rows are `Rows`.
        """


def nothing(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Evaluate a program of NOTHING."""
    del payload, rows, moment
    return Outcome(b"")
