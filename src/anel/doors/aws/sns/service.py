"""The SNS API: finds a request's operation, checks the caller, and runs it."""

from collections.abc import Awaitable, Callable

from anel.data.schema.schema import AWS
from anel.doors.aws.errors import AwsError, shown
from anel.doors.aws.service import Caller
from anel.doors.aws.shapes import Json
from anel.doors.aws.sns import management, publishing
from anel.doors.aws.sns.forms import Form
from anel.doors.aws.sns.topics import Context
from anel.doors.aws.sqs.broker import TOPICS, Broker
from anel.security.permissions import Permission, table_path

_SELECT, _ALTER = Permission.SELECT, Permission.ALTER

OPERATIONS: dict[str, tuple[Callable[[Context, Form], Awaitable[Json]], Permission]] = {
    "CreateTopic": (management.create_topic, Permission.CREATE),
    "DeleteTopic": (management.delete_topic, Permission.DROP),
    "ListTopics": (management.list_topics, _SELECT),
    "GetTopicAttributes": (management.get_topic_attributes, _SELECT),
    "SetTopicAttributes": (management.set_topic_attributes, _ALTER),
    "TagResource": (management.tag_resource, _ALTER),
    "UntagResource": (management.untag_resource, _ALTER),
    "ListTagsForResource": (management.list_tags_for_resource, _SELECT),
    "Subscribe": (management.subscribe, _ALTER),
    "Unsubscribe": (management.unsubscribe, _ALTER),
    "GetSubscriptionAttributes": (management.get_subscription_attributes, _SELECT),
    "SetSubscriptionAttributes": (management.set_subscription_attributes, _ALTER),
    "ListSubscriptions": (management.list_subscriptions, _SELECT),
    "ListSubscriptionsByTopic": (management.list_subscriptions_by_topic, _SELECT),
    "Publish": (publishing.publish, Permission.MODIFY),
    "PublishBatch": (publishing.publish_batch, Permission.MODIFY),
}


class Sns:
    """Serves topics; `draw` returns random bytes, for the ids of messages."""

    namespace = "http://sns.amazonaws.com/doc/2010-03-31/"

    def __init__(self, broker: Broker, draw: Callable[[int], bytes]) -> None:
        self._broker = broker
        self._draw = draw

    async def handle(self, operation: str, request: Json, caller: Caller) -> Json:
        if operation not in OPERATIONS:
            message = f"The SNS operation '{shown(operation)}' is not supported by Anel"
            raise AwsError("InvalidAction", message)
        run, permission = OPERATIONS[operation]
        caller.require(permission, table_path(AWS, TOPICS))
        await self._broker.check_ring("SNS")
        if not all(isinstance(value, str) for value in request.values()):
            raise AwsError("InvalidAction", "SNS takes forms, not JSON")
        return await run(Context(self._broker, caller, self._draw), request)
