"""Applications of SQS, SNS, DynamoDB and S3."""

import json
import re
from functools import partial

from anel.doors.aws.service import ACCOUNT
from tests.simulation.liveness.apps.kafka import follow
from tests.simulation.liveness.clients import Aws
from tests.simulation.liveness.ledger import POLL, PROMPT, SCHEMA_WAIT, SWEPT, Due
from tests.simulation.pairs.aws import http, json_call
from tests.simulation.pairs.scenes.sqs import sns

_ARN = f"arn:aws:sqs:us-east-1:{ACCOUNT}:"
_POLL_MS = 400


async def _call(service, target, link, operation, wait=0, **members):
    request = json_call(service, target, operation, **members)
    return await link.exchange(operation, request.data, wait)


sqs = partial(_call, "sqs", "AmazonSQS")
dynamodb = partial(_call, "dynamodb", "DynamoDB_20120810")
streams = partial(_call, "dynamodb", "DynamoDBStreams_20120810")


async def create_queue(run, name, handle=None, **attributes):
    """Create a queue with two consumers, which delete a message unless `handle` is true."""
    if name.endswith(".fifo"):
        attributes |= {"FifoQueue": "true", "ContentBasedDeduplication": "true"}
    attributes = {"VisibilityTimeout": "2"} | attributes
    made = await sqs(
        Aws(run), "CreateQueue", SCHEMA_WAIT, QueueName=name, Attributes=attributes
    )
    queue = partial(sqs, **made)

    async def consume(link):
        asked = {"WaitTimeSeconds": 20, "AttributeNames": ["All"]}
        for each in (await queue(link, "ReceiveMessage", 20_000, **asked)).get("Messages", ()):
            if not handle(each["Body"], int(each["Attributes"]["ApproximateReceiveCount"])):
                await queue(link, "DeleteMessage", ReceiptHandle=each["ReceiptHandle"])

    for _ in range(2 if handle else 0):
        run.forever(partial(consume, Aws(run)))
    return queue


async def jobs(run):
    """Each job is delayed, fails twice, and becomes a dead letter."""
    end = run.random.choice(("", ".fifo"))
    steps = "SQS delay", "SQS visibility timeout", "SQS dead letter"

    def fail(name, count):
        run.saw(steps[count - 1], name)
        due, skew = run.now() + 2_000, run.ledger.skew
        if run.now() > run.ledger.healthy:
            run.ledger.expect(steps[count], name, Due(due - skew - PROMPT, due + skew, SWEPT))
        return True

    async def send(name, life):
        delay = 1 if end else life // 1_000
        options = {"MessageGroupId": name} if end else {"DelaySeconds": delay}
        with run.causes(steps[0], name, 1_000 * delay, SWEPT, is_stored=False):
            await queue(Aws(run), "SendMessage", MessageBody=name, **options)

    await create_queue(run, f"dead{end}", lambda name, _: run.saw(steps[2], name))
    policy = json.dumps({"deadLetterTargetArn": f"{_ARN}dead{end}", "maxReceiveCount": 2})
    queue = await create_queue(run, f"jobs{end}", fail, RedrivePolicy=policy, DelaySeconds="1")
    await run.arrivals(send, 600, old=5)


async def redrive(run):
    """Dead letters return at the rate that was asked for, and hidden ones when they are shown."""
    link, rate, held = Aws(run), run.random.choice((5, 50)), await create_queue(run, "held")
    policy = json.dumps({"deadLetterTargetArn": f"{_ARN}held", "maxReceiveCount": 9})
    await create_queue(
        run, "again", lambda name, _: run.saw("SQS redrive", name), RedrivePolicy=policy
    )
    for number in range(21):
        await held(link, "SendMessage", MessageBody=str(number))
    await run.past()
    (taken,) = (await held(link, "ReceiveMessage", VisibilityTimeout=99))["Messages"]
    ends = {"SourceArn": f"{_ARN}held", "DestinationArn": f"{_ARN}again"}
    with run.causes("SQS redrive", "20", 10_000 / rate, 10_000 / rate + SWEPT):
        await sqs(link, "StartMessageMoveTask", MaxNumberOfMessagesPerSecond=rate, **ends)
    await run.sleep(6_000)
    with run.causes("SQS changed visibility", "0", 1_000, SWEPT):
        receipt = taken["ReceiptHandle"]
        await held(link, "ChangeMessageVisibility", ReceiptHandle=receipt, VisibilityTimeout=1)
    found = await held(Aws(run), "ReceiveMessage", 5_000, WaitTimeSeconds=5)
    for each in found.get("Messages", ()):
        run.saw("SQS changed visibility", each["Body"])


async def retention(run):
    """Messages that nobody receives leave their queue after a minute, which is the least period."""
    link, count = Aws(run), 6
    queue = await create_queue(run, "unread", MessageRetentionPeriod="60")

    async def gone():
        name = "ApproximateNumberOfMessages"
        found = await queue(link, "GetQueueAttributes", AttributeNames=[name])
        return range(count - int(found["Attributes"][name]))

    for number in range(count):
        with run.causes("SQS retention", number, 60_000, SWEPT + POLL):
            await queue(link, "SendMessage", MessageBody="m")
        await run.sleep(2_500)
    await run.sleep(40_000)
    run.poll("SQS retention", gone)


