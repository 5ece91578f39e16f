"""The consumer protocol's requests: ConsumerGroupHeartbeat and ConsumerGroupDescribe."""

from collections.abc import Iterable
from uuid import UUID

from anel.doors.kafka.apis.groups.admin_requests import describe_each
from anel.doors.kafka.apis.groups.lookup import role_of, run_with_topics
from anel.doors.kafka.apis.groups.member_requests import RETRY, require_reader
from anel.doors.kafka.broker import Call, Handler
from anel.doors.kafka.codec import Message
from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.groups import apis, commands
from anel.doors.kafka.groups.assignors import ASSIGNORS
from anel.doors.kafka.groups.commands import (
    AWAY_EPOCH,
    JOIN_EPOCH,
    Identity,
    Partition,
    Subscription,
)
from anel.doors.kafka.patterns import check_pattern
from anel.limits import KAFKA_GROUP_BYTES_MAX, KAFKA_GROUP_NAME_CHARS_MAX
from anel.security.permissions import Kind, Permission

_PENDING_INTERVAL_MS = 500  # A partition that waits for this member's next heartbeat lies idle.
_CLASSIC, _CONSUMER = 0, 1


async def consumer_heartbeat(call: Call, request: Message) -> Message:
    config = call.broker.config
    require_reader(call, request["group_id"])
    _require_visible(call, request["topic_names"] or ())
    _check_heartbeat(call, request)
    reply = await run_with_topics(call, request["group_id"], _heartbeat_command(call, request))
    if reply.error:
        raise KafkaError(reply.error, reply.message)
    interval_ms = min(
        config.consumer_heartbeat_interval_ms, config.consumer_session_timeout_ms // 3
    )
    if reply.is_pending:
        interval_ms = min(interval_ms, _PENDING_INTERVAL_MS)
    return {
        "member_id": reply.member_id,
        "member_epoch": reply.epoch,
        "heartbeat_interval_ms": interval_ms if reply.epoch >= JOIN_EPOCH else 0,
        "assignment": None if reply.assigned is None else {"topics": _listed(reply.assigned)},
    }


def _require_visible(call: Call, topics: Iterable[str]) -> None:
    if not all(map(call.may_see, topics)):
        raise KafkaError(
            Code.TOPIC_AUTHORIZATION_FAILED, "this role may not see all topics of the group"
        )


def _check_heartbeat(call: Call, request: Message) -> None:
    epoch, instance_id = request["member_epoch"], request["instance_id"]
    is_joining = epoch == JOIN_EPOCH
    # In version 0 a member may leave its id to the group.
    member_id = request["member_id"] or (None if is_joining and call.version == 0 else "")
    names = [each for each in (member_id, instance_id, request["rack_id"]) if each is not None]
    faults = {
        "the group id, member id, instance id and rack id must not be blank": not all(
            each.strip() for each in (request["group_id"], *names)
        ),
        f"a member id, instance id or rack id has at most {KAFKA_GROUP_NAME_CHARS_MAX} "
        "characters": any(len(each) > KAFKA_GROUP_NAME_CHARS_MAX for each in names),
        f"invalid member epoch {epoch}": epoch < AWAY_EPOCH,
        "only a static member can leave for a while": epoch == AWAY_EPOCH and not instance_id,
        "the rebalance timeout must not be negative": request["rebalance_timeout_ms"] < -1,
        "a member that joins must send its rebalance timeout": (
            is_joining and request["rebalance_timeout_ms"] == -1
        ),
        "a member that joins must send an empty list of partitions": (
            is_joining and request["owned"] != []
        ),
        "a member that joins must send topic names or a pattern": (
            is_joining and request["topic_names"] is None and request["topic_pattern"] is None
        ),
    }
    for reason, applies in faults.items():
        if applies:
            raise KafkaError(Code.INVALID_REQUEST, reason)
    if request["assignor"] not in (None, *ASSIGNORS):
        reason = f"unknown assignor {request['assignor']!r}: use {' or '.join(ASSIGNORS)}"
        raise KafkaError(Code.UNSUPPORTED_ASSIGNOR, reason)
    if sum(map(len, request["topic_names"] or ())) > KAFKA_GROUP_BYTES_MAX:
        raise KafkaError(Code.GROUP_MAX_SIZE_REACHED, "the subscription is too large")
    if request["topic_pattern"]:
        check_pattern(request["topic_pattern"])


def _heartbeat_command(call: Call, request: Message) -> commands.ConsumerHeartbeat:
    member_id = request["member_id"] or str(UUID(bytes=call.broker.draw(16), version=4))
    names, pattern, owned = request["topic_names"], request["topic_pattern"], request["owned"]
    rebalance_ms = request["rebalance_timeout_ms"]
    return commands.ConsumerHeartbeat(
        Identity(member_id, request["instance_id"], request["member_epoch"]),
        call.broker.config.consumer_session_timeout_ms,
        Subscription(
            call.client_id,
            f"/{call.client_host}",
            role=role_of(call),
            names=names or [],
            pattern=pattern or "",
            rack_id=request["rack_id"],
        ),
        has_names=names is not None,
        has_pattern=pattern is not None,
        rebalance_ms=None if rebalance_ms < 0 else rebalance_ms,
        assignor=request["assignor"],
        owned=owned and [Partition(t["topic_id"], n) for t in owned for n in t["partitions"]],
    )


def _refuse_heartbeat(call: Call, request: Message, error: KafkaError) -> Message:
    return error.fields


async def describe_consumer_groups(call: Call, request: Message) -> Message:
    return await describe_each(call, request, _describe)


async def _describe(call: Call, group_id: str) -> Message:
    call.require(Permission.DESCRIBE, group_id, Kind.GROUP)
    group = (await call.broker.groups.run(group_id, commands.Describe())).consumers
    if group is None:  # Tools then ask for a classic group.
        raise KafkaError(Code.GROUP_ID_NOT_FOUND, f"there is no consumer group {group_id}")
    ids = sorted({each.topic_id for m in group.members for each in (*m.assigned, *m.target)})
    names = {id_: each.name for id_, each in (await call.broker.topics.find_by_id(ids)).items()}
    _require_visible(call, names.values())

    def shown(partitions: list[Partition]) -> Message:
        listed = _listed(each for each in partitions if each.topic_id in names)
        return {"topics": [each | {"name": names[each["topic_id"]]} for each in listed]}

    return {
        "group_state": group.state.label,
        "group_epoch": group.epoch,
        "assignment_epoch": group.target_epoch,
        "assignor": group.assignor,
        "members": [
            {
                "member_id": member.member_id,
                "instance_id": member.instance_id,
                "rack_id": member.subscription.rack_id,
                "member_epoch": member.epoch,
                "client_id": member.subscription.client_id,
                "client_host": member.subscription.client_host,
                "topic_names": member.subscription.names,
                "topic_pattern": member.subscription.pattern,
                "assignment": shown(member.assigned),
                "target_assignment": shown(member.target),
                "member_type": _CLASSIC if member.is_classic else _CONSUMER,
            }
            for member in group.members
        ],
    }


def _listed(partitions: Iterable[Partition]) -> list[Message]:
    by_topic: dict[bytes, list[int]] = {}
    for topic_id, number in partitions:
        by_topic.setdefault(topic_id, []).append(number)
    return [{"topic_id": id_, "partitions": numbers} for id_, numbers in by_topic.items()]


HANDLERS = [
    Handler(apis.CONSUMER_GROUP_HEARTBEAT, consumer_heartbeat, RETRY, _refuse_heartbeat),
    Handler(apis.CONSUMER_GROUP_DESCRIBE, describe_consumer_groups, RETRY),
]
