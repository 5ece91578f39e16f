"""Scenes of SQS and SNS."""

import json
import re
from functools import partial
from urllib.parse import urlencode

from tests.simulation.pairs.aws import TIMES, UUID, http, json_call
from tests.simulation.pairs.scene import Allowed, Door, Scene

DOOR = Door("aws", errors="^[45]")
sqs = partial(json_call, "sqs", "AmazonSQS")


def sns(action, **members):
    body = urlencode({"Action": action, "Version": "2010-03-31", **members})
    return http("sns", "POST /", body, content_type="application/x-www-form-urlencoded")


_SQS_MASK = rf'{TIMES}|{UUID}|"(ReceiptHandle|MD5\w+|SequenceNumber|TaskHandle)":"[^"]*"'


def messages(stage):
    work = partial(sqs, QueueUrl="http://localhost/0/work")
    sends = (work("SendMessage", MessageBody=f"m{n}") for n in range(3))
    reply = stage.prepare(sqs("CreateQueue", QueueName="work"), *sends, work("ReceiveMessage"))
    taken = partial(work, ReceiptHandle=json.loads(reply[4:])["Messages"][0]["ReceiptHandle"])
    writes = {
        "receive": work("ReceiveMessage", MaxNumberOfMessages=10),
        "release": taken("ChangeMessageVisibility", VisibilityTimeout=0),
        "delete": taken("DeleteMessage"),
    }
    return Scene({}, writes, [writes["receive"]], _SQS_MASK)


def _queues(end, stage):
    fifo = {"FifoQueue": "true", "ContentBasedDeduplication": "true"} if end else {}
    group = {"MessageGroupId": "g"} if end else {}
    work, dead = (
        partial(sqs, QueueUrl=f"http://localhost/0/{n}{end}") for n in ("work", "dead")
    )
    stage.prepare(sqs("CreateQueue", QueueName=f"dead{end}", Attributes=fifo))
    arn = re.search(
        r'arn:[^"]+', stage.prepare(dead("GetQueueAttributes", AttributeNames=["All"]))
    )
    policy = json.dumps({"deadLetterTargetArn": arn[0], "maxReceiveCount": 1})
    create = sqs(
        "CreateQueue", QueueName=f"work{end}", Attributes=fifo | {"RedrivePolicy": policy}
    )
    stage.prepare(
        create, *(work("SendMessage", MessageBody=f"m{n}", **group) for n in range(5))
    )
    stage.prepare(dead("SendMessage", MessageBody="letter", **group))
    reply = stage.prepare(work("ReceiveMessage", VisibilityTimeout=0))
    receipt = json.loads(reply[4:])["Messages"][0]["ReceiptHandle"]
    take = {"MaxNumberOfMessages": 10}
    writes = {
        "send": work("SendMessage", MessageBody="new", **group),
        "receive": work("ReceiveMessage", **take),
        "delete": work("DeleteMessage", ReceiptHandle=receipt),
        "purge": work("PurgeQueue"),
        "delete queue": work("DeleteQueue"),
        "create": create,
        "delete dead": dead("DeleteQueue"),
        "no policy": work("SetQueueAttributes", Attributes={"RedrivePolicy": ""}),
        "redrive": sqs(
            "StartMessageMoveTask",
            SourceArn=arn[0],
            DestinationArn=arn[0].replace("dead", "work"),
        ),
    }
    counts = [f"ApproximateNumberOfMessages{each}" for each in ("", "NotVisible")]
    probes = [
        sqs("ListQueues"),
        dead("ListDeadLetterSourceQueues"),
        dead("ReceiveMessage", **take),
    ]
    probes += [work("GetQueueAttributes", AttributeNames=counts), writes["receive"]]
    allowed = [
        Allowed("a deletion may cause another error", "^delete (queue|dead) / redrive", "^4"),
        Allowed(
            "a redrive goes on after its answer", "^(receive|redrive) / redrive", state=True
        ),
    ]
    if fifo:  # The receive must first move the group's oldest message away.
        allowed += [
            Allowed(
                "a dead letter moves in a step of its own", "^receive / (purge|delete queue)"
            )
        ]
    return Scene({}, writes, probes, _SQS_MASK, settle_ms=300, allowed=allowed)


def queues(stage):
    return _queues("", stage)


def fifo_queues(stage):
    return _queues(".fifo", stage)


def topics(stage):
    queue = partial(sqs, QueueUrl="http://localhost/0/work")
    topic = stage.prepare(sqs("CreateQueue", QueueName="work"), sns("CreateTopic", Name="news"))
    topic = re.search(r"arn:[^<]+", topic)[0]
    target = topic.replace("sns", "sqs").replace("news", "work")
    on = partial(sns, TopicArn=topic)
    writes = {
        "subscribe": on("Subscribe", Protocol="sqs", Endpoint=target),
        "publish": on("Publish", Message="hello"),
        "delete topic": on("DeleteTopic"),
        "create topic": sns("CreateTopic", Name="news"),
        "name": on("SetTopicAttributes", AttributeName="DisplayName", AttributeValue="x"),
        "long poll": queue("ReceiveMessage", WaitTimeSeconds=1),
        "send": queue("SendMessage", MessageBody="new"),
    }
    probes = [sns("ListTopics"), sns("ListSubscriptions"), on("GetTopicAttributes")]
    probes += [writes["publish"], queue("ReceiveMessage", MaxNumberOfMessages=10)]
    return Scene({}, writes, probes, _SQS_MASK + r"|RequestId>\w+")
