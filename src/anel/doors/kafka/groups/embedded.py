"""What classic consumers put into the opaque bytes of JoinGroup and SyncGroup.

Code that runs at the leader uses this module.

Each message begins with its version, and later versions only add fields.

Source: Kafka's ConsumerProtocolSubscription and ConsumerProtocolAssignment.
"""

from collections.abc import Iterable

from anel.doors.kafka.codec import Layout, MalformedError, Message
from anel.doors.kafka.groups.commands import TopicPartition

PROTOCOL_TYPE = "consumer"
_LAST_VERSION = 3
_NEVER = 1 << 15

SUBSCRIPTION = Layout(
    """
    version int16
    topics [string]
    user_data bytes?
    partitions [] 1+
        topic string
        numbers [int32]
    generation int32 2+ = -1
    rack_id string? 3+
    """,
    flexible=_NEVER,
)
ASSIGNMENT = Layout(
    """
    version int16
    partitions []
        topic string
        numbers [int32]
    user_data bytes?
    """,
    flexible=_NEVER,
)
_TOPICS = Layout("version int16\ntopics [string]", flexible=_NEVER)


def decode(layout: Layout, data: bytes) -> Message:
    """Read a subscription or an assignment, or raise `MalformedError`."""
    return layout.decode(min(int.from_bytes(data[:2], "big"), _LAST_VERSION), data)


def topics_in(subscription: bytes) -> list[str]:
    """Return the topics of a subscription, or none if it is not one."""
    try:
        topics: list[str] = _TOPICS.decode(0, subscription)["topics"]
    except MalformedError:
        return []
    return topics


def partitions_in(message: Message) -> list[TopicPartition]:
    """Return the partitions listed in a decoded assignment or subscription."""
    listed = message["partitions"]
    return [TopicPartition(each["topic"], n) for each in listed for n in each["numbers"]]


def encode_assignment(version: int, partitions: Iterable[TopicPartition]) -> bytes:
    by_topic: dict[str, list[int]] = {}
    for topic, number in sorted(partitions):
        by_topic.setdefault(topic, []).append(number)
    listed = [{"topic": topic, "numbers": numbers} for topic, numbers in by_topic.items()]
    version = min(max(version, 0), _LAST_VERSION)
    return b"".join(ASSIGNMENT.encode(version, {"version": version, "partitions": listed}))
