"""The requests with which a consumer finds its group, joins it, stays in it and leaves it."""

from uuid import UUID

from anel.doors.kafka.apis.groups.lookup import role_of, run_with_topics
from anel.doors.kafka.broker import Call, Handler
from anel.doors.kafka.codec import Message
from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.groups import apis, commands
from anel.doors.kafka.groups.commands import (
    Command,
    GroupView,
    Identity,
    Reply,
    State,
    Subscription,
)
from anel.doors.kafka.groups.store import news_key
from anel.limits import (
    KAFKA_GROUP_BYTES_MAX,
    KAFKA_GROUP_MEMBERS_MAX,
    KAFKA_GROUP_NAME_CHARS_MAX,
    KAFKA_GROUP_PROTOCOLS_MAX,
    KAFKA_SESSION_MS_MAX,
    KAFKA_SESSION_MS_MIN,
)
from anel.security.permissions import Kind, Permission

RETRY = Code.COORDINATOR_NOT_AVAILABLE
_GROUP, _TRANSACTION = 0, 1
_SKIP_ASSIGNMENT_SINCE = 9
_WAIT_MS_MAX = 1_000  # The group's next deadline may move, and news may be lost.


def identity_in(request: Message) -> Identity:
    generation = request.get("generation_id", -1)
    return Identity(request["member_id"], request.get("group_instance_id"), generation)


def require_reader(call: Call, group_id: str) -> None:
    """Refuse a client that may not use a group, as with Kafka's READ on it."""
    call.require(Permission.SELECT, group_id, Kind.GROUP)


async def find_coordinator(call: Call, request: Message) -> Message:
    if request["key_type"] not in (_GROUP, _TRANSACTION):
        raise KafkaError(Code.INVALID_REQUEST, "only groups and transactions have coordinators")
    cluster = call.cluster()

    def coordinator(key: str) -> Message:
        leader = cluster.leader(key.encode())
        return {"key": key, "node_id": leader.id, "host": leader.host, "port": leader.port}

    batched = [coordinator(key) for key in request["coordinator_keys"]]
    return coordinator(request["key"]) | {"coordinators": batched}


def _refuse_find(call: Call, request: Message, error: KafkaError) -> Message:
    batched = [{"key": key} | error.fields for key in request["coordinator_keys"]]
    return error.fields | {"coordinators": batched}


async def join_group(call: Call, request: Message) -> Message:
    require_reader(call, request["group_id"])
    group_id, command = request["group_id"], _join_command(call, request)
    reply = await run_with_topics(call, group_id, command)
    member_id = reply.member_id or request["member_id"]
    if reply.wait_ms:
        who = command.who._replace(member_id=member_id)
        reply = await _wait(call, group_id, commands.AwaitJoin(who, reply.ticket), reply)
    group, is_resuming = reply.group, False
    if call.version >= _SKIP_ASSIGNMENT_SINCE and _may_have_led(command.who, group):
        # Only the leader watches the partitions of the group's topics, so it must know that it
        # still leads, and what all members subscribe to (KIP-814).
        now = (await call.broker.groups.run(group_id, commands.Describe())).group
        if (now.state, now.generation, now.leader) == (
            State.STABLE,
            group.generation,
            member_id,
        ):
            group, is_resuming = now, True
    return {
        "error_code": reply.error,
        "generation_id": group.generation,
        "protocol_type": group.protocol_type or None,
        "protocol_name": group.protocol or None,
        "leader": group.leader,
        "skip_assignment": is_resuming,
        "member_id": member_id,
        "members": [
            {
                "member_id": m.member_id,
                "group_instance_id": m.instance_id,
                "metadata": m.metadata,
            }
            for m in group.members
        ],
    }


def _may_have_led(who: Identity, group: GroupView) -> bool:
    """Return whether a static member has restarted, and its predecessor is named as the leader."""
    is_restart = who.instance_id is not None and not who.member_id
    return (
        is_restart
        and group.state is State.STABLE
        and group.leader.startswith(who.instance_id or "")
    )


