"""Numbered things of every protocol. Each kind has a writer, and a reader of those that are whole."""

import re
from contextlib import closing, suppress
from hashlib import shake_128
from http.client import HTTPConnection

import botocore.session
import redis
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from redis.backoff import NoBackoff
from redis.retry import Retry

from anel.doors.cql.protocol import wire
from anel.doors.kafka.errors import KafkaError
from tests.kit.kafka import Wire, checked
from tests.process.kit.cql_connection import CqlConnection


class CqlError(Exception):
    """The node has answered a statement with an error."""


ERRORS = (OSError, BotoCoreError, ClientError, CqlError, KafkaError, redis.RedisError)
BUCKET, TABLE, QUEUE = {"Bucket": "things"}, {"TableName": "things"}, {"QueueUrl": "things"}


def body(number, size=70_000):
    """Return bytes that are enough for a part file, or for a blob file."""
    return shake_128(b"%d" % number).digest(size)


def name(number):
    return f"n{number:06}n"


def _named_in(reply):
    return [int(each) for each in re.findall(r"n(\d{6})n", repr(reply))]


def _whole(listing, read):
    return [it if read(name(it)) == body(it) else -it for it in _named_in(listing)]


class Things:
    """The clients of one node. None retries, and none has a thread, which a fork would lose."""

    def __init__(self, addresses):
        self._addresses = addresses
        session, config = botocore.session.Session(), Config(retries={"total_max_attempts": 1})
        url = "http://{}:{}".format(*addresses["aws"])
        self.s3, self._db, self._sqs = s3, db, sqs = [
            session.create_client(each, "us-east-1", endpoint_url=url, config=config)
            for each in ("s3", "dynamodb", "sqs")
        ]
        self._kinds = {
            "list": (
                lambda it: self.redis("RPUSH", "list", name(it)),
                lambda: _named_in(self.redis("LRANGE", "list", 0, -1)),
            ),
            "string": (
                lambda it: self.redis("SET", name(it), body(it)),
                lambda: _whole(self.redis("KEYS", "n*"), lambda key: self.redis("GET", key)),
            ),
            "row": (
                lambda it: self._cql(f"INSERT INTO s.t (k) VALUES ('{name(it)}')"),
                lambda: _named_in(self._cql("SELECT k FROM s.t")),
            ),
            "item": (
                lambda it: db.put_item(**TABLE, Item={"k": {"S": name(it)}}),
                lambda: _named_in(db.scan(**TABLE)),
            ),
            "object": (
                lambda it: s3.put_object(**BUCKET, Key=name(it), Body=body(it)),
                lambda: _whole(
                    s3.list_objects_v2(**BUCKET),
                    lambda key: s3.get_object(**BUCKET, Key=key)["Body"].read(),
                ),
            ),
            "message": (
                lambda it: sqs.send_message(**QUEUE, MessageBody=name(it)),
                lambda: _named_in(
                    sqs.receive_message(**QUEUE, MaxNumberOfMessages=10, VisibilityTimeout=0)
                ),
            ),
            "record": (
                lambda it: self._kafka(Wire.append, name(it).encode()),
                lambda: _named_in(bytes(checked(self._kafka(Wire.fetch, 0))["records"])),
            ),
        }

    def redis(self, *words, database=0):
        with redis.Redis(
            *self._addresses["resp"], database, retry=Retry(NoBackoff(), 0)
        ) as link:
            return link.execute_command(*words)

    def _cql(self, text):
        with CqlConnection(self._addresses["cql"]) as link:
            answer = link.query(text)
        if answer.opcode == wire.ERROR:
            raise CqlError(answer.error)
        return answer.body

    def _kafka(self, request, *arguments):
        with Wire(self._addresses["kafka"]) as link:
            return request(link, "things", *arguments)

    def is_ready(self):
        with suppress(OSError), closing(HTTPConnection(*self._addresses["http"])) as link:
            link.request("GET", "/readyz")
            return link.getresponse().status == 200
        return False

    def create(self):
        replication = {"class": "SimpleStrategy", "replication_factor": 1}
        self._cql(f"CREATE KEYSPACE s WITH replication = {replication}")
        self._cql("CREATE TABLE s.t (k text PRIMARY KEY)")
        self._db.create_table(
            **TABLE,
            BillingMode="PAY_PER_REQUEST",
            KeySchema=[{"AttributeName": "k", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "k", "AttributeType": "S"}],
        )
        self._sqs.create_queue(QueueName="things")
        self.s3.create_bucket(**BUCKET)
        self._kafka(Wire.create)

    def write(self, number, *, may_fail=False):
        """Write one thing of every kind; return those that were not acknowledged."""
        unsure = set()
        for kind, (write, _) in self._kinds.items():
            try:
                write(number)
            except ERRORS:
                if not may_fail:
                    raise
                unsure.add((kind, number))
        return unsure

    def check(self, last, unsure=(), *, may_fail=False):
        """Assert that the node has exactly the things from 1 to `last`."""
        for kind, (_, read) in self._kinds.items():
            with suppress(*ERRORS * may_fail):
                found = sorted(it for it in read() if (kind, it) not in unsure)
                wanted = [it for it in range(1, last + 1) if (kind, it) not in unsure]
                assert found == wanted, f"data: the {kind}s are {found}"
