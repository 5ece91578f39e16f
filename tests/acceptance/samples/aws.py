"""DynamoDB's items, indexes, transactions, streams and time to live, SQS, SNS and S3, through boto3."""

import json
import time
from contextlib import contextmanager
from hashlib import sha256
from itertools import cycle, islice
from types import MappingProxyType
from uuid import uuid4

from botocore.exceptions import ClientError

from anel.limits import DROPPED_TABLES_REMEMBERED, SQS_SLICE_MESSAGES
from tests.acceptance.aws_client import client
from tests.acceptance.sample import SECRET, Manual, Sample
from tests.clients.s3.kit.policies import public_read
from tests.clients.s3.kit.versioning import set_versioning
from tests.kit import aws
from tests.kit.queues import Queue
from tests.process.kit.waiting import wait_until


def key(number):
    return {"p": {"S": f"{SECRET}-{number % 3}"}, "s": {"N": str(number)}}


class Items(Sample):
    """Items of several partitions, one overwritten and one deleted, in a table with tags."""

    name = "dynamodb-items"
    table = "promised.items"

    def definition(self):
        return {"types": {"p": "S", "s": "N"}, "Tags": [{"Key": "kept", "Value": "yes"}]}

    def write(self, clients):
        db = client(clients)
        aws.create_table(db, self.table, **self.definition())
        aws.fill(db, self.table, [key(number) | {"g": {"S": SECRET}} for number in range(8)])
        nested = {"M": {SECRET: {"L": [{"B": b"\x00"}, {"NS": ["0.1", "2"]}]}}}
        db.put_item(TableName=self.table, Item=key(1) | {"nested": nested})
        db.delete_item(TableName=self.table, Key=key(2))

    def change(self, clients, number):
        client(clients).update_item(
            TableName=self.table,
            Key=key(0),
            UpdateExpression="SET changed = :n, g = :g",
            ExpressionAttributeValues={
                ":n": {"N": str(number)},
                ":g": {"S": f"{SECRET} {number}"},
            },
        )

    def read(self, clients):
        db = client(clients)
        items = aws.all_items(db.scan, TableName=self.table)
        arn = db.describe_table(TableName=self.table)["Table"]["TableArn"]
        return (
            items,
            [db.get_item(TableName=self.table, Key=key(n)).get("Item") for n in range(3)],
            db.list_tags_of_resource(ResourceArn=arn)["Tags"],
        )


class Indexes(Items):
    """The same items through a sparse global index and a local one."""

    name = "dynamodb-indexes"
    table = "promised.indexes"

    def definition(self):
        return {
            "types": {"p": "S", "s": "N", "g": "S"},
            "GlobalSecondaryIndexes": [aws.index("global", "g", "s")],
            "LocalSecondaryIndexes": [aws.index("local", "p", "g", "KEYS_ONLY")],
        }

    def read(self, clients):
        db = client(clients)
        return (
            aws.all_items(db.scan, TableName=self.table, IndexName="global"),
            aws.all_items(
                db.query,
                TableName=self.table,
                IndexName="local",
                KeyConditionExpression="p = :p",
                ExpressionAttributeValues={":p": key(0)["p"]},
            ),
        )


class Transactions(Sample):
    """Accounts in three partitions, which only transactions write and read."""

    name = "dynamodb-transactions"
    table = "promised.accounts"

    def write(self, clients):
        aws.create_table(client(clients), self.table, types={"p": "S", "s": "N"})
        self.change(clients, 100)

    def change(self, clients, number):
        updates = [
            {
                "TableName": self.table,
                "Key": key(account),
                "UpdateExpression": "ADD balance :n",
                "ExpressionAttributeValues": {":n": {"N": str(amount)}},
            }
            for account, amount in enumerate((-2 * number, number, number))
        ]
        client(clients).transact_write_items(TransactItems=[{"Update": u} for u in updates])

    def read(self, clients):
        gets = [{"Get": {"TableName": self.table, "Key": key(account)}} for account in range(3)]
        return client(clients).transact_get_items(TransactItems=gets)["Responses"]


