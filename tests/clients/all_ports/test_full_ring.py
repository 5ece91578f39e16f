"""Each port refuses a write on a full ring with the error that its clients expect."""

from contextlib import closing, contextmanager
from functools import partial
from unittest import mock

import pytest
from botocore.exceptions import ClientError
from cassandra import InvalidRequest, WriteFailure
from redis import Redis
from redis.exceptions import OutOfMemoryError

from anel.doors.kafka.apis.produce import PRODUCE
from anel.doors.kafka.errors import Code
from anel.limits import DISK_HEADROOM_BYTES
from tests.clients.s3.kit.raw import post_form, send
from tests.kit import aws
from tests.kit.kafka import Wire, batch, first_partition, on_partition
from tests.kit.queues import Queue
from tests.process.kit.waiting import wait_until

LARGE = bytes(3 << 20)  # It is stored as parts.


@contextmanager
def full(ring):
    def wait_for(count):
        wait_until(lambda: all(len(node.replica.room.full) == count for node in nodes))

    nodes = [each.server.node for each in ring.nodes]
    store = type(nodes[0].store)
    with mock.patch.object(store, "free_bytes", return_value=DISK_HEADROOM_BYTES * 3 // 4):
        wait_for(len(nodes))
        yield
    wait_for(0)


def connect(ring, service):
    return closing(aws.connect(ring.nodes[0].url("aws"), service))


def refusals(calls):
    """Return the code and the status with which each request to AWS's port fails."""

    def refusal(call):
        try:
            return call()
        except ClientError as error:
            response = error.response
            return response["Error"]["Code"], response["ResponseMetadata"]["HTTPStatusCode"]

    return {name: refusal(call) for name, call in calls.items()}


def assert_refused(ring, **calls):
    with full(ring):
        assert refusals(calls) == dict.fromkeys(calls, ("InsufficientStorage", 507))


def test_redis_answers_oom(ring):
    commands = (
        *("SET a 1", "MSET a 1 b 2 c 3", "COPY kept b", "SUNIONSTORE a members others"),
        *("XADD a * field 1", "EVAL return(redis.call('MSET','a',1,'b',2)) 2 a b"),
    )
    with Redis(*ring.nodes[0].address(), socket_timeout=60) as client:
        client.set("kept", 1)
        client.sadd("members", 1)
        with full(ring):
            for command in commands:
                with pytest.raises(OutOfMemoryError, match="Q12"):
                    client.execute_command(*command.split())
            with pytest.raises(OutOfMemoryError, match="Q12"):
                client.pipeline().set("a", 1).set("b", 2).execute()
        assert client.exists("a", "b", "c") == 0


def test_cql_answers_with_an_invalid_request(ring, session):
    session.execute("CREATE TABLE notes (k int PRIMARY KEY, v int)")
    session.execute("CREATE TABLE counts (k int PRIMARY KEY, n counter)")
    put, count = (
        "INSERT INTO notes (k, v) VALUES ({}, 1)",
        "UPDATE counts SET n = n + 1 WHERE k = {}",
    )
    puts, counts = (" ".join(map(each.format, range(8))) for each in (put, count))
    with full(ring):
        for statement in (
            *(put.format(1), put.format(1) + " IF NOT EXISTS", count.format(1)),
            "UPDATE notes SET v = 1 WHERE k IN (1, 2, 3)",
            f"BEGIN BATCH {puts} APPLY BATCH",
            f"BEGIN UNLOGGED BATCH {puts} APPLY BATCH",
            f"BEGIN COUNTER BATCH {counts} APPLY BATCH",
        ):
            with pytest.raises(InvalidRequest, match="disks are full, so nothing was done"):
                session.execute(statement)
    assert not [
        *session.execute("SELECT * FROM notes"),
        *session.execute("SELECT * FROM counts"),
    ]


def test_a_cql_batch_that_was_partly_written_says_so(ring, session):
    session.execute("CREATE TABLE locks (k int PRIMARY KEY, v int) WITH serial = true")
    session.execute("INSERT INTO locks (k, v) VALUES (1, 1)")
    with full(ring), pytest.raises(WriteFailure, match=r"disks are full.* were written"):
        session.execute(
            "BEGIN UNLOGGED BATCH DELETE FROM locks WHERE k = 1 "
            "INSERT INTO locks (k, v) VALUES (2, 2) APPLY BATCH"
        )
    assert not list(session.execute("SELECT * FROM locks"))


def test_dynamodb_answers_507(ring):
    with connect(ring, "dynamodb") as db:
        table, items = aws.create_table(db), [{"p": {"S": name}} for name in "abc"]
        puts = [{"PutRequest": {"Item": item}} for item in items]
        actions = [{"Put": {"TableName": table, "Item": item}} for item in items]
        statement = {"Statement": f"INSERT INTO {table} VALUE {{'p': 'a'}}"}
        assert_refused(
            ring,
            put=partial(db.put_item, TableName=table, Item=items[0]),
            update=partial(db.update_item, TableName=table, Key=items[0]),
            batch=partial(db.batch_write_item, RequestItems={table: puts}),
            transaction=partial(db.transact_write_items, TransactItems=actions),
            statement=partial(db.execute_statement, **statement),
            all_statements=partial(db.execute_transaction, TransactStatements=[statement]),
        )
        assert db.scan(TableName=table, ConsistentRead=True)["Items"] == []


def test_a_batch_that_was_partly_written_returns_the_rest(ring):
    with connect(ring, "dynamodb") as db:
        table, old, new = aws.create_table(db), {"p": {"S": "old"}}, {"p": {"S": "new"}}
        db.put_item(TableName=table, Item=old)
        put, deletion = {"PutRequest": {"Item": new}}, {"DeleteRequest": {"Key": old}}
        statement = {"Statement": f"INSERT INTO {table} VALUE {{'p': 'new'}}"}
        with full(ring):
            answer = db.batch_write_item(RequestItems={table: [put, deletion]})
            [response] = db.batch_execute_statement(Statements=[statement])["Responses"]
        assert response["Error"]["Code"] == "InsufficientStorage"
        assert answer["UnprocessedItems"] == {table: [put]}
        assert db.scan(TableName=table, ConsistentRead=True)["Items"] == []


def test_sqs_and_sns_answer_507(ring):
    with connect(ring, "sqs") as sqs, connect(ring, "sns") as sns:
        queues, fifo = [Queue(sqs), Queue(sqs)], Queue(sqs, fifo=True)
        topic = sns.create_topic(Name="news")["TopicArn"]
        ordered = sns.create_topic(Name="news.fifo", Attributes={"FifoTopic": "true"})[
            "TopicArn"
        ]
        for arn, queue in ((topic, queues[0]), (topic, queues[1]), (ordered, fifo)):
            sns.subscribe(TopicArn=arn, Protocol="sqs", Endpoint=queue.arn)
        entries = [{"Id": name, "Message": name} for name in "ab"]
        ids = {"MessageGroupId": "group", "MessageDeduplicationId": "first"}
        publish_in_order = partial(sns.publish, TopicArn=ordered, Message="a", **ids)
        assert_refused(
            ring,
            send=partial(queues[0].send, "a"),
            send_batch=partial(queues[0].fill, ["a", "b"]),
            publish=partial(sns.publish, TopicArn=topic, Message="a"),
            publish_batch=partial(
                sns.publish_batch, TopicArn=topic, PublishBatchRequestEntries=entries
            ),
            publish_in_order=publish_in_order,
        )
        publish_in_order()  # The refused one does not make this a duplicate.
        assert [len(queue.bodies()) for queue in (*queues, fifo)] == [0, 0, 1]


def test_s3_answers_507(ring):
    with connect(ring, "s3") as s3:
        s3.create_bucket(Bucket="full")
        s3.put_object(Bucket="full", Key="kept", Body=LARGE)
        place = {"Bucket": "full", "Key": "new"}
        part = place | {"UploadId": s3.create_multipart_upload(**place)["UploadId"]}

        def post():
            reply = post_form(s3.generate_presigned_post("full", "new"), b"x")
            return reply.code, reply.status

        assert_refused(
            ring,
            small=partial(s3.put_object, **place, Body=b"x"),
            large=partial(s3.put_object, **place, Body=LARGE),
            form=post,
            copy=partial(s3.copy_object, **place, CopySource="full/kept"),
            upload=partial(s3.create_multipart_upload, **place),
            part=partial(s3.upload_part, **part, PartNumber=1, Body=LARGE),
            copied_part=partial(
                s3.upload_part_copy, **part, PartNumber=1, CopySource="full/kept"
            ),
        )
        assert s3.list_objects_v2(Bucket="full")["KeyCount"] == 1


def test_http_answers_507(ring):
    urls = [ring.nodes[0].url("http") + path for path in ("/files/note", "/kv/carts/ana")]
    assert [send("PUT", url, b"first").status < 300 for url in urls] == [True, True]
    with full(ring):
        assert [send("PUT", f"{url}2", b"second").status for url in urls] == [507, 507]


def test_kafka_answers_with_a_storage_error_and_keeps_a_producers_order(ring):
    first, second = (batch(b"value", producer=(7, 0, sequence)) for sequence in range(2))
    with Wire(ring.nodes[0].address("kafka")) as wire:
        topic = wire.create()
        with full(ring):
            for data in (first, batch(LARGE[:900_000])):
                assert wire.produce(topic, data)["error_code"] == Code.KAFKA_STORAGE_ERROR
            topics = on_partition(topic, records=batch(b"value"))
            old = wire.ask(PRODUCE, 3, acks=-1, timeout_ms=30_000, topics=topics)
            assert first_partition(old)["error_code"] == Code.NOT_LEADER_OR_FOLLOWER
        assert wire.produce(topic, second)["error_code"] == Code.REQUEST_TIMED_OUT
        assert [wire.produce(topic, each)["base_offset"] for each in (first, second)] == [0, 1]
