"""A lone node with every sample, and with enough other data that things span several blocks."""

from pathlib import Path
from random import Random

from tests.acceptance.ring import FUNCTIONS, Ring, change
from tests.acceptance.sample import samples
from tests.acceptance.samples.aws import client
from tests.acceptance.samples.kafka import wire
from tests.clients.s3.kit.versioning import set_versioning
from tests.kit.kafka import checked
from tests.kit.kafka_groups import Producer, read_committed

QUEUES = "bulk", "bulk.fifo"
_WRITES = (
    150,
    40,
    10,
)  # In each run of the node. The last one is killed, and leaves a commit log.


def make(data: Path) -> None:
    """Create the stopped node."""
    for round_, count in enumerate(_WRITES):
        with Ring(data, 1, *FUNCTIONS) as ring, ring.clients() as clients:
            if not round_:
                _create(clients)
            # The samples that are left out keep their leaves clean, and so their hashes.
            for sample in samples()[:: max(1, 3 * round_ - 2)]:
                change(sample, clients) if round_ else sample.write(clients)
            _write(clients, Random(round_), count)
            if round_ == len(_WRITES) - 1:
                ring.kill(0)


def _create(clients):
    for keyspace in (
        "bulk",
        "promises",
        "changes",
    ):  # The samples would ask for three replicas.
        replication = {"class": "SimpleStrategy", "replication_factor": 1}
        clients.cql.execute(f"CREATE KEYSPACE {keyspace} WITH replication = {replication}")
    clients.cql.execute("CREATE TABLE bulk.wide (p int, c int, v blob, PRIMARY KEY (p, c))")
    client(clients, "sqs").create_queue(QueueName=QUEUES[0])
    fifo = {"FifoQueue": "true", "ContentBasedDeduplication": "true"}
    client(clients, "sqs").create_queue(QueueName=QUEUES[1], Attributes=fifo)
    client(clients, "s3").create_bucket(Bucket="bulk")
    set_versioning(client(clients, "s3"), "bulk", "Enabled")
    wire(clients).create("bulk", retention_ms=-1)


def _write(clients, draw, count):
    """Write, overwrite and delete."""
    s3, sqs, kafka = client(clients, "s3"), client(clients, "sqs"), wire(clients)
    producer = Producer(kafka, "bulk").init()
    for number in range(count):
        key, value = draw.randrange(150), draw.randbytes(100)
        redis = clients.redis(9 * (key % 2)).pipeline(transaction=False)
        redis.set(f"bulk{key}", value).hset(f"bulk-hash{key % 4}", key, value)
        redis.xadd("bulk-stream", {"v": value}).execute()
        clients.cql.execute(
            "INSERT INTO bulk.wide (p, c, v) VALUES (%s, %s, %s)", (key % 9, key, value)
        )
        producer.write("bulk", value[:50].hex().encode())
        if number % 2:
            s3.put_object(Bucket="bulk", Key=f"k{key % 25}", Body=value)
        if number % 5 == 4:
            checked(producer.end(commits=draw.random() < 0.7))
        if number % 10 == 9:
            clients.redis().delete(f"bulk{draw.randrange(150)}")
            clients.cql.execute(
                "DELETE FROM bulk.wide WHERE p = %s AND c < %s", (key % 9, key // 2)
            )
            s3.delete_object(Bucket="bulk", Key=f"k{draw.randrange(25)}")
            for queue in QUEUES:
                entries = [
                    {
                        "Id": str(at),
                        "MessageBody": draw.randbytes(50).hex(),
                        "MessageGroupId": str(at % 3),
                    }
                    for at in range(10)
                ]
                sqs.send_message_batch(QueueUrl=queue, Entries=entries)
                _consume(sqs, queue, 1)
    clients.redis().set(f"bulk-blob{count}", draw.randbytes(70_000))
    s3.put_object(Bucket="bulk", Key="large", Body=draw.randbytes(300_000))


def _consume(sqs, queue, count):
    found = sqs.receive_message(QueueUrl=queue, MaxNumberOfMessages=count).get("Messages", [])
    if found:
        entries = [
            {"Id": it["MessageId"], "ReceiptHandle": it["ReceiptHandle"]} for it in found
        ]
        assert not sqs.delete_message_batch(QueueUrl=queue, Entries=entries).get("Failed")
    return [each["Body"] for each in found]


def use(clients, things):
    """Check that clients get the things that a salvaged store has, and can go on writing."""
    s3, sqs, kafka = client(clients, "s3"), client(clients, "sqs"), wire(clients)
    for redis in map(clients.redis, (0, 1, 9)):
        assert all(redis.dump(key) for key in redis.scan_iter())
    for bucket in (each["Name"] for each in s3.list_buckets()["Buckets"]):
        for each in s3.list_objects_v2(Bucket=bucket).get("Contents", ()):
            assert (
                len(s3.get_object(Bucket=bucket, Key=each["Key"])["Body"].read())
                == each["Size"]
            )
    for queue in QUEUES:
        own = [
            it for id_, it in things.items() if id_[:2] == ("anel_aws.queues", queue.encode())
        ]
        received = []
        while own and (bodies := _consume(sqs, queue, 10)):
            received += bodies
        assert sorted(received) == sorted(each.content[0].body for each in own[1:])
    for id_ in things:
        if id_[0] == "anel_kafka.topics" and isinstance(topic := id_[2], str):
            kafka.read(topic)
            if topic == "bulk":
                read_committed(kafka, topic, kafka.bounds(topic)[0])
            kafka.append(topic, (b"after", b"the salvage"))
    clients.cql.execute("CREATE TABLE bulk.later (p int PRIMARY KEY)")
    assert clients.redis().eval("return redis.call('INCR', KEYS[1])", 1, "bulk-later") == 1
