"""The SQS API: finds a request's operation, checks the caller and the shape, and runs it."""

from anel.doors.aws.errors import ValidationError, shown
from anel.doors.aws.service import Caller
from anel.doors.aws.shapes import Json
from anel.doors.aws.sqs import message_operations, queue_operations
from anel.doors.aws.sqs.broker import Broker
from anel.doors.aws.sqs.context import RESOURCE, Context
from anel.doors.aws.sqs.errors import invalid, not_built
from anel.security.permissions import Permission

OPERATIONS = {**queue_operations.OPERATIONS, **message_operations.OPERATIONS}


class Sqs:
    namespace = "com.amazonaws.sqs"

    def __init__(self, broker: Broker) -> None:
        self._broker = broker

    async def handle(self, operation: str, request: Json, caller: Caller) -> Json:
        known = OPERATIONS.get(operation)
        if known is None:
            raise not_built(f"The SQS operation '{shown(operation)}'")
        for permission in known.permissions:
            caller.require(permission, RESOURCE)
        # Finding a queue's URL is part of both sending and reading.
        if not known.permissions and not caller.principal.may(Permission.MODIFY, RESOURCE):
            caller.require(Permission.SELECT, RESOURCE)
        await self._broker.check_ring("SQS")
        try:
            known.shape.validate(request)
        except ValidationError as error:
            raise invalid(error.message) from None
        return await known.run(Context(self._broker, caller), request)