class Stream(Items):
    """The records of all changes to the items."""

    name = "dynamodb-stream"
    table = "promised.stream"

    def definition(self):
        stream = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}
        return {"types": {"p": "S", "s": "N"}, "StreamSpecification": stream}

    def read(self, clients):
        items = aws.all_items(client(clients).scan, TableName=self.table)

        def replayed():
            """Return the records once they lead to the table's items."""
            records = self._records(clients)
            images = {
                repr(r["dynamodb"]["Keys"]): r["dynamodb"].get("NewImage") for r in records
            }
            latest = [image for image in images.values() if image]
            return sorted(latest, key=repr) == sorted(items, key=repr) and records

        return wait_until(replayed)

    def _records(self, clients):
        arn = client(clients).describe_table(TableName=self.table)["Table"]["LatestStreamArn"]
        return self._records_in(client(clients, "dynamodbstreams"), arn)

    def _records_in(self, streams, arn):
        records = []
        for shard in streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]:
            iterator = streams.get_shard_iterator(
                StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON"
            )["ShardIterator"]
            while iterator and (page := streams.get_records(ShardIterator=iterator))["Records"]:
                records += page["Records"]
                iterator = page.get("NextShardIterator")
        return records


class DeletedStream(Stream):
    """The stream of a deleted table, beside that of the next table of its name."""

    name = "dynamodb-deleted-stream"
    table = "promised.deleted"
    since = (0, 14)

    def write(self, clients):
        super().write(clients)
        client(clients).delete_table(TableName=self.table)
        wait_until(lambda: self.table not in client(clients).list_tables()["TableNames"])
        super().write(clients)

    def read(self, clients):
        streams = client(clients, "dynamodbstreams")
        listed = streams.list_streams(TableName=self.table)["Streams"]
        deleted, _ = sorted(listed, key=lambda each: each["StreamLabel"])
        return self._records_in(streams, deleted["StreamArn"]), super().read(clients)


class TimeToLive(Items):
    """An item that has expired, and one that expires in the year 2100."""

    name = "dynamodb-ttl"
    table = "promised.ttl"

    def write(self, clients):
        super().write(clients)
        db = client(clients)
        enabled = {"Enabled": True, "AttributeName": "expires"}
        db.update_time_to_live(TableName=self.table, TimeToLiveSpecification=enabled)
        db.put_item(TableName=self.table, Item=key(3) | {"expires": {"N": "4102444800"}})
        self._let_expire(db, key(4))

    def change(self, clients, number):
        super().change(clients, number)
        self._let_expire(client(clients), key(100 + number))

    def read(self, clients):
        described = client(clients).describe_time_to_live(TableName=self.table)
        return super().read(clients), described["TimeToLiveDescription"]

    def _let_expire(self, db, item_key):
        db.put_item(
            TableName=self.table, Item=item_key | {"expires": {"N": str(int(time.time()))}}
        )
        wait_until(lambda: "Item" not in db.get_item(TableName=self.table, Key=item_key))


class AfterManyDrops(Items):
    """A table whose creation is ordered, under the name of one that left no tombstone."""

    name = "dynamodb-after-many-drops"
    table = "promised.again"

    def write(self, clients):
        db = client(clients)
        for _ in range(DROPPED_TABLES_REMEMBERED + 1):
            db.delete_table(TableName=aws.create_table(db, self.table))
        super().write(clients)


def peek(sqs, name):
    """Return a queue's settings and all its waiting messages, and leave them there."""
    url = sqs.get_queue_url(QueueName=name)["QueueUrl"]
    attributes = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]
    waiting, messages = int(attributes["ApproximateNumberOfMessages"]), {}
    # Batches of one size may cut a FIFO group at the same message every time.
    for size in islice(cycle(range(10, 0, -1)), waiting + 1):
        answer = sqs.receive_message(
            QueueUrl=url,
            MaxNumberOfMessages=size,
            VisibilityTimeout=0,
            MessageAttributeNames=["All"],
        )
        for message in answer.get("Messages", ()):
            messages[message["MessageId"]] = message["Body"], message.get("MessageAttributes")
        if len(messages) >= waiting:
            break
    return attributes, sqs.list_queue_tags(QueueUrl=url).get("Tags"), sorted(messages.items())


