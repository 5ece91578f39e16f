"""SendMessage, ReceiveMessage, DeleteMessage and ChangeMessageVisibility, with their batches."""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from zlib import crc32

from anel.doors.aws.errors import shown
from anel.doors.aws.shapes import Integer, Json, ListOf, Shape, Structure, Text
from anel.doors.aws.sqs import commands, contents
from anel.doors.aws.sqs.commands import (
    Delivery,
    Entry,
    Message,
    Receipt,
    Refusal,
    Sent,
    is_fifo,
)
from anel.doors.aws.sqs.context import (
    Context,
    Operation,
    bounded,
    operation,
    queue_of,
    required,
)
from anel.doors.aws.sqs.errors import SqsError, invalid, invalid_value, missing
from anel.limits import (
    SQS_BATCH_ENTRIES_MAX,
    SQS_DELAY_S_MAX,
    SQS_MESSAGE_BYTES_MAX,
    SQS_VISIBILITY_S_MAX,
    SQS_WAIT_S_MAX,
)
from anel.security.permissions import Permission

_ENTRY_ID = re.compile(r"[A-Za-z0-9_-]{1,80}")
_HANDLE = re.compile(r"([0-9a-f]{16})([0-9a-f]{16})[0-9a-f]{8}")
_TRACE_HEADER = "AWSTraceHeader"
_NOT_DEDUPLICATED = commands.NOT_DEDUPLICATED.message
_NAMES = ListOf(Text(), most=100)


def _entry(context: Context, queue: str, given: Json) -> Entry:
    body = required(given, "MessageBody")
    contents.check_body(body)
    message = Message(
        body,
        contents.parse_attributes(given.get("MessageAttributes", {})),
        context.caller.principal.name,
        contents.identifier(given, "MessageGroupId"),
        contents.identifier(given, "MessageDeduplicationId"),
    )
    for name, attribute in _system_attributes(given).items():
        if name != _TRACE_HEADER or attribute.data_type != "String":
            raise invalid(f"Message system attribute name '{name}' is invalid.")
        if len(attribute.value) > 1_024:
            raise invalid(f"Message system attribute '{name}' is longer than 1024 bytes.")
        message.trace_header = attribute.value.decode()
    delay_s = bounded(given, "DelaySeconds", 0, SQS_DELAY_S_MAX)
    other_type = "The request include parameter that is not valid for this queue type"
    if not is_fifo(queue):
        if message.deduplication_id:
            raise invalid_value("MessageDeduplicationId", message.deduplication_id, other_type)
        return Entry(message, delay_s)
    if delay_s:
        raise invalid_value("DelaySeconds", delay_s, other_type)
    if not message.group:
        raise missing("MessageGroupId")
    return Entry(message)


def _system_attributes(given: Json) -> dict[str, commands.Attribute]:
    return contents.parse_attributes(given.get("MessageSystemAttributes", {}))


def _send(entries: list[Entry]) -> commands.Send:
    size_bytes = sum(entry.message.size_bytes for entry in entries)
    if size_bytes <= SQS_MESSAGE_BYTES_MAX:
        return commands.Send(entries)
    if len(entries) == 1:
        raise invalid(commands.too_long(SQS_MESSAGE_BYTES_MAX).message)
    raise SqsError(
        "BatchRequestTooLong",
        f"Batch requests cannot be longer than {SQS_MESSAGE_BYTES_MAX} bytes. "
        f"You have sent {size_bytes} bytes.",
    )


def _sent_json(queue: str, given: Json, entry: Entry, sent: Sent) -> Json:
    message = entry.message
    result = {
        "MessageId": sent.id,
        "MD5OfMessageBody": contents.checksum(message.body.encode()),
    }
    if message.attributes:
        result["MD5OfMessageAttributes"] = contents.attributes_checksum(message.attributes)
    if system := _system_attributes(given):
        result["MD5OfMessageSystemAttributes"] = contents.attributes_checksum(system)
    if is_fifo(queue):
        result["SequenceNumber"] = sequence_number(sent.number)
    return result


def sequence_number(number: int) -> str:
    """Write a number with 20 digits, as AWS does, so that it also sorts as text."""
    return str(10**19 + number)


