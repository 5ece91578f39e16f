"""Data of every protocol that expires soon after a storm, and would at once by a wrong clock.

Each kind has three methods: `create` writes the data, `use` sends a write that must leave it in
place, and `is_present` reads it. They raise `WrongReplyError` if a request fails.
"""

from anel.doors.kafka.apis.offsets import LIST_OFFSETS
from anel.doors.kafka.apis.produce import PRODUCE
from anel.doors.kafka.apis.topics import CREATE_TOPICS
from anel.simulation.workloads.kafka_wire import batch_of
from bench.ageing.clients import WrongReplyError

LIFETIME_S = 120  # Longer than a storm.
KEYS = "abcd"  # Enough to reach most groups of five nodes.


class RedisKeys:
    def create(self, clients):
        for key in KEYS:
            clients.redis(("RPUSH", key, "first"), ("EXPIRE", key, LIFETIME_S))
        clients.redis(("HSETEX", "hash", "EX", LIFETIME_S, "FIELDS", 1, "field", "first"))

    def use(self, clients, random):
        key, other = random.sample(KEYS, 2)
        pipelines = (
            [("RPUSH", key, "later")],
            [("EXPIRE", key, LIFETIME_S)],
            [("HEXPIRE", "hash", LIFETIME_S, "FIELDS", 1, "field")],
            [("MULTI",), ("RPUSH", key, "later"), ("EXPIRE", other, LIFETIME_S), ("EXEC",)],
        )
        clients.redis(*random.choice(pipelines))

    def is_present(self, clients):
        reads = [("HGET", "hash", "field"), *(("LINDEX", key, 0) for key in KEYS)]
        return all(clients.redis(read) == "first" for read in reads)


class SerialRow:
    def create(self, clients):
        replication = "{'class': 'SimpleStrategy', 'replication_factor': 3}"
        clients.cql(f"CREATE KEYSPACE shop WITH replication = {replication}")
        clients.cql("CREATE TABLE shop.carts (id int PRIMARY KEY, v text) WITH serial = true")
        self.use(clients, None)

    def use(self, clients, _):
        clients.cql(f"UPDATE shop.carts USING TTL {LIFETIME_S} SET v = 'first' WHERE id = 0")

    def is_present(self, clients):
        return b"first" in clients.cql("SELECT v FROM shop.carts WHERE id = 0")


class DynamoDbItems:
    def create(self, clients):
        self._call(
            clients,
            "CreateTable",
            BillingMode="PAY_PER_REQUEST",
            KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
        )
        enabled = {"Enabled": True, "AttributeName": "ends"}
        self._call(clients, "UpdateTimeToLive", TimeToLiveSpecification=enabled)
        ends = {"N": str(clients.now_ms() // 1000 + LIFETIME_S)}
        for key in KEYS:
            self._call(clients, "PutItem", Item={"id": {"S": key}, "ends": ends})

    def use(self, clients, random):
        self._call(
            clients,
            "UpdateItem",
            Key={"id": {"S": random.choice(KEYS)}},
            UpdateExpression="ADD visits :one",
            ExpressionAttributeValues={":one": {"N": "1"}},
        )

    def is_present(self, clients):
        for key in KEYS:
            reply = self._call(clients, "GetItem", Key={"id": {"S": key}}, ConsistentRead=True)
            if "ends" not in reply.get("Item", ()):
                return False
        return True

    def _call(self, clients, operation, **request):
        return clients.aws("dynamodb", operation, TableName="sessions", **request)


class SqsMessage:
    def create(self, clients):
        settings = {"MessageRetentionPeriod": str(LIFETIME_S)}
        self._queue = clients.aws("sqs", "CreateQueue", QueueName="orders", Attributes=settings)
        clients.aws("sqs", "SendMessage", **self._queue, MessageBody="first")

    def use(self, clients, _):
        clients.aws("sqs", "ReceiveMessage", **self._queue, VisibilityTimeout=1)

    def is_present(self, clients):
        names = ["ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible"]
        reply = clients.aws("sqs", "GetQueueAttributes", **self._queue, AttributeNames=names)
        return sum(map(int, reply["Attributes"].values())) == 1


class S3Object:
    _BODY = b"first" * 4_000
    _RULES = (
        b"<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>"
        b"<Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>"
    )

    def create(self, clients):
        clients.s3("PUT", "/exports")
        clients.s3("PUT", "/exports?lifecycle", self._RULES)
        clients.s3("PUT", "/exports/first", self._BODY)

    def use(self, clients, _):
        clients.s3("PUT", "/exports/later", b"later")

    def is_present(self, clients):
        try:
            return clients.s3("GET", "/exports/first") == self._BODY
        except WrongReplyError as error:
            if "NoSuchKey" in str(error):
                return False
            raise


class KafkaRecord:
    def create(self, clients):
        topic = {
            "name": "events",
            "wanted_partitions": 1,
            "wanted_replication_factor": -1,
            "settings": [{"name": "retention.ms", "value": str(1000 * LIFETIME_S)}],
        }
        clients.kafka(CREATE_TOPICS, topics=[topic], timeout_ms=30_000)
        self.use(clients, None)

    def use(self, clients, _):
        batch = batch_of(["record"], (-1, -1), -1, is_transactional=False)
        clients.kafka(PRODUCE, acks=-1, timeout_ms=30_000, topics=self._topics(records=batch))

    def is_present(self, clients):
        earliest = clients.kafka(LIST_OFFSETS, topics=self._topics(wanted_timestamp=-2))
        return earliest["topics"][0]["partitions"][0]["offset"] == 0

    def _topics(self, **fields):
        return [{"name": "events", "partitions": [{"index": 0, **fields}]}]


KINDS = (RedisKeys, SerialRow, DynamoDbItems, SqsMessage, S3Object, KafkaRecord)
