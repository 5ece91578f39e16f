"""A client of every port of one node, and a table, queue, topic or bucket for each to write to."""

from contextlib import closing
from urllib.request import ProxyHandler, Request, build_opener

from redis import Redis

from tests.clients.kit.cql_target import CqlTarget
from tests.kit.aws import attribute_definitions, connect, key_schema
from tests.kit.kafka import Wire


class Ports:
    def __init__(self, up, node, stack):
        self.connect(up, node, stack)
        self.cql.execute(
            "CREATE KEYSPACE shop WITH replication = "
            "{'class': 'SimpleStrategy', 'replication_factor': 3}"
        )
        self.cql.execute("CREATE TABLE shop.notes (id text PRIMARY KEY)")
        self.dynamodb.create_table(
            TableName="notes",
            KeySchema=key_schema("id"),
            AttributeDefinitions=attribute_definitions(id="S"),
            BillingMode="PAY_PER_REQUEST",
        )
        self.s3.create_bucket(Bucket="notes")
        self.queue = self.sqs.create_queue(QueueName="notes")["QueueUrl"]
        self.fan = self.sns.create_topic(Name="notes")["TopicArn"]
        self.sns.subscribe(
            TopicArn=self.fan,
            Protocol="sqs",
            Endpoint=self.fan.replace(":sns:", ":sqs:"),
            Attributes={"RawMessageDelivery": "true"},
        )
        self.topic = self.kafka.create()

    def connect(self, up, node, stack):
        """Open new clients, which `stack` closes."""

        def address(door):
            return "127.0.0.1", up.port(node, door)

        self.redis = stack.enter_context(Redis(*address("resp"), retry=None, socket_timeout=60))
        self.cql = stack.enter_context(CqlTarget([address("cql")], 3, None).session())
        self.kafka = stack.enter_context(Wire(address("kafka")))
        self.dynamodb, self.sqs, self.sns, self.s3 = (
            stack.enter_context(closing(connect("http://{}:{}".format(*address("aws")), name)))
            for name in ("dynamodb", "sqs", "sns", "s3")
        )
        self._http = "http://{}:{}".format(*address("http"))

    def http(self, method, path, body=None):
        request = Request(self._http + path, body, method=method)
        with build_opener(ProxyHandler({})).open(request, timeout=60) as response:
            return response.read()
