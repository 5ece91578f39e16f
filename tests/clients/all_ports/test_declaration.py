"""Under test: what a node's settings declare exists for real clients, and what was revoked does not."""

import json
import re
import tomllib
from base64 import b64encode
from contextlib import closing, contextmanager
from functools import partial
from types import SimpleNamespace
from urllib.error import HTTPError

import boto3
import pytest
import redis
from botocore.config import Config
from botocore.exceptions import ClientError
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import EXEC_PROFILE_DEFAULT, ExecutionProfile
from cassandra.policies import DCAwareRoundRobinPolicy
from confluent_kafka.admin import AdminClient, ConfigResource
from msgspec.structs import replace

from anel.config import Aws, check
from anel.runtime.declared import creator
from anel.security.role import declared_names
from anel.testing.local_ring import LocalRing
from tests.clients.kit.compose_clients import fetch
from tests.clients.kit.redis_client import redis_client
from tests.process.kit.cql_client import long_timeout_cluster
from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS, started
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
MEDIA = """
bucket.media.limit = "1Gi"
bucket.media.public = ["open/"]
bucket.media.versioning = true
bucket.media.expire_days = {"tmp/" = 1}
bucket.media.expire_versions_days = 30
bucket.media.cors = ["http://localhost:*", {origins = ["*"], methods = ["get"], headers = []}]
"""
EVERYTHING = f'''
{MEDIA}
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
    orders = node.server.running.role_orders()
    node._call(partial(orders.take, json.dumps(order).encode(), answers.append))
    return json.loads(wait_until(lambda: answers)[0])


def roles(node):
    return {each["name"]: each for each in role(node, "do", "list")["roles"]}


def differences(node, apply=""):
    """Do what `anel declare` does."""
    answers, order = [], json.dumps({"do": "declare", "name": apply}).encode()
    wait_until(
        lambda: node._thread.call(
            partial(node.server.running.take_order, order, answers.append)
        )
    )
    answer = json.loads(wait_until(lambda: answers)[0])
    assert "error" not in answer
    return answer["differences"]


def warnings(node, user="default", password="top secret"):
    login = {"Authorization": "Basic " + b64encode(f"{user}:{password}".encode()).decode()}
    return str(json.loads(fetch(node.url("http") + "/status", login))["warnings"])


def anonymous(node, path):
    try:
        fetch(f"{node.url('aws')}/{path}", {})
    except HTTPError as refusal:
        with refusal:
            return refusal.status
    return 200


@contextmanager
def cql(node, user, password):
    with long_timeout_cluster(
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


def test_a_bucket_has_its_declared_settings_and_nothing_differs(full):
    node = full.nodes[-1]
    assert differences(node) == []
    with aws(node, "s3") as s3:
        for key in [f"{prefix}/{number}" for prefix in ("open", "tmp") for number in range(8)]:
            stored = s3.put_object(Bucket="media", Key=key)
            assert stored["VersionId"]
            expected = (True, 403) if key.startswith("tmp") else (False, 200)
            assert ("Expiration" in stored, anonymous(node, f"media/{key}")) == expected
        assert anonymous(node, "media?prefix=open/") == 403
        rules = s3.get_bucket_lifecycle_configuration(Bucket="media")["Rules"]
        assert rules[1]["NoncurrentVersionExpiration"] == {"NoncurrentDays": 30}
        cors = s3.get_bucket_cors(Bucket="media")["CORSRules"]
        assert [each["AllowedOrigins"] for each in cors] == [["*"], ["http://localhost:*"]]
        s3.put_bucket_lifecycle_configuration(
            Bucket="media", LifecycleConfiguration={"Rules": rules}
        )
        for bucket in (
            "media",
            "photos",
        ):  # The declaration says nothing about the second's rules.
            unnamed = [each | {"ID": "own"} for each in cors]
            s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": unnamed})
    assert differences(node) == []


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
    assert buckets(node) == ["later", "media", "photos"]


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
        told = "\n".join(differences(node))
        for text in (
            "`anel role password app`",
            "`anel role grant app MODIFY --on s3-bucket:photos`",
            "`anel role grant app readers`",
            "`anel role alter default --superuser`",
            "`anel role add gone`",
            "access key APP was dropped",
            "access key minioadmin has another secret",
        ):
            assert text in told
            assert text in caplog.text
        assert differences(node, "role app")
        assert roles(node) == expected


def test_a_role_that_was_made_by_hand_is_not_taken_for_a_backups_once_it_is_declared(tmp_path):
    with DeclaredRing(1, ROLES, tmp_path) as ring:
        (node,) = ring.nodes
        role(node, "do", "add", "name", "early")
        restart(node, ROLES + "[role.early]\n[role.late]")
        assert declared_names(node.server.node.roles) == {"default", "readers", "app", "late"}


def test_rights_that_leave_the_declaration_are_named_until_they_are_revoked(tmp_path):
    with DeclaredRing(1, ROLES, tmp_path) as ring:
        (node,) = ring.nodes
        restart(
            node,
            'role.readers = {login = false}\nrole.app = {login = false, grants."queue:jobs" = ["ALL"]}',
        )
        assert [line.split("`")[1] for line in differences(node)] == [
            "anel role revoke readers SELECT --on 's3-bucket:pho*'",
            "anel role alter app --no-login",
            "anel role revoke app readers",
            "anel role revoke app MODIFY --on s3-bucket:photos",
            "anel role drop-key app APP",
            "anel role drop default",
        ]
        assert "readers" not in warnings(node, "app", "app secret")
        assert "6 in all" in warnings(node, "app", "app secret")
        assert "--no-login" in warnings(node)
        role(node, "do", "alter", "name", "app", "login", False)
        wait_until(lambda: "--no-login" not in warnings(node))


def test_an_edited_declaration_changes_nothing_until_its_commands_are_run(tmp_path):
    text = EVERYTHING.replace("factor': 3", "factor': 1")
    with DeclaredRing(1, text, tmp_path) as ring:
        (node,) = ring.nodes
        for old, new in (
            ('["photos"]', '["photos:public:versioning:expire_days=2"]'),
            (MEDIA, 'bucket.media = {versioning = false, limit = "1.5GiB"}'),
            ("clicks:3", "clicks:4"),
            ('"compact"', '"delete"'),
            ("max_receives = 3", "max_receives = 4"),
            ("Delivery = true", "Delivery = false"),
            ('["lamp"]', '["chair"]'),
            ("colour text,", "colour text MASKED WITH DEFAULT, watts int,"),
            ("'a;b'", "'c' AND default_time_to_live = 60"),
            ("carts:user:item", "carts:user"),
        ):
            text = text.replace(old, new)
        restart(node, text)
        with aws(node, "s3") as s3:
            for bucket in ("photos", "media"):
                s3.put_object(Bucket=bucket, Key="open/a")
            assert (anonymous(node, "photos/open/a"), anonymous(node, "media/open/a")) == (
                403,
                200,
            )
            names = re.findall("`anel declare --apply (.*)`", "\n".join(differences(node)))
            assert sorted(names) == [
                *("Kafka topic clicks", "Kafka topic state", "bucket media", "bucket photos"),
                *("queue jobs", "subscription of jobs to news", "table shop.lamps"),
            ]
            assert [differences(node, name) for name in names] == [[]] * len(names)
            assert (anonymous(node, "photos/open/a"), anonymous(node, "media/open/a")) == (
                200,
                403,
            )
            assert {"VersionId", "Expiration"} <= s3.put_object(Bucket="photos", Key="b").keys()
            assert "Expiration" not in s3.put_object(Bucket="media", Key="tmp/b")
            assert s3.get_bucket_versioning(Bucket="media")["Status"] == "Suspended"
            s3.put_bucket_acl(Bucket="photos", ACL="public-read")
            assert "IgnorePublicAcls=true" in differences(node, "bucket photos")[0]
            s3.put_public_access_block(
                Bucket="photos", PublicAccessBlockConfiguration={"IgnorePublicAcls": True}
            )
        assert list(node.server.node.schema.table("shop", "lamps").masks) == ["colour"]
        limit, table = differences(node)
        assert "`anel limit bucket media 1536MiB`" in limit
        assert "KeySchema is 'user' (S) + 'item' (S), not 'user' (S)" in table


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


def test_a_table_that_exists_stops_no_node_although_its_creation_would_be_refused(tmp_path):
    encrypted = """
    [dynamodb_table.cards]
    AttributeDefinitions = [{AttributeName = "id", AttributeType = "N"}]
    KeySchema = [{AttributeName = "id", KeyType = "HASH"}]
    SSESpecification.Enabled = true
    """
    with DeclaredRing(1, encrypted + ROLES, tmp_path) as ring:
        node = ring.nodes[0]
        node.server.config = replace(node.server.config, aws=Aws())
        restart(node, f'buckets = ["photos"]{encrypted}{ROLES}')
        assert buckets(node) == ["photos"]
        assert not differences(node)


def test_a_table_is_not_as_declared_without_a_protection_that_was_added(tmp_path):
    plain = f"""{ROLES}
    [dynamodb_table.cards]
    AttributeDefinitions = [{{AttributeName = "id", AttributeType = "N"}}]
    KeySchema = [{{AttributeName = "id", KeyType = "HASH"}}]
    """
    with DeclaredRing(1, plain, tmp_path) as ring:
        node = ring.nodes[0]
        node.server.config = replace(node.server.config, aws=Aws())
        restart(node, plain + "SSESpecification.Enabled = true")
        (line,) = differences(node)
        assert line.startswith("DynamoDB table cards")
        assert "SSESpecification" in line


def test_a_table_is_not_as_declared_with_other_kinds_of_keys_or_with_encryption(tmp_path):
    def table(name, *, index="HASH RANGE", encrypted="true"):
        def elements(kinds):
            pairs = zip("ab", kinds.split(), strict=True)
            return ", ".join(f'{{AttributeName = "{a}", KeyType = "{k}"}}' for a, k in pairs)

        return f"""
        [dynamodb_table.{name}]
        AttributeDefinitions = [
            {{AttributeName = "a", AttributeType = "S"}},
            {{AttributeName = "b", AttributeType = "S"}},
        ]
        KeySchema = [{elements("HASH RANGE")}]
        SSESpecification.Enabled = {encrypted}
        [[dynamodb_table.{name}.GlobalSecondaryIndexes]]
        IndexName = "both"
        KeySchema = [{elements(index)}]
        Projection.ProjectionType = "ALL"
        """

    edits = {
        "same": {},
        "regrouped": {"index": "HASH HASH"},
        "clear": {"encrypted": "false"},
    }
    with DeclaredRing(1, ROLES + "".join(map(table, edits)), tmp_path) as ring:
        node = ring.nodes[0]
        restart(node, ROLES + "".join(table(name, **edit) for name, edit in edits.items()))
        lines = {line.split()[2]: line for line in differences(node)}
        assert lines.keys() == {"regrouped", "clear"}
        assert "GlobalSecondaryIndex both" in lines["regrouped"]
        assert "SSESpecification is enabled, not unset" in lines["clear"]


def test_a_public_bucket_is_not_as_declared_while_its_policy_is_blocked(tmp_path):
    with DeclaredRing(1, f"bucket.media.public = true{ROLES}", tmp_path) as ring:
        node = ring.nodes[0]
        with aws(node, "s3") as s3:
            block = partial(s3.put_public_access_block, Bucket="media")
            block(PublicAccessBlockConfiguration={"RestrictPublicBuckets": True})
            (line,) = differences(node)
            assert "RestrictPublicBuckets=false" in line
            block(PublicAccessBlockConfiguration={"RestrictPublicBuckets": False})
            assert not differences(node)


def test_a_filter_on_a_number_is_not_one_on_a_boolean(tmp_path):
    def declared(value):
        return f"""queues = ["jobs"]
        sns_topic.news.subscription.jobs.FilterPolicyScope = "MessageBody"
        sns_topic.news.subscription.jobs.FilterPolicy.paid = [{value}]{ROLES}"""

    with DeclaredRing(1, declared("1"), tmp_path) as ring:
        node = ring.nodes[0]
        restart(node, declared("true"))
        (line,) = differences(node)
        assert "FilterPolicy" in line
        assert not differences(node, "subscription of jobs to news")


def test_anel_up_takes_variables_and_files_and_has_it_all_when_it_shows_its_table(tmp_path):
    (tmp_path / "password").write_text("from a file\n")
    (tmp_path / "more.json").write_text('{"role": {"ana": {"password_file": "password"}}}')
    settings = '[declare]\nfile = "more.json"\n[declare.role.rui]\npassword_file = "password"'
    (tmp_path / "settings.toml").write_text(settings)
    variables = LONG_NODE_TIMEOUTS | {"ANEL_DECLARE_BUCKETS": "one,two"}
    arguments = "--config", str(tmp_path / "settings.toml")
    with started(tmp_path / "ring", 1, *arguments, variables=variables) as up:
        node = SimpleNamespace(url=lambda door: f"http://127.0.0.1:{up.port(0, door)}")
        assert buckets(node) == ["one", "two"]
        for name in ("ana", "rui"):
            login = {"username": name, "password": "from a file"}
            with redis_client(("127.0.0.1", up.port(0)), **login) as client:
                assert client.ping()
