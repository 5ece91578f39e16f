"""Injects faults at the AWS door, by routing each request to its service's fault handler."""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial

from anel.doors.aws.door import AwsDoor
from anel.doors.aws.forms import members
from anel.doors.aws.shapes import Json
from anel.doors.kit.door import Connection, OpenDoor, Session
from anel.testing.explore.taps import dynamodb, listings, s3, sqs
from anel.testing.explore.taps.aws_call import AwsCall, Codes
from anel.testing.explore.trial import INJECTED, Request, Stage
from anel.testing.faults.aws import Intercepted, intercept

_ENTRIES = "PublishBatchRequestEntries.member"


async def _serve_sns(call: AwsCall) -> Json:
    if call.operation not in ("Publish", "PublishBatch"):
        return await call.run()
    request = call.note(str(call.parameters.get("TopicArn", "")).rpartition(":")[2])
    return await call.write(
        request, partial(_publish, call, request), sqs.SENT_TWICE, is_plain=True
    )


async def _publish(call: AwsCall, request: Request) -> Json:
    entries = members(call.parameters, _ENTRIES)
    if not (entries and "Id" in entries[-1] and request.meets(sqs.FAILED_ENTRY)):
        return await call.run()
    *others, last = entries
    form = {name: v for name, v in call.parameters.items() if not name.startswith(_ENTRIES)}
    for number, entry in enumerate(others, 1):
        form |= {f"{_ENTRIES}.{number}.{name}": value for name, value in entry.items()}
    answer: Json = {"Successful": {"member": []}, "Failed": {"member": []}}
    if others:
        answer = await replace(call, parameters=form).run()
    error = {"Code": call.codes.internal, "Message": INJECTED, "SenderFault": "false"}
    answer["Failed"]["member"].append({"Id": last["Id"], **error})
    return answer


async def _serve_lambda(call: AwsCall) -> Json:
    if call.operation != "Invoke":
        return await call.run()
    request = call.note(call.parameters["FunctionName"].rpartition(":function:")[2])
    advice = "The handler may run twice. Make it idempotent."
    is_event = call.parameters["InvocationType"] == "Event"
    return await call.write(request, call.run, advice, is_plain=is_event)


_SERVICES: dict[str, tuple[Callable[[AwsCall], Awaitable[Json]], Codes]] = {
    "DynamoDB_20120810": (
        dynamodb.serve,
        Codes("ProvisionedThroughputExceededException", 400, "InternalServerError"),
    ),
    "DynamoDBStreams_20120810": (
        dynamodb.serve_stream,
        Codes("LimitExceededException", 400, "InternalServerError"),
    ),
    "AmazonSQS": (sqs.serve, Codes("RequestThrottled", 403, "InternalError")),
    "2010-03-31": (_serve_sns, Codes("Throttling", 400, "InternalError")),
    "lambda": (_serve_lambda, Codes("TooManyRequestsException", 429, "ServiceException")),
    "s3": (s3.serve, Codes("SlowDown", 503, "InternalError")),
}


def tap(stage: Stage, opened: OpenDoor) -> OpenDoor:
    assert isinstance(opened.shared, AwsDoor)
    # By the client's address, so there are at most 65,535.
    connections: dict[str, Connection] = {}

    def session(connection: Connection) -> Session:
        connections[connection.client] = connection
        return opened.session(connection)

    async def serve(request: Intercepted) -> Json:
        if stage.trial is None or request.api not in _SERVICES:
            return await request.run()
        tapped, codes = _SERVICES[request.api]
        connection = connections[request.caller.address]
        call = AwsCall(**vars(request), trial=stage.trial, codes=codes, connection=connection)
        return await (listings.serve if call.operation in listings.LISTINGS else tapped)(call)

    intercept(opened.shared, serve)
    return replace(opened, session=session)