async def fan_out(run):
    """Long polls get what a topic publishes."""
    end = run.random.choice(("", ".fifo"))

    async def ask(action, **members):
        return await Aws(run).exchange(action, sns(action, **members).data)

    async def publish(name, _):
        options = {"MessageGroupId": "g", "MessageDeduplicationId": name} if end else {}
        with run.causes("SNS delivery", name):
            await ask("Publish", TopicArn=topic, Message=name, **options)

    def hear(body, _):
        run.saw("SNS delivery", json.loads(body)["Message"])

    await create_queue(run, f"fans{end}", hear)
    fifo = {"Attributes.entry.1.key": "FifoTopic", "Attributes.entry.1.value": "true"}
    made = await ask("CreateTopic", Name=f"news{end}", **(fifo if end else {}))
    topic = re.search("arn:[^<]+", made)[0]
    await ask("Subscribe", TopicArn=topic, Protocol="sqs", Endpoint=f"{_ARN}fans{end}")
    await run.arrivals(publish, 500)


async def create_table(run, name):
    table = partial(dynamodb, Aws(run), wait=SCHEMA_WAIT, TableName=name)
    made = await table(
        "CreateTable",
        KeySchema=[{"AttributeName": "k", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "k", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"},
    )
    ttl = {"Enabled": True, "AttributeName": "ends"}
    await table("UpdateTimeToLive", TimeToLiveSpecification=ttl)
    return partial(streams, StreamArn=made["TableDescription"]["LatestStreamArn"])


def item(name, ends):
    return {"Item": {"k": {"S": name}, "ends": {"N": f"{ends / 1_000:.3f}"}}}


async def items(run):
    """An item's insertion and expiry reach its table's stream, and its topic."""
    stream, heard = await create_table(run, "items"), set()

    async def read(link, position):
        page = await streams(link, "GetRecords", **position)
        position["ShardIterator"] = page["NextShardIterator"]
        for each in page["Records"]:
            run.saw(f"DynamoDB {each['eventName']}", each["dynamodb"]["Keys"]["k"]["S"])

    def hear(record):
        name = re.search(r"(old|new)\d+", record.key.decode())[0]
        run.saw("DynamoDB REMOVE" if name in heard else "DynamoDB INSERT", name)
        heard.add(name)

    async def put(name, life):
        write, link = {"TableName": "items", **item(name, run.now() + life)}, Aws(run)
        with (
            run.causes("DynamoDB REMOVE", name, life, SWEPT + _POLL_MS),
            run.causes("DynamoDB INSERT", name, 0, PROMPT + _POLL_MS, is_stored=False),
        ):
            if run.random.random() < 0.5:
                await dynamodb(link, "PutItem", **write)
            else:
                await dynamodb(link, "TransactWriteItems", TransactItems=[{"Put": write}])

    shards = (await stream(Aws(run), "DescribeStream"))["StreamDescription"]["Shards"]
    if run.stage.plan.past == "weekend":  # An iterator does not last so long.
        await run.past()
    if run.random.random() < 0.5:
        follow(run, "table.dynamodb.items", len(shards), hear)
    else:
        for shard in shards:
            start = {"ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
            position = await stream(link := Aws(run), "GetShardIterator", **start)
            run.forever(partial(read, link, position), _POLL_MS)
    await run.arrivals(put, 500, old=8)


async def uploads(run):
    """Objects cause events, and a lifecycle rule removes them when it is set or days later."""

    async def put(path, body=""):
        await Aws(run).exchange("S3 PUT", http("s3", f"PUT /files{path}", body).data)

    async def expire(prefix, when):
        rule = (
            f"<Prefix>{prefix}</Prefix><Status>Enabled</Status><Expiration>{when}</Expiration>"
        )
        await put("?lifecycle", _xml("LifecycleConfiguration", _xml("Rule", rule)))

    def hear(body, _):
        for each in json.loads(body).get("Records", ()):
            run.saw(f"S3 {each['eventName']}", each["s3"]["object"]["key"])

    async def upload(name, _):
        with run.causes("S3 ObjectCreated:Put", name, within=SWEPT):
            await put(f"/{name}", "data")

    await create_queue(run, "uploads", hear)
    await put("")
    events = (
        _xml("Event", f"s3:{each}:*") for each in ("ObjectCreated", "LifecycleExpiration")
    )
    target = _xml("QueueConfiguration", _xml("Queue", f"{_ARN}uploads") + "".join(events))
    await put("?notification", _xml("NotificationConfiguration", target))
    with run.causes("S3 LifecycleExpiration:Delete", "old0", 86_400_000):
        await expire("old", _xml("Days", 1))
    await run.arrivals(upload, 600, old=3)
    with run.causes("S3 LifecycleExpiration:Delete", "new0", within=SWEPT):
        await expire("new", _xml("Date", "2020-01-01T00:00:00Z"))


def _xml(tag, content):
    return f"<{tag}>{content}</{tag}>"


APPS = jobs, redrive, retention, fan_out, items, uploads