def _join_command(call: Call, request: Message) -> commands.Join:
    who, session_ms = identity_in(request), request["session_timeout_ms"]
    if not KAFKA_SESSION_MS_MIN <= session_ms <= KAFKA_SESSION_MS_MAX:
        raise KafkaError(Code.INVALID_SESSION_TIMEOUT)
    protocols = {each["name"]: each["metadata"] for each in request["protocols"]}
    if not request["protocol_type"] or not 0 < len(protocols) <= KAFKA_GROUP_PROTOCOLS_MAX:
        raise KafkaError(Code.INCONSISTENT_GROUP_PROTOCOL)
    names = (who.instance_id or "", request["protocol_type"], *protocols)
    if max(map(len, names)) > KAFKA_GROUP_NAME_CHARS_MAX:
        raise KafkaError(Code.INVALID_REQUEST)
    if sum(map(len, protocols.values())) > KAFKA_GROUP_BYTES_MAX:
        raise KafkaError(Code.GROUP_MAX_SIZE_REACHED)
    # Clients recognize a static member by this prefix.
    prefix = who.instance_id or call.client_id[:KAFKA_GROUP_NAME_CHARS_MAX]
    rebalance_ms = request["rebalance_timeout_ms"]
    return commands.Join(
        who,
        new_member_id=f"{prefix}-{UUID(bytes=call.broker.draw(16), version=4)}",
        requires_id=call.version >= 4,
        protocol_type=request["protocol_type"],
        subscription=Subscription(
            call.client_id, f"/{call.client_host}", protocols, role_of(call)
        ),
        session_ms=session_ms,
        rebalance_ms=session_ms if rebalance_ms < 0 else rebalance_ms,
        initial_delay_ms=call.broker.config.initial_rebalance_delay_ms,
    )


async def sync_group(call: Call, request: Message) -> Message:
    require_reader(call, request["group_id"])
    group_id, who = request["group_id"], identity_in(request)
    assignments = {each["member_id"]: each["assignment"] for each in request["assignments"]}
    if sum(len(name) + len(each) for name, each in assignments.items()) > KAFKA_GROUP_BYTES_MAX:
        raise KafkaError(Code.GROUP_MAX_SIZE_REACHED)
    command = commands.Sync(
        who, request["protocol_type"], request["protocol_name"], assignments
    )
    reply = await call.broker.groups.run(group_id, command)
    if reply.wait_ms:
        reply = await _wait(call, group_id, commands.Sync(who), reply)
    return {
        "error_code": reply.error,
        "protocol_type": reply.group.protocol_type or None,
        "protocol_name": reply.group.protocol or None,
        "assignment": reply.assignment,
    }


def _refuse_member(call: Call, request: Message, error: KafkaError) -> Message:
    return error.fields | {"member_id": request["member_id"]}


async def heartbeat(call: Call, request: Message) -> Message:
    require_reader(call, request["group_id"])
    command = commands.Heartbeat(identity_in(request))
    return {"error_code": (await call.broker.groups.run(request["group_id"], command)).error}


async def leave_group(call: Call, request: Message) -> Message:
    require_reader(call, request["group_id"])
    members = request["members"] if call.version >= 3 else [request]
    if len(members) > KAFKA_GROUP_MEMBERS_MAX:
        raise KafkaError(Code.INVALID_REQUEST)
    command = commands.Leave([identity_in(member) for member in members])
    errors = (await call.broker.groups.run(request["group_id"], command)).errors
    if call.version < 3:
        return {"error_code": errors[0]}
    return {"members": [m | {"error_code": e} for m, e in zip(members, errors, strict=True)]}


async def _wait(call: Call, group_id: str, command: Command, reply: Reply) -> Reply:
    """Retry a command on each group change and deadline, until it has a result."""

    async def attempt() -> bool:
        nonlocal reply
        require_reader(call, group_id)  # The role may have changed meanwhile.
        reply = await call.broker.groups.run(group_id, command)
        return not reply.wait_ms

    while reply.wait_ms:
        if call.is_gone:
            raise KafkaError(RETRY)
        wait_ms = min(reply.wait_ms, _WAIT_MS_MAX)
        await call.broker.news.watches.wait_for(
            [news_key(group_id)], attempt, wait_ms, call.when_gone
        )
    return reply


HANDLERS = [
    Handler(apis.FIND_COORDINATOR, find_coordinator, RETRY, _refuse_find),
    Handler(apis.JOIN_GROUP, join_group, RETRY, _refuse_member),
    Handler(apis.SYNC_GROUP, sync_group, RETRY, _refuse_member),
    Handler(apis.HEARTBEAT, heartbeat, RETRY),
    Handler(apis.LEAVE_GROUP, leave_group, RETRY),
]
