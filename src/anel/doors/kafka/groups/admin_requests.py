"""The requests with which tools list, describe and delete groups."""

from anel.doors.kafka.broker import Call, Handler
from anel.doors.kafka.codec import Message
from anel.doors.kafka.errors import Code, KafkaError, kafka_error
from anel.doors.kafka.groups import apis, commands
from anel.doors.kafka.groups.member_requests import RETRY, require_reader
from anel.security.permissions import Permission

_READ, _DELETE, _DESCRIBE = 1 << 3, 1 << 6, 1 << 8  # Kafka's bits for operations on a group.


async def list_groups(call: Call, request: Message) -> Message:
    """List the groups whose coordinator this node is; clients ask every broker."""
    require_reader(call)
    cluster = call.broker.cluster()
    states = [state.strip().lower() for state in request["states_filter"]]
    return {
        "groups": [
            {
                "group_id": group.group_id,
                "protocol_type": group.protocol_type,
                "group_state": group.state.label,
            }
            for group in await call.broker.groups.listings()
            if cluster.leader(group.group_id.encode()) == cluster.own
            and (not states or group.state.label.lower() in states)
        ]
    }


async def describe_groups(call: Call, request: Message) -> Message:
    require_reader(call)
    groups = []
    for group_id in dict.fromkeys(request["groups"]):
        try:
            described = await _describe(call, group_id)
        except Exception as error:  # noqa: BLE001 - It fails this group alone.
            described = kafka_error(error, RETRY).fields
        if request["include_authorized_operations"]:
            may_delete = call.may(Permission.DROP)
            described["authorized_operations"] = _READ | _DESCRIBE | _DELETE * may_delete
        groups.append(described | {"group_id": group_id})
    return {"groups": groups}


async def _describe(call: Call, group_id: str) -> Message:
    group = (await call.broker.groups.run(group_id, commands.Describe())).group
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
    call.require(Permission.DROP, Code.GROUP_AUTHORIZATION_FAILED)
    results = []
    for group_id in dict.fromkeys(request["groups_names"]):
        try:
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
