"""Queues of SQS for tests, through boto3."""

import json
from itertools import count

_numbers = count()
_COUNTS = [f"ApproximateNumberOfMessages{kind}" for kind in ("", "NotVisible", "Delayed")]


class Queue:
    """Creates a queue; a FIFO queue deduplicates by content."""

    def __init__(self, sqs, name=None, *, fifo=False, **attributes):
        self.sqs = sqs
        self.name = (name or f"queue{next(_numbers)}") + (".fifo" if fifo else "")
        if fifo:
            attributes = {
                "FifoQueue": "true",
                "ContentBasedDeduplication": "true",
                **attributes,
            }
        texts = {key: str(value) for key, value in attributes.items()}
        self.url = sqs.create_queue(QueueName=self.name, Attributes=texts)["QueueUrl"]
        self.arn = f"arn:aws:sqs:us-east-1:000000000000:{self.name}"

    def call(self, operation, **request):
        return getattr(self.sqs, operation)(QueueUrl=self.url, **request)

    def send(self, body, group="", **more):
        grouped = {"MessageGroupId": group} if group else {}
        return self.call("send_message", MessageBody=body, **grouped, **more)

    def fill(self, bodies, **more):
        for start in range(0, len(bodies), 10):
            some = enumerate(bodies[start : start + 10])
            entries = [{"Id": str(n), "MessageBody": body, **more} for n, body in some]
            assert not self.call("send_message_batch", Entries=entries)["Failed"]

    def receive(self, count=10, **more):
        wanted = {"AttributeNames": ["All"], "MessageAttributeNames": ["All"], **more}
        return self.call("receive_message", MaxNumberOfMessages=count, **wanted).get(
            "Messages", []
        )

    def bodies(self, count=10, **more):
        return [message["Body"] for message in self.receive(count, **more)]

    def delete(self, message):
        self.call("delete_message", ReceiptHandle=message["ReceiptHandle"])

    def hide(self, message, seconds):
        handle = message["ReceiptHandle"]
        self.call("change_message_visibility", ReceiptHandle=handle, VisibilityTimeout=seconds)

    def attributes(self):
        return self.call("get_queue_attributes", AttributeNames=["All"])["Attributes"]

    def counts(self):
        """Return how many messages are waiting, in flight and delayed."""
        attributes = self.attributes()
        return tuple(int(attributes[name]) for name in _COUNTS)

    def as_dead_letter_queue(self, receives=1):
        return json.dumps({"deadLetterTargetArn": self.arn, "maxReceiveCount": receives})
