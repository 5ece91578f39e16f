"""The requests with which tools list, describe and delete groups."""

from collections.abc import Awaitable, Callable

from anel.doors.kafka.apis.groups.member_requests import RETRY
from anel.doors.kafka.broker import Call, Handler
from anel.doors.kafka.codec import Message
from anel.doors.kafka.errors import Code, KafkaError, kafka_error
from anel.doors.kafka.groups import apis, commands
from anel.doors.kafka.groups.commands import State
from anel.doors.kafka.groups.store import GROUPS
from anel.doors.kafka.tables import own_table
from anel.limits import KAFKA_SLICE_BATCHES
from anel.security.permissions import Kind, Permission

_NOT_FOUND_SINCE = 6  # Earlier versions of DescribeGroups only call a missing group dead.
# Kafka's bits for the operations on a group.
_OPERATIONS = {Permission.SELECT: 1 << 3, Permission.DROP: 1 << 6, Permission.DESCRIBE: 1 << 8}


async def list_groups(call: Call, request: Message) -> Message:
    """List the groups whose coordinator this node is; clients ask every broker.

    While a node comes or goes, none of those that are asked may take itself for a group's
    coordinator. So a node then lists all groups: clients see duplicates for a while, and no gap.
    """
    call.require_some(Permission.DESCRIBE, Kind.GROUP, Code.GROUP_AUTHORIZATION_FAILED)
    own_table(call.broker.backend, GROUPS)  # Other nodes may have groups already.
    cluster = call.cluster()
    states = [state.strip().lower() for state in request["states_filter"]]
    types = [each.lower() for each in request["types_filter"]]
    wants_all = not cluster.is_settled
    listed = []
    for count, group in enumerate(await call.broker.groups.listings(), 1):
        if count % KAFKA_SLICE_BATCHES == 0:
            await call.broker.ring.let_others_run()
        if (
            (wants_all or cluster.leader(group.group_id.encode()) == cluster.own)
            and (not states or group.state.label.lower() in states)
            and (not types or group.type in types)
            and call.may(Permission.DESCRIBE, group.group_id, Kind.GROUP)
        ):
            listed.append(
                {
                    "group_id": group.group_id,
                    "protocol_type": group.protocol_type,
                    "group_state": group.state.label,
                    "group_type": group.type,
                }
            )
    return {"groups": listed}


async def describe_groups(call: Call, request: Message) -> Message:
    return await describe_each(call, request, _describe)


async def describe_each(
    call: Call, request: Message, describe: Callable[[Call, str], Awaitable[Message]]
) -> Message:
    groups = []
    for group_id in dict.fromkeys(request["groups"]):
        try:
            described = await describe(call, group_id)
        except Exception as error:  # noqa: BLE001 - It fails this group alone.
            described = kafka_error(error, RETRY).fields
        if request["include_authorized_operations"] and not described.get("error_code"):
            described["authorized_operations"] = sum(
                bit for each, bit in _OPERATIONS.items() if call.may(each, group_id, Kind.GROUP)
            )
        groups.append(described | {"group_id": group_id})
    return {"groups": groups}


async def _describe(call: Call, group_id: str) -> Message:
    call.require(Permission.DESCRIBE, group_id, Kind.GROUP)
    group = (await call.broker.groups.run(group_id, commands.Describe())).group
    if group.state is State.DEAD and call.version >= _NOT_FOUND_SINCE:
        missing = KafkaError(Code.GROUP_ID_NOT_FOUND, f"there is no classic group {group_id}")
        return missing.fields | {"group_state": group.state.label}
    return {
        "group_state": group.state.label,
        "protocol_type": group.protocol_type,
        "protocol_data": group.protocol,
        "members": [
            {
                "member_id": member.member_id,
                "group_instance_id": member.instance_id,
                "client_id": member.client_id,
                "client_host": member.client_host,
                "member_metadata": member.metadata,
                "member_assignment": member.assignment,
            }
            for member in group.members
        ],
    }


async def delete_groups(call: Call, request: Message) -> Message:
    results = []
    for group_id in dict.fromkeys(request["groups_names"]):
        try:
            call.require(Permission.DROP, group_id, Kind.GROUP)
            code: int = await call.broker.groups.delete(group_id)
        except Exception as error:  # noqa: BLE001 - It fails this group alone.
            code = kafka_error(error, RETRY).code
        results.append({"group_id": group_id, "error_code": code})
    return {"results": results}


def _refuse_delete(call: Call, request: Message, error: KafkaError) -> Message:
    return {"results": [{"group_id": name} | error.fields for name in request["groups_names"]]}


HANDLERS = [
    Handler(apis.LIST_GROUPS, list_groups, RETRY),
    Handler(apis.DESCRIBE_GROUPS, describe_groups, RETRY),
    Handler(apis.DELETE_GROUPS, delete_groups, RETRY, _refuse_delete),
]
