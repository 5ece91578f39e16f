"""Delivers the events of S3's buckets to queues, topics and functions, at least once.

The write that causes an event stores it as a due row, which stays until its target has stored the
message. The sweeper of the row's leader calls `deliver`; the door may be closed on that node.

The row is postponed before its message is sent. That write ends only once the change is on disk,
which matters where a group is one node: there the sweeper can see a row that a power loss would
still take away.

Source: Amazon S3 User Guide, "Event message structure"; docs/design/aws.md#bucket-events.
"""

from functools import partial
from hashlib import blake2b
from urllib.parse import quote_plus
from uuid import UUID

import msgspec

from anel.coordinator.fault import log
from anel.doors.aws.errors import AwsError
from anel.doors.aws.lambdas.events import enqueue
from anel.doors.aws.service import ACCOUNT, Caller, iso_time
from anel.doors.aws.shapes import Json
from anel.doors.aws.sns import publishing, topics
from anel.doors.aws.sqs.commands import Entry, Message, Refusal, Send
from anel.doors.aws.sqs.follow_ups import LoneBroker
from anel.doors.kit.objects.records import Event
from anel.doors.kit.objects.store import ObjectStore
from anel.doors.kit.ring import Ring
from anel.errors import NotReady
from anel.security.roles import OWNER

_RETRY_MS = 1_000  # After the first try; doubled with each further one.
_RETRY_MS_MAX = 16_000


async def deliver(store: ObjectStore, event: Event) -> None:
    """Send an event and delete its row. After an error the row becomes due again."""
    # The sweeper may have seen a row that is not durable yet. After this write it is.
    delay_ms = min(_RETRY_MS << min(event.attempts, 10), _RETRY_MS_MAX)
    await store.postpone_event(event, store.backend.now_ms() + delay_ms)
    target = event.notification.target
    if refusal := await send(store.ring, target, {"Records": [_record(event)]}):
        log.warning("dropped an event of bucket %s to %s: %s", event.bucket, target, refusal)
    await store.end_event(event)


async def send(ring: Ring, target: str, message: Json) -> str:
    """Send a message to the queue, topic or function of an ARN; return any refusal, or "".

    Raises:
        AnelError: The target may or may not have the message.
    """
    _, _, service, region, _, *resource = target.split(":")
    body, broker = msgspec.json.encode(message), LoneBroker(ring)
    draw = partial(_digest, body)  # So that a repetition has the same id.
    message_id = str(UUID(bytes=draw(16), version=4))
    if service == "lambda":
        await enqueue(ring, broker.run, resource[1], message_id, body.decode())
    elif service == "sqs":
        entry = Entry(Message(body.decode(), {}, sender="s3", id=message_id))
        reply = await broker.run(resource[0], Send([entry]))
        if isinstance(outcome := reply.refusal or reply.results[0], Refusal):
            return outcome.message
    else:
        context = topics.Context(broker, Caller(OWNER, region, "localhost"), draw)
        form = {
            "TopicArn": target,
            "Subject": "Amazon S3 Notification",
            "Message": body.decode(),
        }
        try:
            await publishing.publish(context, form)
        except AwsError as error:
            if error.status >= 500:  # Only some of its queues have the message.
                raise NotReady(error.message) from error
            return error.message
    return ""


def _record(event: Event) -> Json:
    cause, family = event.cause, event.name.partition(":")[0]
    subject: Json = {"key": quote_plus(event.key, safe="/")}
    if family == "ObjectCreated":
        subject["size"] = event.size
    if family in ("ObjectCreated", "ObjectTagging"):
        subject["eTag"] = event.etag
    if event.version_id:
        subject["versionId"] = event.version_id
    if family != "ObjectTagging":
        subject["sequencer"] = event.sequencer
    return {
        "eventVersion": "2.1" if family in ("ObjectCreated", "ObjectRemoved") else "2.3",
        "eventSource": "aws:s3",
        "awsRegion": event.notification.target.split(":")[3],  # At AWS, also the bucket's.
        "eventTime": iso_time(event.time_ms, "milliseconds"),
        "eventName": event.name,
        "userIdentity": {"principalId": cause.principal or "s3.amazonaws.com"},
        "requestParameters": {
            "sourceIPAddress": cause.address.rpartition(":")[0].strip("[]")
            or "s3.amazonaws.com"
        },
        "responseElements": {
            "x-amz-request-id": cause.request_id,
            "x-amz-id-2": cause.request_id,
        },
        "s3": {
            "s3SchemaVersion": "1.0",
            "configurationId": event.notification.id,
            "bucket": {
                "name": event.bucket,
                "ownerIdentity": {"principalId": ACCOUNT},
                "arn": f"arn:aws:s3:::{event.bucket}",
            },
            "object": subject,
        },
    }


def _digest(data: bytes, size: int) -> bytes:
    return blake2b(data, digest_size=size).digest()