def _handle(queue: str, receipt: Receipt) -> str:
    text = f"{receipt.number:016x}{receipt.stamp:016x}"
    return f"{text}{crc32(f'{queue}/{text}'.encode()):08x}"


def _receipt(context: Context, queue: str, given: Json) -> Receipt:
    handle = required(given, "ReceiptHandle")
    if found := _HANDLE.fullmatch(handle):
        receipt = Receipt(int(found[1], 16), int(found[2], 16))
        if _handle(queue, receipt) == handle:
            return receipt
    raise SqsError(
        "ReceiptHandleIsInvalid",
        f'The input receipt handle "{shown(handle)}" is not a valid receipt handle.',
    )


def _timeout(context: Context, queue: str, given: Json) -> tuple[Receipt, int]:
    timeout_s = bounded(given, "VisibilityTimeout", 0, SQS_VISIBILITY_S_MAX)
    if timeout_s is None:
        raise missing("VisibilityTimeout")
    return _receipt(context, queue, given), timeout_s


@dataclass(frozen=True)
class _Action[T]:
    """What is done to one message, alone or in a batch."""

    members: Mapping[str, Shape]
    parse: Callable[[Context, str, Json], T]
    command: Callable[[list[T]], commands.Command]

    async def one(self, context: Context, request: Json) -> Json:
        (result,) = await self._run(context, queue_of(request), [request])
        if isinstance(result, SqsError):
            raise result
        return result

    async def batch(self, context: Context, request: Json) -> Json:
        entries = request.get("Entries", [])
        check_batch(entries)
        successful, failed = [], []
        results = await self._run(context, queue_of(request), entries)
        for entry, result in zip(entries, results, strict=True):
            if isinstance(result, SqsError):
                error = {"Code": result.query_code, "Message": result.message}
                failed.append({"Id": entry["Id"], "SenderFault": True, **error})
            else:
                successful.append({"Id": entry["Id"], **result})
        return {"Successful": successful, "Failed": failed}

    async def _run(
        self, context: Context, queue: str, given: list[Json]
    ) -> list[Json | SqsError]:
        results: dict[int, Json | SqsError] = {}
        parsed: dict[int, T] = {}
        for index, each in enumerate(given):
            try:
                parsed[index] = self.parse(context, queue, each)
            except SqsError as error:
                results[index] = error
        reply = await context.ask_queue(queue, self.command(list(parsed.values())))
        for (index, entry), result in zip(parsed.items(), reply.results, strict=True):
            if isinstance(result, Refusal):
                results[index] = SqsError(result.code, result.message)
            elif result and isinstance(entry, Entry):
                results[index] = _sent_json(queue, given[index], entry, result)
            else:
                results[index] = {}
        return [results[index] for index in range(len(given))]

    def operations(self, name: str) -> dict[str, Operation]:
        entries = ListOf(Structure({"Id": Text(), **self.members}))
        return {
            name: operation(self.one, self.members, Permission.MODIFY),
            f"{name}Batch": operation(self.batch, {"Entries": entries}, Permission.MODIFY),
        }


class _Sending(_Action[Entry]):
    """The action of sending a message.

    A batch for a FIFO queue fails as a whole if one message cannot be deduplicated.
    """

    async def batch(self, context: Context, request: Json) -> Json:
        entries = request.get("Entries", [])
        check_batch(entries)
        queue, ids = (
            queue_of(request),
            sum("MessageDeduplicationId" in each for each in entries),
        )
        # If no message has an id, the queue refuses all or none, and need not be asked first.
        if is_fifo(queue) and 0 < ids < len(entries):
            settings = (await context.existing(queue)).settings
            if settings.attributes["ContentBasedDeduplication"] != "true":
                raise invalid(_NOT_DEDUPLICATED)
        response = await super().batch(context, request)
        reasons = [failure["Message"] for failure in response["Failed"]]
        if _NOT_DEDUPLICATED in reasons and not response["Successful"]:
            raise invalid(_NOT_DEDUPLICATED)
        return response


