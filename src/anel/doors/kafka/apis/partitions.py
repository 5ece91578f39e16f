"""What the requests on logs share: finding the partitions that they name, and serving each."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Any

from anel.doors.kafka.apis.creators import (
    may_on,
    required_creator,
)
from anel.doors.kafka.broker import Broker, Call
from anel.doors.kafka.codec import Message
from anel.doors.kafka.errors import Code, KafkaError, kafka_error
from anel.doors.kafka.topics.catalog import unknown_topic
from anel.doors.kafka.topics.topic import NameOrId, Topic
from anel.flow import gather
from anel.limits import KAFKA_PARTITIONS_AT_ONCE
from anel.security import creators
from anel.security.permissions import Permission

# For a read that the ring could not serve. Java's consumer gives up on REQUEST_TIMED_OUT, while
# this code makes every client refresh its metadata and try again.
READ_AGAIN = Code.NOT_LEADER_OR_FOLLOWER


async def named_topics(
    call: Call, request: Message, permission: Permission, index: str = "index"
) -> dict[NameOrId, Topic]:
    """Return those topics of a request that exist, and on which the client has a permission.

    A cached topic that lacks a requested partition is read again from the catalog. A topic that
    is named by its id is returned if the client may see it, so that `topic_with` can tell it
    which permission it lacks.

    Args:
        index: The name of the field that holds a partition's number.
    """
    topics = await _find(call, [asked["name"] for asked in request["topics"]], permission)
    outgrown = [
        asked["name"]
        for asked in request["topics"]
        if (topic := topics.get(asked["name"]))
        and any(partition[index] >= topic.partitions for partition in asked["partitions"])
    ]
    return topics | await _find(call, outgrown, permission, fresh=True) if outgrown else topics


async def _find(
    call: Call, names: list[Any], permission: Permission, *, fresh: bool = False
) -> dict[Any, Topic]:
    catalog = call.broker.topics
    if names and isinstance(names[0], bytes):
        found = await catalog.find_by_id(names, fresh=fresh)
        return {id_: topic for id_, topic in found.items() if call.may_see(topic.name)}
    if permission in creators.RIGHTS:
        # Logs are keyed by their topic's id, so a later topic of the same name is out of reach.
        asked = [
            n for n in names if call.may(permission, n) or required_creator(call, permission, n)
        ]
        topics = await catalog.find(asked, fresh=True)
        return {
            name: topic for name, topic in topics.items() if may_on(call, permission, topic)
        }
    return await catalog.find([n for n in names if call.may(permission, n)], fresh=fresh)


def with_indexes(request: Message) -> Message:
    """Convert a request's plain partition numbers to entries of the form {"index": n}."""
    return {
        "topics": [
            {"name": each["name"], "partitions": [{"index": n} for n in each["partitions"]]}
            for each in request["topics"]
        ]
    }


def distinct_partitions(request: Message) -> dict[str, dict[int, Message]]:
    """Return a request's partitions by topic and index; of those that repeat, the last counts."""
    found: dict[str, dict[int, Message]] = {}
    for asked in request["topics"]:
        by_index = found.setdefault(asked["name"], {})
        by_index.update((each["index"], each) for each in asked["partitions"])
    return found


def absence_code(call: Call, permission: Permission, name: str) -> Code:
    """Return why a partition is not among those that `named_topics` has found."""
    may = call.may(permission, name)
    return Code.UNKNOWN_TOPIC_OR_PARTITION if may else Code.TOPIC_AUTHORIZATION_FAILED


def topic_with(
    call: Call,
    permission: Permission,
    topics: Mapping[NameOrId, Topic],
    name: NameOrId,
    partition: Message,
) -> Topic:
    """Return a partition's topic out of `named_topics`, or raise that partition's error."""
    topic = topics.get(name)
    if isinstance(name, bytes):
        if topic is None:
            raise KafkaError(Code.UNKNOWN_TOPIC_ID)
        call.require(permission, name := topic.name)
    if topic is None or not topic.has(partition["index"]):
        call.require(permission, name)
        raise unknown_topic()
    # Any node may serve a client that knows the leader of any epoch, or of none.
    if partition.get("current_leader_epoch", -1) < -1:
        raise KafkaError(Code.FENCED_LEADER_EPOCH)
    return topic


def partition_error(
    broker: Broker, name: NameOrId, raised: Exception, retriable: Code
) -> KafkaError:
    """Translate a partition's error, and drop its topic from the cache if the log is deleted."""
    error = kafka_error(raised, retriable)
    if error.code == Code.UNKNOWN_TOPIC_OR_PARTITION:
        broker.topics.forget(name)
    return error


async def at_once(broker: Broker, steps: Sequence[Callable[[], Awaitable[None]]]) -> None:
    """Run steps concurrently; the steps must not raise."""
    if len(steps) == 1:
        await steps[0]()
    else:
        await gather(broker.backend, steps, at_most=KAFKA_PARTITIONS_AT_ONCE)


async def for_each_partition(
    call: Call,
    request: Message,
    permission: Permission,
    serve: Callable[[Topic, Message], Awaitable[Message]],
    retriable: Code = READ_AGAIN,
) -> Message:
    """Serve the partitions of a request, a few at a time, and return the response."""
    topics = await named_topics(call, request, permission)

    async def step(topic: Topic, partition: Message, answer: Message) -> None:
        try:
            call.require_table(topic)
            served = await serve(topic, partition)
            call.require_table(topic)  # A clock that was ahead has been corrected by now.
            answer |= served
        except Exception as raised:  # noqa: BLE001 - It fails this partition alone.
            answer |= partition_error(call.broker, topic.name, raised, retriable).fields

    answers, steps = [], []
    for name, partitions in distinct_partitions(request).items():
        some: list[Message] = [{"index": index} for index in partitions]
        answers.append({"name": name, "partitions": some})
        for partition, answer in zip(partitions.values(), some, strict=True):
            try:
                topic = topic_with(call, permission, topics, name, partition)
                steps.append(partial(step, topic, partition, answer))
            except KafkaError as error:
                answer |= partition_error(call.broker, name, error, retriable).fields
    await at_once(call.broker, steps)
    return {"topics": answers}
