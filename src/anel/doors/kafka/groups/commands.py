"""The commands of the language KAFKA_GROUP, and their replies.

These types travel between nodes, and some are stored: add fields only at the end, with defaults.
"""

from enum import IntEnum
from typing import NamedTuple

import msgspec

from anel.doors.kafka.errors import Code
from anel.doors.kafka.transactions.participant import Decision, TransactionRef


class State(IntEnum):
    """A group's place in the cycle of rebalances; `label` is Kafka's name for it."""

    EMPTY = 0
    PREPARING_REBALANCE = 1
    COMPLETING_REBALANCE = 2
    STABLE = 3
    DEAD = 4  # It does not exist.

    @property
    def label(self) -> str:
        return self.name.title().replace("_", "")


class TopicPartition(NamedTuple):
    topic: str
    partition: int


class Offset(msgspec.Struct, array_like=True):
    """A committed position.

    Attributes:
        topic_id: It is void for a later topic of the same name.
        stamp: Of the program that took it; the later of two commits wins.
    """

    at: TopicPartition
    topic_id: bytes
    offset: int
    leader_epoch: int = -1
    metadata: str = ""
    stamp: int = 0


class Identity(NamedTuple):
    """Who a request claims to be; only static members have an instance id."""

    member_id: str
    instance_id: str | None = None
    generation: int = -1


class Subscription(msgspec.Struct, array_like=True):
    """What a member sent to join: its protocols in order of preference, with their metadata."""

    client_id: str = ""
    client_host: str = ""
    protocols: dict[str, bytes] = {}


class _Command(msgspec.Struct, array_like=True, tag=True):
    pass


class Join(_Command):
    """Join or rejoin.

    Attributes:
        new_member_id: Used if the member has no id yet.
        requires_id: A dynamic member without an id is only told its id, and must ask again.
        initial_delay_ms: How long the rebalance waits for more members, if the group was empty.
    """

    who: Identity
    new_member_id: str
    requires_id: bool
    protocol_type: str
    subscription: Subscription
    session_ms: int
    rebalance_ms: int
    initial_delay_ms: int = 0


class AwaitJoin(_Command):
    """Ask for the result of the `Join` that replied with this ticket."""

    who: Identity
    ticket: int


class Sync(_Command):
    who: Identity
    protocol_type: str | None = None
    protocol: str | None = None
    assignments: dict[str, bytes] = {}


class Heartbeat(_Command):
    who: Identity


class Leave(_Command):
    members: list[Identity]


class Commit(_Command):
    """Commit offsets: at once, or with the transaction that has this producer id and number."""

    who: Identity
    offsets: list[Offset]
    transaction: tuple[int, int] | None = None


class ReadOffsets(_Command):
    """Read the offsets of some partitions, or with None a page of all from `cursor` on."""

    partitions: list[TopicPartition] | None
    cursor: bytes = b""


class DeleteOffsets(_Command):
    partitions: list[TopicPartition]


class Describe(_Command):
    pass


class Delete(_Command):
    """Delete a slice of an empty group; repeat it while the reply has a `cursor`."""

    only_if_expired: bool = False


class OpenTransaction(_Command):
    transaction: TransactionRef


class CloseTransaction(_Command):
    decision: Decision


Command = (
    Join
    | AwaitJoin
    | Sync
    | Heartbeat
    | Leave
    | Commit
    | ReadOffsets
    | DeleteOffsets
    | Describe
    | Delete
    | OpenTransaction
    | CloseTransaction
)
READ_ONLY = (ReadOffsets, Describe)


class MemberView(msgspec.Struct, array_like=True):
    member_id: str
    instance_id: str | None
    client_id: str
    client_host: str
    metadata: bytes
    assignment: bytes = b""


class GroupView(msgspec.Struct, array_like=True):
    state: State = State.DEAD
    generation: int = -1
    protocol_type: str = ""
    protocol: str = ""
    leader: str = ""
    members: list[MemberView] = []


class Reply(msgspec.Struct, array_like=True):
    """The result of any command; each fills in only its own fields.

    Attributes:
        errors: One for each member or partition that the command named.
        wait_ms: If positive there is no result yet: ask again at news, or after so long.
        has_advanced: A phase has ended or a member has gone, which is news for those who wait.
        unstable: The partitions for which an open transaction holds an offset.
        cursor: There is more to do, from here on.
    """

    error: Code = Code.NONE
    errors: list[Code] = []
    member_id: str = ""
    ticket: int = 0
    wait_ms: int = 0
    has_advanced: bool = False
    group: GroupView = msgspec.field(default_factory=GroupView)
    assignment: bytes = b""
    offsets: list[Offset] = []
    unstable: list[TopicPartition] = []
    cursor: bytes = b""


encode = msgspec.msgpack.Encoder().encode
decode_command = msgspec.msgpack.Decoder(Command).decode
decode_reply = msgspec.msgpack.Decoder(Reply).decode
