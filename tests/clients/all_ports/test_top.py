"""An operator finds the hottest keys, what takes the space, and the steps of slow requests.

Under test: anel.cli.admin.top, anel.doors.http.inspection.top, anel.doors.kit.usage,
anel.doors.kit.console.table_survey, anel.doors.aws.usage, anel.doors.kafka.usage and
anel.doors.resp.console.usage.
"""

import json
from random import Random

import pytest
from click.testing import CliRunner
from msgspec.structs import replace
from redis import Redis

from anel.cli.commands import cli
from anel.security.permissions import Kind, table_path
from anel.testing import cluster
from anel.testing.cql import cql_session
from tests.kit import aws
from tests.kit.http import HttpClient
from tests.kit.kafka import Wire
from tests.kit.queues import Queue
from tests.process.kit.waiting import wait_until

TABLE = {
    "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
    "BillingMode": "PAY_PER_REQUEST",
}


def create_carts(session):
    replication = "{'class': 'SimpleStrategy', 'replication_factor': 3}"
    session.execute(f"CREATE KEYSPACE shop WITH replication = {replication}")
    session.set_keyspace("shop")
    session.execute("CREATE TABLE carts (shop text, n int, v text, PRIMARY KEY ((shop, n)))")


def skewed(count, seed):
    """Half of the numbers are 7, and the others are spread thinly."""
    random = Random(seed)
    return [7 if random.random() < 0.5 else random.randrange(1000) for _ in range(count)]


def top(node, *words):
    host, port = node.address("http")
    result = CliRunner().invoke(cli, ["top", "--contact", f"{host}:{port}", *words])
    assert result.exit_code == 0, result.output
    return result.output


@pytest.fixture
def ring(long_node_timeouts):
    with cluster(3, store="memory") as started:
        yield started


def test_with_a_skewed_load_it_names_the_hottest_key_of_redis_dynamodb_and_cql(ring):
    with Redis(*ring.nodes[0].address("resp"), db=2) as redis:
        pipeline = redis.pipeline(transaction=False)
        for number in skewed(1500, seed=1):
            pipeline.incr(f"user:{number}")
        pipeline.execute()
    dynamodb = aws.connect(ring.nodes[1].url("aws"))
    dynamodb.create_table(TableName="my-orders", **TABLE)
    for number in skewed(700, seed=2):
        dynamodb.get_item(TableName="my-orders", Key={"id": {"S": f"order {number}"}})
    with cql_session(ring) as session:
        create_carts(session)
        insert = session.prepare("INSERT INTO carts (shop, n, v) VALUES ('Lisboa', ?, 'v')")
        for future in [session.execute_async(insert, [n]) for n in skewed(1000, seed=3)]:
            future.result()

    firsts = {}
    for each in json.loads(top(ring.nodes[2], "--json"))["hottest"]:
        firsts.setdefault(each["kind"], (each["name"], each["key"], each["writes"] > 0))
    assert firsts["Redis"] == ("db2", "user:7", True)
    assert firsts["DynamoDB table"] == ("my-orders", "order 7", False)
    assert firsts["table"] == ("shop.carts", "Lisboa, 7", True)
    assert "user:7" in top(ring.nodes[2])


def test_keys_that_are_written_once_are_not_hot(ring):
    with Redis(*ring.nodes[0].address("resp")) as redis:
        pipeline = redis.pipeline(transaction=False)
        for number in range(300):
            pipeline.set(f"once:{number}", 1)
        pipeline.execute()
    assert "once:" not in top(ring.nodes[0], "--json", "--count", "50")


