"""Records who creates a topic, and admits that role to change it (`anel.security.creators`)."""

from anel.doors.kafka.broker import Call
from anel.doors.kafka.topics.topic import Topic
from anel.security import creators
from anel.security.permissions import Kind, Permission


async def create_own(call: Call, name: str, partitions: int, settings: dict[str, str]) -> Topic:
    """Create a topic that has the client as its creator."""
    creator = await call.broker.ring.creator_id(call.principal, call.client.origin)
    return await call.broker.topics.create(name, partitions, settings, creator)


def required_creator(call: Call, permission: Permission, name: str) -> str:
    return creators.required_creator(call.principal, permission, Kind.KAFKA_TOPIC.path(name))


def may_on(call: Call, permission: Permission, topic: Topic) -> bool:
    """Return whether the client has a permission on a topic by a grant, or as its creator."""
    if creator := required_creator(call, permission, topic.name):
        return creator == topic.creator
    return call.may(permission, topic.name)


async def require_or_creator(call: Call, permission: Permission, name: str) -> str:
    """Like `Call.require`, but also admit the topic's creator.

    Returns:
        The creator that the topic must still have when it is changed; "" for any.
    """
    if creator := required_creator(call, permission, name):
        topic = (await call.broker.topics.find([name], fresh=True)).get(name)
        if topic is not None and topic.creator == creator:
            return creator
    call.require(permission, name)
    return ""
