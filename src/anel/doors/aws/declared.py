"""Checks and creates the declared buckets, queues, SNS topics and DynamoDB tables."""

from collections.abc import Iterator
from copy import deepcopy
from functools import partial

from anel.config import NodeConfig
from anel.config.declaration import Declaration, DeclaredQueue, Value, as_texts
from anel.data.size_limits import Limitable, LimitChange, declared_change
from anel.doors.aws.door import AwsDoor
from anel.doors.aws.dynamodb.operations import tables
from anel.doors.aws.errors import AwsError
from anel.doors.aws.service import Caller
from anel.doors.aws.shapes import Json
from anel.doors.aws.sns.management import subscription_id
from anel.doors.aws.sns.topics import NAME as TOPIC_NAME
from anel.doors.aws.sqs.commands import is_fifo
from anel.doors.aws.sqs.context import is_queue_name
from anel.doors.kit.door import Wanted
from anel.doors.kit.objects.records import BUCKET_NAME, ObjectError
from anel.errors import ConfigurationError, InvalidRequest
from anel.security.roles import OWNER

_DYNAMODB, _SQS, _SNS = "DynamoDB_20120810", "AmazonSQS", "2010-03-31"
_WORD = "letters, digits, hyphens and underscores, and then .fifo if it is FIFO"


def wanted(declaration: Declaration, config: NodeConfig) -> Iterator[Wanted]:
    """Implement `anel.registry.Door.declared`."""
    is_lenient = config.aws.accept_unenforced_settings
    caller = Caller(OWNER, declaration.region, "", accepts_unenforced=is_lenient)
    for name, bucket in declaration.bucket.items():
        if not BUCKET_NAME.fullmatch(name):
            raise _invalid(
                "bucket", name, "3 to 63 lower-case letters, digits, dots and hyphens"
            )
        yield Wanted(f"bucket {name}", partial(_create_bucket, caller, name))
        if bucket.limit:
            change = declared_change(Limitable.BUCKET, name, bucket.limit)
            yield Wanted(f"size limit of bucket {name}", partial(_set_limit, change))
    for name, queue in _dead_letter_queues_first(declaration.queue).items():
        if not is_queue_name(name):
            raise _invalid("queue", name, f"up to 80 {_WORD}")
        yield Wanted(f"queue {name}", partial(_create_queue, caller, name, queue))
    for name, topic in declaration.sns_topic.items():
        if not TOPIC_NAME.fullmatch(name):
            raise _invalid("SNS topic", name, f"up to 256 {_WORD}")
        yield Wanted(
            f"SNS topic {name}", partial(_create_topic, caller, name, topic.attributes)
        )
        for target, attributes in topic.subscription.items():
            _check_declared(f"SNS topic {name}", target, declaration.queue)
            subscribe = partial(_subscribe, caller, name, target, attributes)
            yield Wanted(f"subscription of {target} to {name}", subscribe)
    for name, parameters in declaration.dynamodb_table.items():
        request = _table_request(name, parameters)
        yield Wanted(f"DynamoDB table {name}", partial(_create_table, caller, request))


def _invalid(kind: str, name: str, accepted: str) -> ConfigurationError:
    return ConfigurationError(
        f"the declared {kind} {name!r} has an invalid name: use {accepted}"
    )


def _check_declared(user: str, queue: str, queues: dict[str, DeclaredQueue]) -> None:
    if queue not in queues:
        raise ConfigurationError(f"the declared {user} needs the queue {queue}: declare it too")


def _dead_letter_queues_first(queues: dict[str, DeclaredQueue]) -> dict[str, DeclaredQueue]:
    ordered: dict[str, DeclaredQueue] = {}
    for name in queues:
        chain = [name]
        while (target := queues[chain[-1]].dead_letter_queue) and target not in ordered:
            _check_declared(f"queue {chain[-1]}", target, queues)
            if target in chain:
                raise ConfigurationError(
                    f"the dead letters of the declared queue {target} would return to it"
                )
            chain.append(target)
        ordered |= {each: queues[each] for each in reversed(chain)}
    return ordered


