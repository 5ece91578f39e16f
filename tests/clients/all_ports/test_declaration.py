"""Under test: what a node's settings declare exists for real clients, and what was revoked does not."""

import json
import tomllib
from base64 import b64encode
from contextlib import closing, contextmanager
from functools import partial
from types import SimpleNamespace

import boto3
import pytest
import redis
from botocore.config import Config
from botocore.exceptions import ClientError
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile
from cassandra.policies import DCAwareRoundRobinPolicy
from confluent_kafka.admin import AdminClient, ConfigResource
from msgspec.structs import replace

from anel.config import check
from anel.runtime.declared import creator
from anel.testing.local_ring import LocalRing
from tests.clients.kit.redis_client import redis_client
from tests.process.kit.live_ring import PATIENT_NODES, started
from tests.process.kit.waiting import wait_until

ROLES = """
[role.default]
superuser = true
password = "top secret"
access_key.minioadmin.secret = "minioadmin"

[role.readers]
login = false
grants."s3-bucket:pho*" = ["select"]

[role.app]
password = "app secret"
member_of = ["readers"]
access_key.APP.secret = "first"
grants = {"s3-bucket:photos" = ["MODIFY"], "queue:jobs" = ["ALL"]}
"""
EVERYTHING = f'''
buckets = ["photos"]
queues = ["dead", "orders.fifo"]
kafka_topics = ["clicks:3"]
dynamodb_tables = ["carts:user:item"]
cql = """
CREATE KEYSPACE shop WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': 3}};
USE shop;  -- A comment; with a semicolon.
CREATE TYPE size (width int);
CREATE TABLE lamps (id int PRIMARY KEY, colour text, size frozen<size>) WITH comment = 'a;b';
CREATE INDEX ON lamps (colour);
"""
queue.jobs = {{dead_letter_queue = "dead", max_receives = 3, attributes.VisibilityTimeout = 7}}
sns_topic.news.subscription.jobs = {{RawMessageDelivery = true, FilterPolicy.kind = ["lamp"]}}
kafka_topic.state.settings."cleanup.policy" = "compact"

[dynamodb_table.counts]
AttributeDefinitions = [{{AttributeName = "id", AttributeType = "N"}}]
KeySchema = [{{AttributeName = "id", KeyType = "HASH"}}]
StreamSpecification = {{StreamEnabled = true, StreamViewType = "NEW_IMAGE"}}

[role.clerk]
password = "clerk secret"
grants."shop.lamps" = ["SELECT", "MODIFY"]
{ROLES}
'''
ROOT_KEY, APP_KEY = ("minioadmin", "minioadmin"), ("APP", "first")
SESSION = boto3.Session(region_name="us-east-1")


def declare(text):
    return check({"declare": tomllib.loads(text)}, {}).declare


class DeclaredRing(LocalRing):
    """A ring that demands passwords, and whose nodes start at once with one declaration."""

    def __init__(self, nodes, text, folder):
        (folder / "keys").write_bytes(b64encode(bytes(32)))
        self._own = {"declare": declare(text), "encryption_keys": str(folder / "keys")}
        super().__init__(nodes, replication=nodes)

    def _make(self, config):
        return super()._make(replace(config, passwords="required", **self._own))


def restart(node, text=None):
    node.kill()
    if text is not None:
        node.server.config = replace(node.server.config, declare=declare(text))
    node.start()
    wait_until(lambda: "declared" not in node.server.waits_for)


def aws(node, service, key=ROOT_KEY):
    config = Config(proxies={}, retries={"total_max_attempts": 1})
    login = {"aws_access_key_id": key[0], "aws_secret_access_key": key[1]}
    return closing(
        SESSION.client(service, endpoint_url=node.url("aws"), config=config, **login)
    )


def buckets(node):
    with aws(node, "s3") as s3:
        return [each["Name"] for each in s3.list_buckets()["Buckets"]]


def role(node, *words):
    """Do what `anel role` does."""
    order = dict(zip(words[::2], words[1::2], strict=True))
    answers = []
    orders = node.server._role_orders()
    node._call(partial(orders.take, json.dumps(order).encode(), answers.append))
    return json.loads(wait_until(lambda: answers)[0])


def roles(node):
    return {each["name"]: each for each in role(node, "do", "list")["roles"]}