def test_it_says_which_tables_queues_topics_and_buckets_take_the_space(ring):
    node = ring.nodes[0]
    with Redis(*node.address("resp")) as redis:
        redis.mset({f"{{a}}{number}": b"v" * 1000 for number in range(1000)})
    s3, queue = aws.connect(node.url("aws"), "s3"), Queue(aws.connect(node.url("aws"), "sqs"))
    s3.create_bucket(Bucket="photos")
    for name in "abc":
        s3.put_object(Bucket="photos", Key=f"{name}/1", Body=b"x" * 100_000)
    queue.fill(["m" * 2000] * 100)
    with Wire(node.address("kafka")) as wire:
        topic = wire.create(partitions=2)
        wire.append(topic, *[b"x" * 5000] * 10, index=1)

    largest = json.loads(top(node, "--json"))["largest"][:4]
    assert [(each["kind"], each["name"], each["precision"]) for each in largest] == [
        ("Redis", "all databases", "about"),
        ("bucket", "photos", "exact"),
        ("queue", queue.name, "about"),
        ("topic", topic, "exact"),
    ]
    sizes = [each["bytes"] for each in largest]
    assert sizes == pytest.approx([1_000_000, 300_000, 200_000, 50_000], rel=0.2)


def test_a_role_sees_only_the_names_that_it_may_read(long_node_timeouts):
    with cluster(1, store="memory", roles={"root": "secret"}) as ring:
        (node,), root = ring.nodes, ("root", "secret")
        with Wire(node.address("kafka"), root) as wire:
            for name in ("mine", "other"):
                wire.create(name)
                for _ in range(320):
                    wire.append(name, b"x")
        with Redis(*node.address("resp"), username="root", password="secret") as redis:
            for _ in range(320):
                redis.set("other", 1)

        def add_role():
            roles = node.server.node.roles
            role = replace(roles.get("root"), name="app", is_superuser=False, permissions={})
            role = role.granted(Kind.KAFKA_TOPIC.path("mine"), "SELECT")
            roles.take({"app": role.granted(table_path("shop", "carts"), "SELECT")})

        ring.call(add_role)
        for route, field in (("/top", "hottest"), ("/space", "largest")):
            everything = HttpClient(node, root).get(route)[field]
            assert {"Redis", "topic"} <= {each["kind"] for each in everything}
            assert "other" in {each["name"] for each in everything}
            allowed = HttpClient(node, ("app", "secret")).get(route)[field]
            assert {each["name"] for each in allowed} == {"mine"}
        assert HttpClient(node, root).send("GET", "/top", minutes="61")[0] == 400


def test_slow_requests_have_their_steps_although_nobody_was_watching(ring):
    node = ring.nodes[1]
    dynamodb = aws.connect(node.url("aws"))
    dynamodb.create_table(TableName="orders", **TABLE)
    with (
        cql_session(ring) as session,
        Redis(*node.address("resp")) as redis,
        Wire(node.address("kafka")) as wire,
    ):
        create_carts(session)
        topic = wire.create()
        wait_until(lambda: redis.set("k", "v"))

        def call_everything_slow():
            for each in ring.nodes:
                for door in ("resp", "cql", "aws", "kafka"):
                    each.server.running.activity.meter(door).forget_slow()
                    each.server.running.activity.meter(door).slow_ns = 0

        ring.call(call_everything_slow)
        redis.set("k", "v")
        redis.get("k")
        dynamodb.put_item(TableName="orders", Item={"id": {"S": "1"}})
        wire.append(topic, b"x")
        session.execute("INSERT INTO carts (shop, n, v) VALUES ('a', 1, 'v')")
        session.execute("SELECT * FROM carts WHERE shop = 'a' AND n = 1")

    http = HttpClient(node)
    slowest = http.get("/requests", kind="slowest")["requests"]
    for operation in ("SET", "GET", "PutItem", "Produce", "INSERT", "SELECT"):
        request = next(
            each
            for each in slowest
            if each["operation"] == operation and "system" not in each["target"]
        )
        assert request["has_steps"], request
        first, *steps, last = http.get("/requests", id=request["id"])["steps"]
        assert (first["kind"], last["kind"]) == ("request", "reply")
        assert steps