def _table_request(name: str, parameters: Json) -> Json:
    billing = (
        {} if "ProvisionedThroughput" in parameters else {"BillingMode": "PAY_PER_REQUEST"}
    )
    request = {**billing, **deepcopy(parameters), "TableName": name}
    try:
        tables.OPERATIONS["CreateTable"].shape.validate(request)  # It removes unknown members.
    except AwsError as error:
        raise ConfigurationError(f"the declared DynamoDB table {name}: {error}") from error
    if unknown := [each for each in parameters if request.get(each) != parameters[each]]:
        raise ConfigurationError(
            f"the declared DynamoDB table {name}: CreateTable does not take this {unknown[0]}"
        )
    return request


async def _create_bucket(caller: Caller, name: str, door: AwsDoor) -> bool:
    try:
        await door.objects.get_bucket(name)  # Cheaper than a transaction that fails.
    except ObjectError as error:
        if error.reason != "NoSuchBucket":
            raise
    else:
        return False
    try:
        await door.objects.create_bucket(name, caller.region)
    except ObjectError as error:
        if error.reason != "BucketAlreadyOwnedByYou":
            raise
        return False
    return True


async def _set_limit(change: LimitChange, door: AwsDoor) -> bool:
    return await door.objects.change_limit(change)


async def _create_queue(caller: Caller, name: str, queue: DeclaredQueue, door: AwsDoor) -> bool:
    ask = partial(_ask, door, caller, _SQS)
    if await ask("GetQueueUrl", {"QueueName": name}, "QueueDoesNotExist") is not None:
        return False
    attributes: dict[str, Value] = {"FifoQueue": True} if is_fifo(name) else {}
    if queue.dead_letter_queue:
        attributes["RedrivePolicy"] = {
            "deadLetterTargetArn": caller.arn("sqs", queue.dead_letter_queue),
            "maxReceiveCount": queue.max_receives,
        }
    request = {"QueueName": name, "Attributes": as_texts(attributes | queue.attributes)}
    return await ask("CreateQueue", request, "QueueNameExists") is not None


async def _create_topic(
    caller: Caller, name: str, attributes: dict[str, Value], door: AwsDoor
) -> bool:
    ask = partial(_ask, door, caller, _SNS)
    if await ask("GetTopicAttributes", {"TopicArn": caller.arn("sns", name)}, "NotFound"):
        return False
    fifo: dict[str, Value] = {"FifoTopic": True} if is_fifo(name) else {}
    await ask("CreateTopic", {"Name": name, **_entries(fifo | attributes)})
    return True


async def _subscribe(
    caller: Caller, topic: str, queue: str, attributes: dict[str, Value], door: AwsDoor
) -> bool:
    ask, arn = partial(_ask, door, caller, _SNS), caller.arn("sns", topic)
    request = {"SubscriptionArn": f"{arn}:{subscription_id(topic, queue)}"}
    if await ask("GetSubscriptionAttributes", request, "NotFound"):
        return False
    request = {"TopicArn": arn, "Protocol": "sqs", "Endpoint": caller.arn("sqs", queue)}
    await ask("Subscribe", request | _entries(attributes))
    return True


async def _create_table(caller: Caller, request: Json, door: AwsDoor) -> bool:
    ask = partial(_ask, door, caller, _DYNAMODB)
    return await ask("CreateTable", request, "ResourceInUseException") is not None


def _entries(attributes: dict[str, Value]) -> dict[str, str]:
    """Write attributes as the fields of a form."""
    return {
        f"Attributes.entry.{number}.{field}": text
        for number, pair in enumerate(as_texts(attributes).items(), 1)
        for field, text in zip(("key", "value"), pair, strict=True)
    }


async def _ask(
    door: AwsDoor, caller: Caller, api: str, operation: str, request: Json, expected: str = ""
) -> Json | None:
    """Run an operation as for a client; return None if it fails with the `expected` code."""
    try:
        return await door.services[api].handle(operation, request, caller)
    except AwsError as error:
        if error.code != expected:
            raise InvalidRequest(error.message) from error
        return None