@contextmanager
def cql(node, user, password):
    with Cluster(
        [node.address("cql")],
        protocol_version=5,
        auth_provider=PlainTextAuthProvider(user, password),
        execution_profiles={
            EXEC_PROFILE_DEFAULT: ExecutionProfile(DCAwareRoundRobinPolicy("datacenter1"))
        },
    ) as cluster:
        yield cluster.connect()


@pytest.fixture(scope="module", params=[1, 3])
def full(request, tmp_path_factory):
    text = EVERYTHING.replace("factor': 3", f"factor': {request.param}")
    with DeclaredRing(request.param, text, tmp_path_factory.mktemp("declared")) as ring:
        wait_until(lambda: not any(node.server.waits_for for node in ring.nodes))
        yield ring


def test_aws_clients_use_what_is_declared_with_the_given_keys(full):
    node = full.nodes[-1]
    with aws(node, "s3", APP_KEY) as s3, aws(node, "s3", ("APP", "wrong")) as stranger:
        s3.put_object(Bucket="photos", Key="a", Body=b"lamp")
        assert s3.get_object(Bucket="photos", Key="a")["Body"].read() == b"lamp"
        with pytest.raises(ClientError, match="AccessDenied"):
            s3.delete_bucket(Bucket="photos")
        with pytest.raises(ClientError):
            stranger.get_object(Bucket="photos", Key="a")
    with aws(node, "sns") as sns, aws(node, "sqs", APP_KEY) as sqs:
        for kind in ("chair", "lamp"):
            attributes = {"kind": {"DataType": "String", "StringValue": kind}}
            arn = "arn:aws:sns:us-east-1:000000000000:news"
            sns.publish(TopicArn=arn, Message=kind, MessageAttributes=attributes)
        url = sqs.get_queue_url(QueueName="jobs")["QueueUrl"]
        messages = sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10)["Messages"]
        assert [each["Body"] for each in messages] == ["lamp"]
        found = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]
        assert found["VisibilityTimeout"] == "7"
        assert json.loads(found["RedrivePolicy"])["maxReceiveCount"] == 3
    with aws(node, "sqs") as sqs, aws(node, "dynamodb") as dynamodb:
        sqs.send_message(
            QueueUrl="orders.fifo",
            MessageBody="a",
            MessageGroupId="g",
            MessageDeduplicationId="1",
        )
        dynamodb.put_item(TableName="carts", Item={"user": {"S": "a"}, "item": {"S": "b"}})
        assert "LatestStreamArn" in dynamodb.describe_table(TableName="counts")["Table"]


def test_redis_cql_and_kafka_clients_log_in_with_the_given_passwords(full):
    node = full.nodes[-1]
    with redis_client(node.address("resp"), password="top secret") as client:
        assert client.set("a", "b")
    stranger = redis_client(node.address("resp"), password="wrong")
    with stranger, pytest.raises(redis.AuthenticationError):
        stranger.ping()
    with cql(node, "clerk", "clerk secret") as session:
        session.execute("INSERT INTO shop.lamps (id, colour) VALUES (1, 'red')")
        assert len(session.cluster.metadata.keyspaces["shop"].indexes) == 1
    admin = AdminClient(
        {
            "bootstrap.servers": "{}:{}".format(*node.address("kafka")),
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "PLAIN",
            "sasl.username": "default",
            "sasl.password": "top secret",
        }
    )
    topics = admin.list_topics(timeout=60).topics
    assert [len(topics[name].partitions) for name in ("clicks", "state")] == [3, 1]
    (settings,) = admin.describe_configs([ConfigResource("topic", "state")]).values()
    assert settings.result()["cleanup.policy"].value == "compact"


def test_a_restart_creates_what_is_absent_and_changes_nothing_else(full):
    node = full.nodes[-1]
    with aws(node, "sqs") as sqs:
        sqs.delete_queue(QueueUrl="orders.fifo")
        sqs.set_queue_attributes(QueueUrl="jobs", Attributes={"VisibilityTimeout": "9"})
    before = roles(node), node.server.node.schema.digest
    restart(node)
    assert (roles(node), node.server.node.schema.digest) == before
    with aws(node, "sqs") as sqs:
        assert len(sqs.list_queues()["QueueUrls"]) == 3
        found = sqs.get_queue_attributes(QueueUrl="jobs", AttributeNames=["VisibilityTimeout"])
        assert found["Attributes"] == {"VisibilityTimeout": "9"}