class Queues(Sample):
    """A standard and a FIFO queue, each with messages that wait, are in flight or are deleted."""

    name = "sqs-queues"
    queues = ("promised", "promised.fifo")

    def write(self, clients):
        attributes = {SECRET: {"DataType": "Binary", "BinaryValue": b"\0"}}
        for fifo in (False, True):
            queue = Queue(
                client(clients, "sqs"), "promised", fifo=fifo, VisibilityTimeout=43_200
            )
            queue.call("tag_queue", Tags={"kept": "yes"})
            for number in range(5):
                queue.send(
                    f"{SECRET} {number}", str(min(number, 2)), MessageAttributes=attributes
                )
            queue.delete(queue.receive(2)[0])

    def change(self, clients, number):
        for name in self.queues:
            client(clients, "sqs").send_message(
                QueueUrl=name,
                MessageBody=f"{SECRET} change {number}",
                MessageGroupId=f"c{number}",
            )

    def read(self, clients):
        sqs = client(clients, "sqs")
        urls = sqs.list_queues(QueueNamePrefix="promised")["QueueUrls"]
        return [url.rpartition("/")[2] for url in urls], [
            peek(sqs, name) for name in self.queues
        ]


class RetimedQueue(Sample):
    """A FIFO queue whose delay was shortened, with more messages than one step goes through.

    Only the sweeper reaches the newest message, by the cursor in the queue's head.
    """

    name = "sqs-changed-delay"
    queue = "retimed.fifo"
    since = (0, 14)

    def write(self, clients):
        queue = Queue(client(clients, "sqs"), "retimed", fifo=True, DelaySeconds=900)
        for start in range(0, SQS_SLICE_MESSAGES + 1, 10):
            entries = [
                {"Id": group, "MessageBody": f"{group} {SECRET}", "MessageGroupId": group}
                for group in map(str, range(start, start + 10))
            ]
            queue.call("send_message_batch", Entries=entries)
        self.change(clients, -1)

    def change(self, clients, number):
        sqs, queue = client(clients, "sqs"), {"QueueUrl": self.queue}
        sqs.set_queue_attributes(**queue, Attributes={"DelaySeconds": "900"})
        sqs.send_message(**queue, MessageBody=f"{SECRET} {number}", MessageGroupId=f"c{number}")
        sqs.set_queue_attributes(**queue, Attributes={"DelaySeconds": "0"})

    def read(self, clients):
        sqs, delayed = client(clients, "sqs"), "ApproximateNumberOfMessagesDelayed"
        request = {"QueueUrl": self.queue, "AttributeNames": [delayed]}
        wait_until(lambda: sqs.get_queue_attributes(**request)["Attributes"][delayed] == "0")
        return peek(sqs, self.queue)


class FifoTopic(Sample):
    """A FIFO topic's numbers, and the messages that it has relayed to two queues.

    Each read publishes a message that no queue wants, since only that shows the next number.
    """

    name = "sns-fifo-topic"
    arn = "arn:aws:sns:us-east-1:000000000000:ordered.fifo"
    queues = ("ordered-a", "ordered-b")
    since = (0, 13)

    def write(self, clients):
        sns = client(clients, "sns")
        sns.create_topic(Name="ordered.fifo", Attributes={"FifoTopic": "true"})
        wanted = {"FilterPolicyScope": "MessageBody", "FilterPolicy": '{"kept": [true]}'}
        for name in self.queues:
            queue = Queue(client(clients, "sqs"), name, fifo=True)
            sns.subscribe(
                TopicArn=self.arn, Protocol="sqs", Endpoint=queue.arn, Attributes=wanted
            )
        for number in (-2, -2, -1):  # One is a duplicate.
            self.change(clients, number)

    def change(self, clients, number):
        self._publish(clients, json.dumps({"kept": True, SECRET: number}), str(number))

    def read(self, clients):
        found = [peek(client(clients, "sqs"), f"{name}.fifo") for name in self.queues]
        bodies = [body for _, _, messages in found for _, (body, _) in messages]
        last = max(json.loads(body)["SequenceNumber"] for body in bodies)
        assert self._publish(clients, SECRET, str(uuid4()))["SequenceNumber"] > last
        return found

    def _publish(self, clients, message, key):
        return client(clients, "sns").publish(
            TopicArn=self.arn, Message=message, MessageGroupId=key, MessageDeduplicationId=key
        )