def check_batch(entries: list[Json]) -> None:
    if not entries:
        raise SqsError(
            "EmptyBatchRequest", "There should be at least one entry in the request."
        )
    if len(entries) > SQS_BATCH_ENTRIES_MAX:
        raise SqsError(
            "TooManyEntriesInBatchRequest",
            f"Maximum number of entries per request are {SQS_BATCH_ENTRIES_MAX}. "
            f"You have sent {len(entries)}.",
        )
    ids = [entry.get("Id", "") for entry in entries]
    for each in ids:
        if not _ENTRY_ID.fullmatch(each):
            raise SqsError(
                "InvalidBatchEntryId",
                "A batch entry id can only contain alphanumeric characters, hyphens and "
                "underscores. It can be at most 80 letters long.",
            )
        if ids.count(each) > 1:
            raise SqsError("BatchEntryIdsNotDistinct", f"Id {each} repeated.")


async def _receive_message(context: Context, request: Json) -> Json:
    queue = queue_of(request)
    command = commands.Receive(
        bounded(request, "MaxNumberOfMessages", 1, SQS_BATCH_ENTRIES_MAX) or 1,
        bounded(request, "VisibilityTimeout", 0, SQS_VISIBILITY_S_MAX),
        contents.identifier(request, "ReceiveRequestAttemptId"),
    )
    wait_s = bounded(request, "WaitTimeSeconds", 0, SQS_WAIT_S_MAX)

    def check_rights() -> None:
        context.caller.principal.check_lease()
        context.require(Permission.SELECT, queue)

    when_gone = context.caller.when_gone
    found = await context.broker.receive(queue, command, wait_s, when_gone, check_rights)
    check_rights()  # They may have been revoked during the last attempt.
    messages = [_delivery_json(context, queue, request, delivery) for delivery in found]
    return {"Messages": messages} if messages else {}


def _delivery_json(context: Context, queue: str, request: Json, delivery: Delivery) -> Json:
    message = delivery.message
    result: Json = {
        "MessageId": message.id,
        "ReceiptHandle": _handle(queue, delivery.receipt),
        "Body": message.body,
        "MD5OfBody": contents.checksum(message.body.encode()),
    }
    system = {
        "SenderId": message.sender,
        "SentTimestamp": str(message.sent_ms),
        "ApproximateReceiveCount": str(message.earlier_receives + delivery.receives),
        "ApproximateFirstReceiveTimestamp": str(delivery.first_received_ms),
        "MessageGroupId": message.group,
        "MessageDeduplicationId": message.deduplication_id,
        "SequenceNumber": sequence_number(delivery.receipt.number) if is_fifo(queue) else "",
        "DeadLetterQueueSourceArn": message.source and context.arn(message.source),
        _TRACE_HEADER: message.trace_header,
    }
    names = {
        *request.get("AttributeNames", ()),
        *request.get("MessageSystemAttributeNames", ()),
    }
    if wanted := {n: value for n, value in system.items() if value and names & {n, "All"}}:
        result["Attributes"] = wanted
    if own := contents.selected(message.attributes, request.get("MessageAttributeNames", ())):
        result["MessageAttributes"] = {n: contents.attribute_json(own[n]) for n in own}
        result["MD5OfMessageAttributes"] = contents.attributes_checksum(own)
    return result


_SEND: dict[str, Shape] = {
    "MessageBody": Text(),
    "DelaySeconds": Integer(),
    "MessageAttributes": contents.ATTRIBUTES_SHAPE,
    "MessageSystemAttributes": contents.ATTRIBUTES_SHAPE,
    "MessageDeduplicationId": Text(),
    "MessageGroupId": Text(),
}
_RECEIVE: dict[str, Shape] = {
    "AttributeNames": _NAMES,
    "MessageSystemAttributeNames": _NAMES,
    "MessageAttributeNames": _NAMES,
    "MaxNumberOfMessages": Integer(),
    "VisibilityTimeout": Integer(),
    "WaitTimeSeconds": Integer(),
    "ReceiveRequestAttemptId": Text(),
}
_CHANGE: dict[str, Shape] = {"ReceiptHandle": Text(), "VisibilityTimeout": Integer()}

OPERATIONS = {
    **_Sending(_SEND, _entry, _send).operations("SendMessage"),
    **_Action({"ReceiptHandle": Text()}, _receipt, commands.Delete).operations("DeleteMessage"),
    **_Action(_CHANGE, _timeout, commands.ChangeVisibility).operations(
        "ChangeMessageVisibility"
    ),
    "ReceiveMessage": operation(
        _receive_message, _RECEIVE, Permission.SELECT, Permission.MODIFY
    ),
}