def test_without_a_quorum_only_a_new_declaration_keeps_a_node_unready(
    full, monkeypatch, caplog
):
    if len(full.nodes) == 1:
        return
    monkeypatch.setattr(creator, "_HOLD_S", 0)
    node, *others = full.nodes
    for other in others:
        other.kill()
    restart(node)
    assert "cannot be created" in caplog.text
    node.kill()
    node.server.config = replace(node.server.config, declare=declare('buckets = ["later"]'))
    node.start()
    wait_until(lambda: "bucket later cannot be created" in node.server.waits_for)
    others[0].start()
    wait_until(lambda: "declared" not in node.server.waits_for)
    assert buckets(node) == ["later", "photos"]


def test_what_was_revoked_stays_so_and_what_is_added_is_given(tmp_path, caplog):
    with DeclaredRing(1, ROLES + "[role.gone]\nsuperuser = true", tmp_path) as ring:
        (node,) = ring.nodes
        of_app = partial(role, node, "name", "app", "do")
        of_app("revoke", "permissions", ["MODIFY"], "resource", "s3-bucket/photos")
        of_app("revoke", "group", "readers")
        of_app("drop-key", "key", "APP")
        of_app("alter", "password", "changed")
        role(node, "do", "alter", "name", "default", "superuser", False)
        role(node, "do", "drop", "name", "gone")
        assert "cannot be dropped" in str(role(node, "do", "drop", "name", "anel_declared"))
        expected = roles(node)
        more = ROLES.replace('["MODIFY"]', '["MODIFY", "ALTER"]')
        more += 'access_key.NEW.secret = "second"\n[role.gone]\npassword = "p"'
        restart(node, more.replace('secret = "minioadmin"', 'secret = "other"'))
        expected["app"]["permissions"]["s3-bucket/photos"] = ["ALTER"]
        expected["app"]["access_keys"] = ["NEW"]
        assert roles(node) == expected
        assert expected["app"]["member_of"] == []
        stranger = redis_client(node.address("resp"), username="app", password="app secret")
        with stranger, pytest.raises(redis.AuthenticationError):
            stranger.ping()
        for text in ("app keeps a password", "gone was dropped", "minioadmin keeps a secret"):
            assert text in caplog.text


def test_a_role_and_its_grants_are_one_entry_of_the_log(tmp_path):
    with DeclaredRing(1, "", tmp_path) as ring:
        (node,) = ring.nodes
        before = node.server.node.roles.version
        restart(node, ROLES.replace("access_key", "# "))
        assert (before, node.server.node.roles.version) == (0, 1)
        assert roles(node)["app"]["member_of"] == ["readers"]


def test_nothing_is_created_while_the_declaration_is_off(tmp_path):
    with DeclaredRing(1, "enabled = false\n" + EVERYTHING, tmp_path) as ring:
        (node,) = ring.nodes
        wait_until(lambda: not node.server.waits_for)
        assert not roles(node)
        assert [each.name for each in node.server.node.schema.keyspaces()] == ["redis"]


def test_a_node_stops_if_the_ring_refuses_a_new_declaration(tmp_path):
    with DeclaredRing(1, "", tmp_path) as ring:
        (node,) = ring.nodes
        node.kill()
        wrong = declare('role.app.grants.shop = ["SELECT"]')
        node.server.config = replace(node.server.config, declare=wrong)
        node._thread.wait(node.server.start())
        failure = wait_until(lambda: node.server.failure)
        assert "role app: Resource <keyspace shop> doesn't exist" in str(failure)
        restart(node, "")
        assert not roles(node)


def test_anel_up_takes_variables_and_files_and_has_it_all_when_it_shows_its_table(tmp_path):
    (tmp_path / "password").write_text("from a file\n")
    (tmp_path / "more.json").write_text('{"role": {"ana": {"password_file": "password"}}}')
    settings = '[declare]\nfile = "more.json"\n[declare.role.rui]\npassword_file = "password"'
    (tmp_path / "settings.toml").write_text(settings)
    variables = PATIENT_NODES | {"ANEL_DECLARE_BUCKETS": "one,two"}
    arguments = "--config", str(tmp_path / "settings.toml")
    with started(tmp_path / "ring", 1, *arguments, variables=variables) as up:
        node = SimpleNamespace(url=lambda door: f"http://127.0.0.1:{up.port(0, door)}")
        assert buckets(node) == ["one", "two"]
        for name in ("ana", "rui"):
            login = {"username": name, "password": "from a file"}
            with redis_client(("127.0.0.1", up.port(0)), **login) as client:
                assert client.ping()