class Topics(Sample):
    """A topic with tags, a subscription with a filter, and one that was removed."""

    name = "sns-topics"
    arn = "arn:aws:sns:us-east-1:000000000000:promised"

    def write(self, clients):
        sns = client(clients, "sns")
        sns.create_topic(Name="promised", Tags=[{"Key": "kept", "Value": "yes"}])
        for queue in ("kept", "removed"):
            subscription = sns.subscribe(
                TopicArn=self.arn,
                Protocol="sqs",
                Endpoint=f"arn:aws:sqs:us-east-1:000000000000:{queue}",
                Attributes={"FilterPolicy": json.dumps({SECRET: [SECRET]})},
            )
        sns.unsubscribe(SubscriptionArn=subscription["SubscriptionArn"])

    def change(self, clients, number):
        client(clients, "sns").set_topic_attributes(
            TopicArn=self.arn, AttributeName="DisplayName", AttributeValue=f"{SECRET} {number}"
        )

    def read(self, clients):
        sns = client(clients, "sns")
        arns = [each["SubscriptionArn"] for each in sns.list_subscriptions()["Subscriptions"]]
        return (
            sns.list_topics()["Topics"],
            sns.get_topic_attributes(TopicArn=self.arn)["Attributes"],
            sns.list_tags_for_resource(ResourceArn=self.arn)["Tags"],
            [
                sns.get_subscription_attributes(SubscriptionArn=arn)["Attributes"]
                for arn in arns
            ],
        )


class UnenforcedSettings(Sample):
    """The encryption of a table and of a queue, and the table's point-in-time recovery."""

    name = "aws-unenforced-settings"
    table = "promised.encrypted"
    since = (0, 4)

    def write(self, clients):
        encryption = {"Enabled": True, "KMSMasterKeyId": "key"}
        db = client(clients)
        aws.create_table(db, self.table, SSESpecification=encryption)
        recovery = {"PointInTimeRecoveryEnabled": True, "RecoveryPeriodInDays": 7}
        db.update_continuous_backups(
            TableName=self.table, PointInTimeRecoverySpecification=recovery
        )
        Queue(client(clients, "sqs"), "encrypted", KmsMasterKeyId=SECRET)

    def change(self, clients, number):
        client(clients, "sqs").set_queue_attributes(
            QueueUrl="encrypted", Attributes={"KmsMasterKeyId": f"{SECRET}-{number}"}
        )

    def read(self, clients):
        db, sqs = client(clients), client(clients, "sqs")
        queue = sqs.get_queue_attributes(
            QueueUrl="encrypted", AttributeNames=["KmsMasterKeyId"]
        )
        return (
            queue["Attributes"],
            db.describe_table(TableName=self.table)["Table"]["SSEDescription"],
            db.describe_continuous_backups(TableName=self.table)[
                "ContinuousBackupsDescription"
            ],
        )


class Checkpoints(Sample):
    """A function's place in a stream; without it, the first record would be handled again.

    Only the rings that are started with `FUNCTIONS` run the function.
    """

    name = "function-checkpoints"
    table = "promised.function"
    exempt = dict.fromkeys(
        ("rights", "requests", "failures", "status"),
        Manual("reference/functions.md", "Only nodes read and write checkpoints."),
    )

    def write(self, clients):
        stream = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
        Queue(client(clients, "sqs"), "discarded")
        aws.create_table(client(clients), self.table, StreamSpecification=stream)
        self.change(clients, 0)
        if json.loads(clients.http("GET", "/functions").body):
            self.read(clients)

    def change(self, clients, number):
        client(clients).put_item(TableName=self.table, Item={"p": {"S": f"{SECRET} {number}"}})

    def read(self, clients):
        items = aws.all_items(client(clients).scan, TableName=self.table)
        keys = sorted(item["p"]["S"] for item in items)

        def handled():
            """Return the keys of all calls, once an owner has reached the end of the stream."""
            reports = json.loads(clients.http("GET", "/functions").body)
            (report,) = (each for each in reports if each["name"] == "promised")
            messages = peek(client(clients, "sqs"), "discarded")[2]
            events = [json.loads(json.loads(body)["payload"]) for _, (body, _) in messages]
            found = [r["dynamodb"]["Keys"]["p"]["S"] for e in events for r in e["Records"]]
            return report["owners"] and not report["lag"] and set(found) == set(keys) and found

        return keys, wait_until(handled).count(f"{SECRET} 0")


