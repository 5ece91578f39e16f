"""SQS: messages, half of them delayed, are received by long polls and deleted."""

import os

from tests.deployment.hour.loads import load
from tests.kit import aws
from tests.kit.queues import Queue

sqs = aws.connect(os.environ["AWS_URL"], "sqs", key=os.environ["AWS_KEY"].split())
queue = Queue(sqs, "jobs", VisibilityTimeout=15)
received = set()


def send(number):
    delay_s = load.delay_of(number)
    with load.request("SendMessage") as began:
        queue.send(str(number), DelaySeconds=delay_s)
    load.note("set", number, began, timer="delay" if delay_s else "delivery", delay_s=delay_s)
    load.note("written", number)


def receive():
    for message in queue.receive(WaitTimeSeconds=5):
        load.note("fired", message["Body"])
        received.add(message["Body"])
        load.in_background(delete, message)  # So that a poll is waiting for the next message.


def delete(message):
    with load.request("DeleteMessage"):
        queue.delete(message)


def is_drained():
    return not any(queue.counts())


if __name__ == "__main__":
    load.run(send, lambda: received, receive, is_drained)
