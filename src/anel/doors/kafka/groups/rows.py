"""How a group is stored: the rows of its partition, each with one object.

::

    head                     state, generation and members; due when the group may expire
    subscription, member     what the member sent to join
    assignment, member       what the leader gave it
    offset, topic, number    a committed offset
    producer, id             its open transaction's offsets; due when that is overdue
    staging                  the ids of the producers that hold any offsets

The head sorts first, so that a listing can skip the rest of a group. All of this is on disk: add
fields only at the end, with defaults.
"""

import msgspec

from anel.doors.kafka.groups.commands import Offset, State, TopicPartition
from anel.doors.kafka.transactions.participant import TransactionRef
from anel.doors.kit.object_rows import suffix_of

HEAD = suffix_of(b"a")
OFFSETS = suffix_of(b"o"), suffix_of(b"p")
STAGING = suffix_of(b"s")


def subscription_row(member_id: str) -> bytes:
    return suffix_of(b"m" + member_id.encode())


def assignment_row(member_id: str) -> bytes:
    return suffix_of(b"n" + member_id.encode())


def offset_row(at: TopicPartition) -> bytes:
    return suffix_of(b"o%s/%08x" % (at.topic.encode(), at.partition))


def producer_row(producer_id: int) -> bytes:
    return suffix_of(b"p%016x" % producer_id)


class Member(msgspec.Struct, array_like=True):
    """The small part of a member, which every program reads.

    Attributes:
        size_bytes: Of its subscription.
        ticket: Names its latest JoinGroup; an earlier one that still waits is told to give up.
        is_waiting: Its JoinGroup or SyncGroup waits for the end of the present phase. It sends no
            heartbeats meanwhile, so it does not expire.
    """

    instance_id: str | None
    protocols: list[str] = []
    session_ms: int = 0
    rebalance_ms: int = 0
    size_bytes: int = 0
    deadline_ms: int = 0
    ticket: int = 0
    is_waiting: bool = False


class Head(msgspec.Struct, array_like=True):
    """A group.

    Attributes:
        members: By id, the oldest first.
        invited: Ids that were handed out but not used yet, and until when they are valid.
        deadline_ms: When the present phase of a rebalance ends at the latest.
        expiry_ms: When the group and its offsets go, unless it is used again.
        delay_span_ms: From when until when the first rebalance waits for more members.
    """

    state: State = State.EMPTY
    generation: int = 0
    protocol_type: str = ""
    protocol: str = ""
    leader: str = ""
    members: dict[str, Member] = {}
    invited: dict[str, int] = {}
    deadline_ms: int = 0
    expiry_ms: int = 0
    delay_span_ms: tuple[int, int] = (0, 0)


class Producer(msgspec.Struct, array_like=True):
    """A transactional producer, as one group knows it.

    Attributes:
        closed: The number of its last transaction that has ended here.
    """

    closed: int = 0
    open: TransactionRef | None = None
    offsets: list[Offset] = []