class WaitingEvents(Sample):
    """Asynchronous invocations that were accepted and have not been handled yet.

    The handler holds an event until its round is over. Each read ends a round, waits until all
    its events have run, and sends those of the next. So events wait during every operation.
    """

    name = "function-events"
    item = MappingProxyType({"TableName": "promised.events", "Key": {"p": {"S": "events"}}})
    # A ring has up to four nodes. What they hold in memory could run even if the queue were lost.
    events_per_round = 5
    since = (0, 4)
    exempt = MappingProxyType(
        {
            # The rings of these operations run no functions; `Queues` covers the storage.
            **dict.fromkeys(
                ("rights", "requests", "failures", "status"),
                Manual("reference/functions.md", "is stored like a message of SQS"),
            ),
        }
    )

    def write(self, clients):
        if json.loads(clients.http("GET", "/functions").body):
            aws.create_table(client(clients), self.item["TableName"])
            self._end_round(clients)
            self._invoke(clients, SECRET, self.events_per_round)

    def change(self, clients, number):
        self._invoke(clients, f"{SECRET} {number}", 1)

    def read(self, clients):
        self._end_round(clients)
        wait_until(
            lambda: "waiting" not in self._get(clients),
            showing=lambda: f"events have not run: {self._get(clients)}",
        )
        handled = sorted(self._get(clients)["handled"]["SS"])
        self._invoke(clients, SECRET, self.events_per_round)
        return handled

    def _invoke(self, clients, text, count):
        event = json.dumps({"round": self._get(clients)["current_round"]["N"], "text": text})
        request = {"FunctionName": "held", "InvocationType": "Event", "Payload": event}
        answers = [client(clients, "lambda").invoke(**request) for _ in range(count)]
        ids = [answer["ResponseMetadata"]["RequestId"] for answer in answers]
        self._add(clients, "waiting", {"SS": ids})

    def _end_round(self, clients):
        self._add(clients, "current_round", {"N": "1"})

    def _add(self, clients, attribute, value):
        client(clients).update_item(
            **self.item,
            UpdateExpression=f"ADD {attribute} :value",
            ExpressionAttributeValues={":value": value},
        )

    def _get(self, clients):
        return client(clients).get_item(**self.item, ConsistentRead=True)["Item"]


