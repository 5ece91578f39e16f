"""Acts on SQS's queues and SNS's topics from the console (`doors.kit.console.actions`)."""

import msgspec

from anel.doors.aws.console.calls import call_service, caller_of
from anel.doors.aws.door import AwsDoor
from anel.doors.aws.shapes import Json
from anel.doors.kit.console.actions import Action, Done, Field, Submission, pairs_field
from anel.env import address_text
from anel.security.permissions import Kind, Permission

_SQS, _SNS = "AmazonSQS", "2010-03-31"
_FIFO = ".fifo"
_NAME = Field("name", "Name", hint="A name that ends in .fifo keeps messages in order.")
_OF_FIFO = (
    Field("MessageGroupId", "Group"),
    Field(
        "MessageDeduplicationId",
        "Deduplication id",
        hint="Needed unless deduplication is by content.",
        is_optional=True,
    ),
)
CREATE_TOPIC = Action(
    "create", "Create topic", fields=[_NAME], needs=(Permission.CREATE, Kind.SNS_TOPIC)
)
CREATE_QUEUE = Action(
    "create",
    "Create queue",
    fields=[
        _NAME,
        Field("has_dead_letters", "Move failing messages to another queue", "check"),
        Field("dead_letters", "Dead-letter queue", when=("has_dead_letters", "yes")),
        Field(
            "receives",
            "Receives before the move",
            "number",
            "5",
            when=("has_dead_letters", "yes"),
        ),
    ],
    needs=(Permission.CREATE, Kind.QUEUE),
)


def of_queue(name: str, *, has_dead_letters: bool) -> list[Action]:
    target, needs = {"name": name}, (Permission.MODIFY, Kind.QUEUE.path(name))
    hint = "If it is empty, each waiting message returns to the queue that it came from."
    destination = Field("destination", "Destination queue", hint=hint, is_optional=True)
    warning = f"All messages of “{name}” will be deleted, including those in flight."
    return [
        Action("send", "Send message", target, _message_fields(name), needs=needs),
        *[Action("redrive", "Redrive", target, [destination], needs=needs)] * has_dead_letters,
        Action("purge", "Purge", target, warning=warning, needs=needs),
    ]


def of_topic(name: str) -> list[Action]:
    subject = Field("Subject", "Subject", is_optional=True)
    fields, needs = (
        [*_message_fields(name), subject],
        (Permission.MODIFY, Kind.SNS_TOPIC.path(name)),
    )
    return [Action("publish", "Publish", {"name": name}, fields, needs=needs)]


def _message_fields(name: str) -> list[Field]:
    of_fifo = _OF_FIFO if name.endswith(_FIFO) else ()
    return [Field("body", "Body", "text"), *of_fifo, pairs_field("attributes", "Attributes")]


async def _create_queue(door: AwsDoor, form: Submission) -> Done:
    name = form.text("name")
    attributes = {"FifoQueue": "true"} if name.endswith(_FIFO) else {}
    if form.optional("dead_letters"):
        policy = {
            "deadLetterTargetArn": _arn(form, "sqs", "dead_letters"),
            "maxReceiveCount": form.number("receives"),
        }
        attributes["RedrivePolicy"] = msgspec.json.encode(policy).decode()
    await _call(_SQS, door, form, "CreateQueue", {"QueueName": name, "Attributes": attributes})
    return Done("The queue is ready.", [name])


async def _send(door: AwsDoor, form: Submission) -> Done:
    request = _options(form) | {
        "QueueUrl": form.text("name"),
        "MessageBody": form.text("body"),
        "MessageAttributes": {
            name: {"DataType": "String", "StringValue": value}
            for name, value in form.pairs("attributes")
        },
    }
    response = await _call(_SQS, door, form, "SendMessage", request)
    return Done(f"The message {response['MessageId']} was sent.")


async def _purge(door: AwsDoor, form: Submission) -> Done:
    await _call(_SQS, door, form, "PurgeQueue", {"QueueUrl": form.text("name")})
    return Done("The queue was purged.")


async def _redrive(door: AwsDoor, form: Submission) -> Done:
    request = {"SourceArn": _arn(form, "sqs", "name")}
    if form.optional("destination"):
        request["DestinationArn"] = _arn(form, "sqs", "destination")
    await _call(_SQS, door, form, "StartMessageMoveTask", request)
    return Done("")  # The queue's page shows its progress, or why it has failed.


async def _create_topic(door: AwsDoor, form: Submission) -> Done:
    request = {"Name": form.text("name")}
    if request["Name"].endswith(_FIFO):
        request |= {"Attributes.entry.1.key": "FifoTopic", "Attributes.entry.1.value": "true"}
    await _call(_SNS, door, form, "CreateTopic", request)
    return Done("The topic is ready.", [request["Name"]])


async def _publish(door: AwsDoor, form: Submission) -> Done:
    request = _options(form) | {
        "TopicArn": _arn(form, "sns", "name"),
        "Message": form.text("body"),
    }
    for number, (name, value) in enumerate(form.pairs("attributes"), 1):
        entry = f"MessageAttributes.entry.{number}"
        request |= {
            f"{entry}.Name": name,
            f"{entry}.Value.DataType": "String",
            f"{entry}.Value.StringValue": value,
        }
    response = await _call(_SNS, door, form, "Publish", request)
    return Done(f"The message {response['MessageId']} was published.")


def _options(form: Submission) -> Json:
    names = ("Subject", *(each.name for each in _OF_FIFO))
    return {name: form.text(name) for name in names if form.optional(name)}


def _arn(form: Submission, service: str, field: str) -> str:
    return caller_of(form.principal).arn(service, form.text(field))


async def _call(
    api: str, door: AwsDoor, form: Submission, operation: str, request: Json
) -> Json:
    # A notification's `UnsubscribeURL` names the port through which it was published.
    places = sorted(door.backend.places("aws"), key=lambda each: not each.is_self)
    host = address_text(places[0].address) if places else "localhost"
    caller = caller_of(form.principal, form.address)._replace(host=host, scheme=form.scheme)
    return await call_service(api, door, caller, operation, request)


QUEUE_ACTIONS = {"create": _create_queue, "send": _send, "purge": _purge, "redrive": _redrive}
TOPIC_ACTIONS = {"create": _create_topic, "publish": _publish}