class Objects(Sample):
    """S3's objects: overwritten, deleted, joined from parts, and copies that outlive their source."""

    name = "s3-objects"
    bucket = "promised-objects"
    since = (0, 4)

    def write(self, clients):
        s3, place = client(clients, "s3"), {"Bucket": self.bucket}
        s3.create_bucket(**place)
        rule = {"Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 1}}
        s3.put_bucket_lifecycle_configuration(
            **place, LifecycleConfiguration={"Rules": [rule | {"ID": "tmp"}]}
        )
        for body in (b"overwritten", SECRET.encode()):
            s3.put_object(
                **place, Key=f"a/{SECRET}", Body=body, Metadata={"m": SECRET}, Tagging="t=1"
            )
        s3.put_object(**place, Key=SECRET, Body=SECRET.encode() * 200_000)  # Of two parts.
        source = {"CopySource": {**place, "Key": SECRET}}
        s3.copy_object(**place, **source, Key=f"b/{SECRET}")
        place |= {"Key": f"c/{SECRET}"}
        place |= {"UploadId": s3.create_multipart_upload(**place)["UploadId"]}
        part = s3.upload_part_copy(
            **place, **source, PartNumber=1, CopySourceRange="bytes=6-1100003"
        )
        parts = [{"PartNumber": 1, "ETag": part["CopyPartResult"]["ETag"]}]
        s3.complete_multipart_upload(**place, MultipartUpload={"Parts": parts})
        s3.delete_object(Bucket=self.bucket, Key=SECRET)

    def change(self, clients, number):
        client(clients, "s3").put_object(
            Bucket=self.bucket, Key=f"a/{SECRET}", Body=f"{SECRET} {number}".encode()
        )

    def read(self, clients):
        s3, place = client(clients, "s3"), {"Bucket": self.bucket}
        found = [s3.get_bucket_lifecycle_configuration(**place)["Rules"]]
        for entry in s3.list_objects_v2(**place)["Contents"]:
            got = s3.get_object(**place, Key=entry["Key"])
            tags = s3.get_object_tagging(**place, Key=entry["Key"])["TagSet"]
            digest, modified = (
                sha256(got["Body"].read()).hexdigest(),
                entry["LastModified"].timestamp(),
            )
            found.append((entry["Key"], entry["ETag"], modified, got["Metadata"], tags, digest))
        return found


class PublicObjects(Sample):
    """A bucket's policy, and objects that are public by it, by their ACL, or not at all."""

    name = "s3-public"
    place = MappingProxyType({"Bucket": "promised-public"})
    since = (0, 5)

    def write(self, clients):
        s3 = client(clients, "s3")
        s3.create_bucket(**self.place)
        for key in ("shared", "withdrawn"):
            s3.put_object(**self.place, Key=f"{key}/{SECRET}", ACL="public-read")
        s3.put_object_acl(**self.place, Key=f"withdrawn/{SECRET}", ACL="private")
        self.change(clients, -1)

    def change(self, clients, number):
        s3, key = client(clients, "s3"), f"{number}/{SECRET}"
        s3.put_object(**self.place, Key=key)
        s3.put_bucket_policy(**self.place, Policy=public_read(self.place["Bucket"], key))

    def read(self, clients):
        s3 = client(clients, "s3")
        found = [s3.get_bucket_policy(**self.place)["Policy"]]
        for entry in s3.list_objects_v2(**self.place)["Contents"]:
            head = s3.head_object(**self.place, Key=entry["Key"])["ResponseMetadata"]
            # Only a public object may be embedded anywhere.
            embedding = head["HTTPHeaders"].get("cross-origin-resource-policy")
            found.append((entry["Key"], embedding == "cross-origin"))
        return found


class Versions(Sample):
    """An object's history: the version `null`, versions with ids, and markers among and above them."""

    name = "s3-versions"
    bucket = "promised-versions"
    since = (0, 7)

    def write(self, clients):
        s3, place = client(clients, "s3"), {"Bucket": self.bucket, "Key": SECRET}
        s3.create_bucket(Bucket=self.bucket)
        s3.put_object(**place, Body=SECRET.encode() * 100)
        set_versioning(s3, self.bucket)
        removed = s3.put_object(**place, Body=b"removed" * 100)["VersionId"]
        s3.delete_object(**place)
        s3.copy_object(**place, CopySource=place | {"VersionId": removed})
        s3.delete_object(**place, VersionId=removed)
        self.change(clients, -1)

    def change(self, clients, number):
        s3, place = client(clients, "s3"), {"Bucket": self.bucket, "Key": f"hidden/{SECRET}"}
        s3.put_object(**place, Body=f"{SECRET} {number}".encode(), Tagging=f"t={number}")
        s3.delete_object(**place)

    def read(self, clients):
        s3, place = client(clients, "s3"), {"Bucket": self.bucket}
        listing = s3.list_object_versions(**place)
        found = [s3.get_bucket_versioning(**place)["Status"]]
        found += (each["Key"] for each in s3.list_objects_v2(**place)["Contents"])
        for each in (*listing["Versions"], *listing["DeleteMarkers"]):
            version = place | {"Key": each["Key"], "VersionId": each["VersionId"]}
            found.append((version, each["IsLatest"], each["LastModified"].timestamp()))
            if "ETag" in each:
                found.append(sha256(s3.get_object(**version)["Body"].read()).hexdigest())
                found.append(s3.get_object_tagging(**version)["TagSet"])
        return found


class OpenUpload(Sample):
    """A multipart upload that has not been completed."""

    name = "s3-upload"
    place = MappingProxyType({"Bucket": "promised-upload", "Key": SECRET})
    since = Objects.since

    def write(self, clients):
        s3 = client(clients, "s3")
        s3.create_bucket(Bucket=self.place["Bucket"])
        s3.create_multipart_upload(**self.place)
        self.change(clients, -1)

    def change(self, clients, number):
        body = f"{SECRET} {number}".encode()
        client(clients, "s3").upload_part(**self._upload(clients), PartNumber=1, Body=body)

    def read(self, clients):
        upload = self._upload(clients)
        parts = client(clients, "s3").list_parts(**upload)["Parts"]
        return upload, [(part["ETag"], part["Size"]) for part in parts]

    def _upload(self, clients):
        listed = client(clients, "s3").list_multipart_uploads(Bucket=self.place["Bucket"])
        return {**self.place, "UploadId": listed["Uploads"][0]["UploadId"]}


class LimitedBucket(Sample):
    """A bucket that holds more than its size limit allows, since that was lowered."""

    name = "s3-limit"
    place = MappingProxyType({"Bucket": "promised-limit", "Key": SECRET})
    since = (0, 7)

    def write(self, clients):
        s3 = client(clients, "s3")
        s3.create_bucket(Bucket=self.place["Bucket"])
        s3.put_object(**self.place, Body=SECRET * 20_000)
        self.change(clients, -1)

    def change(self, clients, number):
        tags = {"TagSet": [{"Key": SECRET, "Value": str(number)}]}
        client(clients, "s3").put_object_tagging(**self.place, Tagging=tags)
        order = {"kind": "bucket", "name": self.place["Bucket"], "limit_bytes": 1_000 + number}
        clients.http(
            "POST", "/limits", json.dumps(order).encode(), {"Content-Type": "application/json"}
        )

    def read(self, clients):
        s3 = client(clients, "s3")
        tags = s3.get_object_tagging(**self.place)["TagSet"]
        limits = json.loads(clients.http("GET", "/limits").body)
        own = [each["limit_bytes"] for each in limits if each["name"] == self.place["Bucket"]]
        return tags, s3.head_object(**self.place)["ContentLength"], own


class Notifications(Sample):
    """A bucket's notification configuration, and the events that it has sent to a queue.

    Each read uploads an object of its own, since only an event shows that the configuration works.
    """

    name = "s3-notifications"
    bucket = "promised-notifications"
    queue = "bucket-events"  # `Queues` lists the names that start with "promised".
    since = Objects.since

    def write(self, clients):
        s3 = client(clients, "s3")
        s3.create_bucket(Bucket=self.bucket)
        Queue(client(clients, "sqs"), self.queue)
        arn = f"arn:aws:sqs:us-east-1:000000000000:{self.queue}"
        rule = {"Id": SECRET, "QueueArn": arn, "Events": ["s3:ObjectCreated:*"]}
        s3.put_bucket_notification_configuration(
            Bucket=self.bucket, NotificationConfiguration={"QueueConfigurations": [rule]}
        )
        self.change(clients, -1)

    def change(self, clients, number):
        client(clients, "s3").put_object(Bucket=self.bucket, Key=f"{SECRET}/{number}")

    def read(self, clients):
        s3, place = client(clients, "s3"), {"Bucket": self.bucket}
        rules = s3.get_bucket_notification_configuration(**place)["QueueConfigurations"]
        s3.put_object(**place, Key=f"probes/{uuid4()}")
        keys = {entry["Key"] for entry in s3.list_objects_v2(**place)["Contents"]}
        announced = set()  # Events may be repeated, and come in any order.

        def each_upload_has_its_event():
            for _, (body, _) in peek(client(clients, "sqs"), self.queue)[2]:
                records = json.loads(body).get("Records", ())  # The test event has none.
                announced.update(record["s3"]["object"]["key"] for record in records)
            return keys <= announced

        wait_until(each_upload_has_its_event)
        return rules, sorted(name for name in announced if name.startswith(SECRET))


SAMPLES = [
    Items(),
    Indexes(),
    Transactions(),
    Stream(),
    DeletedStream(),
    TimeToLive(),
    AfterManyDrops(),
    Queues(),
    RetimedQueue(),
    FifoTopic(),
    Topics(),
    UnenforcedSettings(),
    Checkpoints(),
    WaitingEvents(),
    Objects(),
    PublicObjects(),
    Versions(),
    OpenUpload(),
    LimitedBucket(),
    Notifications(),
]


def is_refusal(error):
    is_of_aws = isinstance(error, ClientError)
    return is_of_aws and error.response["Error"]["Code"] in (
        "AccessDeniedException",
        "AccessDenied",
    )


@contextmanager
def eavesdrop(clients):
    heard = []
    yield heard
    db = client(clients)
    for table in db.list_tables()["TableNames"]:
        for ask in (db.describe_table, db.scan):
            try:
                heard.append(json.dumps(ask(TableName=table), default=repr).encode())
            except ClientError as refusal:
                heard.append(repr(refusal.response).encode())
    for sample in (Queues(), FifoTopic(), Topics(), Objects(), OpenUpload(), Notifications()):
        try:
            heard.append(repr(sample.read(clients)).encode())
        except ClientError as refusal:
            heard.append(repr(refusal.response).encode())
