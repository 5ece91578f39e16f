"""A role for one queue and one topic reaches nothing else, through any operation of any door.

The tests walk the doors' own tables of operations, routes and views. A new operation is tried on
another's queue, topic or group, and must be refused unless it is listed here as open.
"""

import json
from contextlib import closing, suppress
from itertools import product
from urllib.parse import urlencode

import pytest
import redis
from botocore.exceptions import ClientError
from cassandra import InvalidRequest, Unauthorized
from cassandra.cluster import NoHostAvailable
from confluent_kafka import Consumer, KafkaException, admin
from confluent_kafka import Producer as RealProducer

from anel.doors.aws.dynamodb import service as dynamodb
from anel.doors.aws.dynamodb import streams
from anel.doors.aws.sns import service as sns
from anel.doors.aws.sqs import service as sqs
from anel.doors.http import functions
from anel.doors.http.endpoints import GETS, POSTS
from anel.doors.http.inspection.routes import ROUTES
from anel.doors.kafka.apis import acls
from anel.doors.kafka.apis.configs import TOPIC
from anel.doors.kafka.apis.inventory import DESCRIBE_LOG_DIRS
from anel.doors.kafka.apis.metadata import DESCRIBE_TOPIC_PARTITIONS, METADATA
from anel.doors.kafka.apis.sasl import SASL_AUTHENTICATE, SASL_HANDSHAKE
from anel.doors.kafka.apis.topics import DELETE_TOPICS
from anel.doors.kafka.apis.transactions.admin_requests import (
    LIST_TRANSACTIONS,
    WRITE_TXN_MARKERS,
)
from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.groups.apis import LIST_GROUPS
from anel.doors.kafka.logs.batches import TRANSACTIONAL
from anel.doors.kafka.opening import HANDLERS
from anel.registry import DOORS
from tests.acceptance.clients import ROOT, HttpError, Login
from tests.acceptance.named_roles import (
    APP,
    DENIED,
    FOREIGN,
    KINDS,
    MINE,
    NOBODY,
    OTHERS,
    SCRATCH,
    TABLE,
    TABLE_TOPICS,
    all_clients,
    answer,
    codes_in,
    dead_letters_to,
    kafka_request,
    queue_arn,
    role,
    sns_members,
    sqs_members,
    topic_arn,
)
from tests.acceptance.ring import Ring
from tests.kit import aws
from tests.kit.kafka import TIMEOUT_S, Wire, batch, checked
from tests.kit.kafka_groups import Member, Producer
from tests.kit.queues import Queue
from tests.process.kit.waiting import wait_until


@pytest.fixture(scope="module")
def ring(tmp_path_factory):
    with Ring(tmp_path_factory.mktemp("ring") / "data", 1, ANEL_PASSWORDS="required") as ring:
        for login in (APP, NOBODY):
            ring.add_role(login)
        for kind, name in product(KINDS, (MINE, "scratch-*")):  # Nothing of it exists yet.
            role(ring, "grant", APP.name, "all", "--on", f"{kind}:{name}")
        role(ring, "grant", APP.name, "select", "--on", "kafka-topic:table.*")
        role(ring, "add", "other", "--no-login")
        role(ring, "grant", "other", "select", "--on", f"kafka-topic:{FOREIGN}")
        yield ring


@pytest.fixture(scope="module")
def root(ring):
    with all_clients(ring, ROOT) as root:
        root.queues = [Queue(root.sqs, name) for name in (MINE, FOREIGN)]
        root.queues += [
            Queue(root.sqs, f"{FOREIGN}-{number}", **dead_letters_to(name))
            for number, name in enumerate((MINE, FOREIGN))
        ]
        for queue in root.queues:
            queue.send(queue.name)
        for name in (MINE, FOREIGN):
            root.sns.create_topic(Name=name)
            root.sns.subscribe(
                TopicArn=topic_arn(name), Protocol="sqs", Endpoint=queue_arn(name)
            )
            root.kafka.append(root.kafka.create(name), name.encode())
        for group, topic in product((MINE, FOREIGN), repeat=2):
            checked(Member(root.kafka, group).commit(topic, 1))
        root.cql.execute(
            "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"
        )
        root.cql.execute(
            f"CREATE TABLE shop.{TABLE} (k text PRIMARY KEY) WITH serial = true AND change_topic = true"
        )
        root.cql.execute(f"INSERT INTO shop.{TABLE} (k) VALUES ('{FOREIGN}')")
        stream = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
        aws.create_table(root.dynamodb, TABLE, StreamSpecification=stream)
        root.dynamodb.put_item(TableName=TABLE, Item={"p": {"S": FOREIGN}})
        root.redis().set(FOREIGN, FOREIGN)
        for path in ("/kv/bucket/key", "/files/file"):
            root.http("PUT", path, FOREIGN.encode())
        yield root


def what_others_have(root):
    return (
        [
            (queue.attributes(), queue.call("list_queue_tags").get("Tags"))
            for queue in root.queues[1:]
        ],
        [url for url in root.sqs.list_queues()["QueueUrls"] if "scratch-" not in url],
        root.sns.get_topic_attributes(TopicArn=topic_arn(FOREIGN))["Attributes"],
        [
            each
            for each in root.sns.list_subscriptions()["Subscriptions"]
            if FOREIGN in str(each)
        ],
        [
            each
            for each in root.kafka.ask(METADATA, topics=None)["topics"]
            if "scratch-" not in each["name"]
        ],
        root.kafka.read(FOREIGN),
        Member(root.kafka, FOREIGN).all_committed(),
        Member(root.kafka, MINE).committed(FOREIGN),
        root.dynamodb.scan(TableName=TABLE)["Items"],
    )


@pytest.fixture(scope="module")
def app_clients(ring, root):
    with all_clients(ring, APP) as clients:
        yield clients


@pytest.fixture
def app(app_clients, root):
    before = what_others_have(root)
    yield app_clients
    assert what_others_have(root) == before


# SQS, SNS and DynamoDB.


@pytest.mark.parametrize(
    ("service", "operations", "members", "listings"),
    [
        ("sqs", sqs.OPERATIONS, sqs_members, ["ListQueues"]),
        ("sns", sns.OPERATIONS, sns_members, ["ListTopics", "ListSubscriptions"]),
    ],
    ids=["sqs", "sns"],
)
def test_every_operation_on_queues_and_sns_topics(app, service, operations, members, listings):
    client = getattr(app, service)
    for operation in operations:
        if operation in listings:
            listed = str(answer(client, operation, {}))
            assert (MINE in listed, FOREIGN in listed) == (True, False), operation
            continue
        for name in OTHERS:
            assert answer(client, operation, members(name)) == DENIED, (operation, name)
        assert answer(client, operation, members(SCRATCH)) != DENIED, operation


def test_a_bucket_sends_events_only_where_its_role_may_send(app):
    app.s3.create_bucket(Bucket="scratch-events")
    for kind, arn in (
        ("Queue", queue_arn(FOREIGN)),
        ("Topic", topic_arn(FOREIGN)),
        ("LambdaFunction", f"arn:aws:lambda:us-east-1:000000000000:function:{FOREIGN}"),
    ):
        rule = {f"{kind}Arn": arn, "Events": ["s3:ObjectCreated:*"]}
        with aws.refused(FOREIGN, "AccessDenied"):
            app.s3.put_bucket_notification_configuration(
                Bucket="scratch-events",
                NotificationConfiguration={f"{kind}Configurations": [rule]},
                SkipDestinationValidation=True,
            )
    app.s3.delete_bucket(Bucket="scratch-events")


def test_every_operation_on_functions(app):
    client = getattr(app, "lambda")
    for operation in (client.invoke, client.get_function, client.get_function_configuration):
        with aws.refused(code="ResourceNotFoundException"):
            operation(
                FunctionName=f"000000000000:function:{MINE}:$LATEST"
            )  # Signed as escaped.
        for name in OTHERS:
            with aws.refused(f"<function {name}>", DENIED):
                operation(FunctionName=name)
    assert client.list_functions()["Functions"] == []


def test_messages_go_from_its_topic_into_its_queue(app):
    app.sns.publish(TopicArn=topic_arn(MINE), Message="published")
    received = app.sqs.receive_message(QueueUrl=MINE, MaxNumberOfMessages=10)["Messages"]
    assert "published" in str(received)


def test_a_subscription_delivers_only_into_its_queues(app, root):
    topic = app.sns.create_topic(Name="scratch-news")["TopicArn"]

    def subscribe(client, queue, **more):
        return client.subscribe(
            TopicArn=topic, Protocol="sqs", Endpoint=queue_arn(queue), **more
        )["SubscriptionArn"]

    def configure(subscription, attributes):
        ((name, value),) = attributes.items()
        app.sns.set_subscription_attributes(
            SubscriptionArn=subscription, AttributeName=name, AttributeValue=value
        )

    own, others = subscribe(app.sns, SCRATCH), subscribe(root.sns, "others")
    configure(own, dead_letters_to(MINE))
    for attempt in (
        lambda: subscribe(app.sns, FOREIGN),
        lambda: subscribe(app.sns, MINE, Attributes=dead_letters_to(FOREIGN)),
        lambda: configure(own, dead_letters_to(FOREIGN)),
        lambda: configure(others, dead_letters_to(MINE)),
        lambda: app.sns.publish(TopicArn=topic, TargetArn=topic_arn(FOREIGN), Message="text"),
        lambda: app.sns.publish(TargetArn=topic_arn(FOREIGN), Message="text"),
    ):
        with aws.refused(code=DENIED):
            attempt()


def test_dead_letters_and_redrives_stay_among_its_queues(app):
    dead = Queue(app.sqs, "scratch-dead")
    source = Queue(app.sqs, "scratch-source", **dead_letters_to(dead.name))
    move = app.sqs.start_message_move_task
    for attempt in (
        lambda: Queue(app.sqs, "scratch-new", **dead_letters_to(FOREIGN)),
        lambda: source.call("set_queue_attributes", Attributes=dead_letters_to(FOREIGN)),
        lambda: source.call("set_queue_attributes", Attributes=dead_letters_to("absent")),
        lambda: move(SourceArn=dead.arn, DestinationArn=queue_arn(FOREIGN)),
        lambda: move(SourceArn=queue_arn(FOREIGN), DestinationArn=dead.arn),
    ):
        with aws.refused(code=DENIED):
            attempt()
    with aws.refused("<all queues>", DENIED):  # Another's queue sends its dead letters there.
        move(SourceArn=queue_arn(MINE))
    assert app.sqs.list_dead_letter_source_queues(QueueUrl=MINE)["queueUrls"] == []
    bury(source, dead)
    move(SourceArn=dead.arn)
    wait_until(lambda: source.counts()[0] == 1)


def bury(source, dead):
    source.send("letter")
    wait_until(lambda: not source.receive(VisibilityTimeout=0) and dead.counts()[0])


def test_a_redrive_returns_nothing_to_a_former_source_of_another(app, root):
    dead = Queue(root.sqs, "scratch-shared")
    former = Queue(root.sqs, "former", **dead_letters_to(dead.name))
    bury(former, dead)
    former.call("set_queue_attributes", Attributes={"RedrivePolicy": ""})
    Queue(app.sqs, "scratch-present", **dead_letters_to(dead.name))
    app.sqs.start_message_move_task(SourceArn=dead.arn)
    wait_until(lambda: "FAILED" in str(app.sqs.list_message_move_tasks(SourceArn=dead.arn)))
    assert (former.counts(), dead.counts()) == ((0, 0, 0), (1, 0, 0))
    former.call("delete_queue")


def test_who_may_only_send_to_a_queue_cannot_move_its_messages_to_where_it_reads(ring, root):
    sender = Login("sender", "sender's password")
    ring.add_role(sender)
    role(ring, "grant", sender.name, "select,modify", "--on", f"queue:{MINE}")
    with all_clients(ring, sender) as clients:
        for resource in (f"queue:{FOREIGN}", "anel_aws"):
            role(ring, "grant", sender.name, "modify,alter", "--on", resource)
            with aws.refused("SELECT", DENIED):
                clients.sqs.start_message_move_task(
                    SourceArn=queue_arn(FOREIGN), DestinationArn=queue_arn(MINE)
                )
            with aws.refused("SELECT", DENIED):
                clients.sqs.set_queue_attributes(
                    QueueUrl=FOREIGN, Attributes=dead_letters_to(MINE)
                )


def test_every_operation_of_dynamodb(app, root):
    table = root.dynamodb.describe_table(TableName=TABLE)["Table"]
    stream = {"StreamArn": table["LatestStreamArn"], "ShardIteratorType": "TRIM_HORIZON"}
    described = root.dynamodbstreams.describe_stream(StreamArn=stream["StreamArn"])
    stream["ShardId"] = described["StreamDescription"]["Shards"][0]["ShardId"]
    stream["ShardIterator"] = root.dynamodbstreams.get_shard_iterator(**stream)["ShardIterator"]
    key, select = (
        {"p": {"S": FOREIGN}},
        {"Statement": f"SELECT * FROM {TABLE} WHERE p = '{FOREIGN}'"},
    )
    item = {"TableName": TABLE, "Key": key}
    members = stream | item | select | {"Item": key, "ResourceArn": table["TableArn"]}
    members |= {"Tags": [{"Key": "a", "Value": "b"}], "TagKeys": ["a"]}
    members |= {"Statements": [select], "TransactStatements": [select]}
    members["TimeToLiveSpecification"] = {"Enabled": True, "AttributeName": "t"}
    members["PointInTimeRecoverySpecification"] = {"PointInTimeRecoveryEnabled": False}
    special = {
        "CreateTable": aws.definition("new"),
        "UpdateTable": {"DeletionProtectionEnabled": True},
        "Query": {
            "KeyConditionExpression": "p = :p",
            "ExpressionAttributeValues": {":p": key["p"]},
        },
        "BatchGetItem": {"RequestItems": {TABLE: {"Keys": [key]}}},
        "BatchWriteItem": {"RequestItems": {TABLE: [{"DeleteRequest": {"Key": key}}]}},
        "TransactGetItems": {"TransactItems": [{"Get": item}]},
        "TransactWriteItems": {"TransactItems": [{"Delete": item}]},
    }
    outcomes = {
        operation: answer(client, operation, members | special.get(operation, {}))
        for client, operations in ((app.dynamodb, dynamodb), (app.dynamodbstreams, streams))
        for operation in operations.OPERATIONS
    }
    assert (
        outcomes.pop("BatchExecuteStatement")["Responses"][0]["Error"]["Code"] == "AccessDenied"
    )
    answered = {name: each for name, each in outcomes.items() if each != DENIED}
    assert FOREIGN not in str(answered)
    assert TABLE not in str(answered)
    assert answered.keys() == {
        *("ListTables", "ListBackups", "ListGlobalTables"),
        *("DescribeLimits", "DescribeEndpoints"),
    }
    assert app.dynamodbstreams.list_streams()["Streams"] == []


# Kafka.

_REFUSALS = {
    "topic": Code.TOPIC_AUTHORIZATION_FAILED,
    "group": Code.GROUP_AUTHORIZATION_FAILED,
    "transaction": Code.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
}
# These tell nothing of what they name: FindCoordinator's answer is a hash, and the lists are empty.
_OPEN = (
    "ListPartitionReassignments",
    "DescribeClientQuotas",
    "ApiVersions",
    "SaslHandshake",
    "SaslAuthenticate",
    "DescribeCluster",
    "FindCoordinator",
)
_TESTED_APART = (
    "ListTransactions",
    "ListGroups",
    "DescribeLogDirs",
    "CreateAcls",
    "DescribeAcls",
    "DeleteAcls",
)


@pytest.mark.parametrize(
    "api",
    [each.api for each in HANDLERS if each.api.name not in (*_OPEN, *_TESTED_APART)],
    ids=lambda api: api.name,
)
def test_every_request_of_kafka_in_every_version(app, root, api):
    for version in api.versions[3 if api.name == "Produce" else 0 :]:
        with suppress(KafkaError):
            app.kafka.create(SCRATCH)
        checked(Member(app.kafka, SCRATCH).commit(SCRATCH, 0))
        own = dict.fromkeys(_REFUSALS, SCRATCH) | Producer(app.kafka, SCRATCH).init().who
        own |= {"type": TOPIC, "acks": -1, "allow_auto_topic_creation": True}
        own["records"] = batch(b"text", producer=(1, 0, 0), attributes=TRANSACTIONAL)
        own["ids"] = {
            each: root.kafka.describe(each)["topic_id"] for each in (SCRATCH, *OTHERS)
        }
        kinds = {}
        allowed = kafka_request(api.request.fields, version, own, kinds)
        assert kinds, "it names no topic, group or transactional id: is it open to all?"
        for kind, name in product(kinds, OTHERS):
            request = kafka_request(api.request.fields, version, own | {kind: name}, {})
            is_by_id = kind == "topic" and "'name': b" in str(request)
            refusal = Code.UNKNOWN_TOPIC_ID if is_by_id else _REFUSALS[kind]
            assert refusal in codes_in(app.kafka.ask(api, version, **request)), (
                version,
                request,
            )
        codes = codes_in(app.kafka.ask(api, version, **allowed))
        assert not {*codes} & {*_REFUSALS.values()}, version


def test_kafka_lists_only_its_topics_groups_offsets_and_acls(app, root):
    everything = {"resource_type": 1, "pattern_type": 1, "operation": 1, "permission_type": 1}
    for name in (MINE, FOREIGN):
        Producer(root.kafka, name).init()
    for listing in (
        lambda wire: wire.ask(METADATA, topics=None),
        lambda wire: wire.ask(METADATA, 0, topics=[]),
        lambda wire: wire.ask(DESCRIBE_LOG_DIRS, topics=None),
        lambda wire: wire.ask(
            DESCRIBE_LOG_DIRS,
            topics=[{"name": each, "partitions": [0]} for each in (MINE, FOREIGN)],
        ),
        lambda wire: wire.ask(DESCRIBE_TOPIC_PARTITIONS),
        lambda wire: wire.ask(LIST_GROUPS),
        lambda wire: wire.ask(LIST_TRANSACTIONS),
        lambda wire: wire.ask(acls.DESCRIBE_ACLS, **everything),
        lambda wire: Member(wire, MINE).all_committed(),
    ):
        assert FOREIGN in str(listing(root.kafka))
        listed = str(listing(app.kafka))
        assert (MINE in listed, FOREIGN in listed) == (True, False)


def test_a_topics_id_reaches_no_more_than_its_name(app, root):
    topics = [{"name": None, "topic_id": root.kafka.describe(FOREIGN)["topic_id"]}]
    for api in (METADATA, DELETE_TOPICS):
        (topic,) = app.kafka.ask(api, topics=topics)["topics"]
        assert topic["error_code"]
        assert FOREIGN not in str(topic)


def test_it_neither_aborts_anothers_transaction_nor_sees_anothers_topic_in_one(app, root):
    others, own = (Producer(root.kafka, name).init() for name in (FOREIGN, MINE))
    checked(others.add(MINE)), checked(own.add(MINE)), checked(own.add(FOREIGN))
    marker = others.who | {"topics": [{"name": MINE, "partitions": [0]}]}
    codes = codes_in(app.kafka.ask(WRITE_TXN_MARKERS, markers=[marker]))
    assert Code.TRANSACTIONAL_ID_AUTHORIZATION_FAILED in codes
    assert others.describe()["state"] == "Ongoing"
    assert Producer(app.kafka, MINE).describe()["topics"] == [{"name": MINE, "partitions": [0]}]
    others.init(), own.init()


def test_a_tables_topic_needs_rights_on_the_table_too(app):
    for topic in TABLE_TOPICS:
        for found in (app.kafka.fetch(topic, 0), app.kafka.list_offset(topic, -1)):
            assert found["error_code"] == Code.TOPIC_AUTHORIZATION_FAILED


def settings(clients):
    return {
        "bootstrap.servers": "{}:{}".format(*clients.address("kafka")),
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.username": clients.login.name,
        "sasl.password": clients.login.password,
        "log_level": 0,
    }


def test_real_clients_work_within_its_names(app):
    name = "scratch-real"
    producer = RealProducer(settings(app) | {"transactional.id": name})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    producer.produce(name, b"text")  # It creates the topic.
    producer.commit_transaction(TIMEOUT_S)
    producer.close()
    options = {"group.id": name, "auto.offset.reset": "earliest"}
    with closing(Consumer(settings(app) | options)) as consumer:
        consumer.subscribe([name])
        assert consumer.poll(TIMEOUT_S).value() == b"text"
        assert consumer.commit(asynchronous=False)[0].error is None


def acl(name, operation="READ", *, kind=admin.AclBinding, **given):
    fields = {"restype": "TOPIC", "resource_pattern_type": "LITERAL", "host": "*"}
    fields |= {"principal": f"User:{NOBODY.name}", "permission_type": "ALLOW"}
    return kind(name=name, operation=operation, **fields | given)


def acl_filter(name, operation="ANY", **given):
    return acl(name, operation, kind=admin.AclBindingFilter, **given)


def results(futures):
    return [future.result(TIMEOUT_S) for future in futures.values()]


def test_acls_are_created_listed_enforced_and_deleted(ring, root):
    client = admin.AdminClient(settings(root))
    created = [
        acl("fore", resource_pattern_type="PREFIXED"),
        acl(FOREIGN, "ALTER_CONFIGS"),
        acl("*", "DESCRIBE", restype="GROUP"),
        acl(MINE, "ALL"),
        *(acl(f"many-{number}", "WRITE", restype="TRANSACTIONAL_ID") for number in range(45)),
    ]
    everything = acl_filter(None, restype="ANY", resource_pattern_type="ANY")

    def listed(wanted):
        return sorted(client.describe_acls(wanted).result(TIMEOUT_S))

    with Wire(root.address("kafka"), NOBODY) as wire:
        results(client.create_acls(created))
        assert listed(everything) == sorted(created)
        assert listed(acl_filter(FOREIGN)) == [created[1]]
        assert listed(acl_filter(FOREIGN, resource_pattern_type="MATCH")) == sorted(created[:2])
        assert "SELECT on <Kafka topics with the prefix fore>" in role(ring, "list")
        assert all(map(wire.read, (FOREIGN, MINE)))
        assert (
            wire.produce(FOREIGN, batch(b"x"))["error_code"] == Code.TOPIC_AUTHORIZATION_FAILED
        )
        assert Member(wire, FOREIGN).committed(FOREIGN)["committed_offset"] == 1
        assert Member(wire, FOREIGN).heartbeat() == Code.GROUP_AUTHORIZATION_FAILED

        assert results(client.delete_acls([acl_filter(MINE, "ALL")])) == [[created[3]]]
        assert wire.fetch(MINE, 0)["error_code"] == Code.TOPIC_AUTHORIZATION_FAILED
        assert len(results(client.delete_acls([everything]))[0]) == len(created) - 1
        assert listed(everything) == []
        assert wire.fetch(FOREIGN, 0)["error_code"] == Code.TOPIC_AUTHORIZATION_FAILED


def test_what_roles_cannot_express_is_refused_by_name(root):
    refused = {
        "DENY": acl(MINE, permission_type="DENY"),
        "hosts": acl(MINE, host="127.0.0.1"),
        "CLUSTER": acl("kafka-cluster", "IDEMPOTENT_WRITE", restype="BROKER"),
        "CLUSTER_ACTION": acl(MINE, "CLUSTER_ACTION"),
        r"User:\*": acl(MINE, principal="User:*"),
        "no role absent": acl(MINE, principal="User:absent"),
        "no Kafka topic can have": acl("a b"),
    }
    client = admin.AdminClient(settings(root))
    futures = client.create_acls(list(refused.values()))
    for words, each in refused.items():
        with pytest.raises(KafkaException, match=f"INVALID_REQUEST.*{words}"):
            futures[each].result(TIMEOUT_S)


def test_it_passes_on_only_its_own_rights(app, ring):
    client = admin.AdminClient(settings(app))
    wider = [
        acl(FOREIGN),
        acl("*"),
        acl(MINE, resource_pattern_type="PREFIXED"),
        acl(TABLE_TOPICS[0]),
    ]
    for future in client.create_acls(wider).values():
        with pytest.raises(KafkaException, match="CLUSTER_AUTHORIZATION_FAILED"):
            future.result(TIMEOUT_S)
    narrower = acl("scratch-a", resource_pattern_type="PREFIXED")
    results(client.create_acls([narrower]))
    filters = [
        acl_filter(FOREIGN, principal=None),
        acl_filter("scratch-a", resource_pattern_type="ANY"),
    ]
    assert results(client.delete_acls(filters)) == [[], [narrower]]
    assert f"<Kafka topic {FOREIGN}>" in role(ring, "list")


# CQL, Redis and HTTP.


def stored_tables(root):
    rows = root.cql.execute("SELECT keyspace_name, table_name FROM system_schema.tables")
    return [(keyspace, name) for keyspace, name in rows if not keyspace.startswith("system")]


def test_cql_reaches_no_table_behind_queues_and_topics(app, root):
    tables = stored_tables(root)
    assert {("anel_aws", "queues"), ("anel_aws", "topics"), ("anel_kafka", "topics")} <= {
        *tables
    }
    for (keyspace, name), verb in product(tables, ("SELECT * FROM", "TRUNCATE", "DROP TABLE")):
        with pytest.raises((Unauthorized, InvalidRequest), match=r"permission|can only read"):
            app.cql.execute(f'{verb} {keyspace}."{name}"')
    for statement in (
        "SELECT * FROM system_auth.role_permissions",
        "SELECT * FROM anel_views.ring_log",
        "LIST ALL PERMISSIONS",
        "GRANT SELECT ON KEYSPACE anel_kafka TO app",
    ):
        with pytest.raises(Unauthorized):
            app.cql.execute(statement)
    assert f"<queue {MINE}>" in str(list(app.cql.execute("LIST ALL PERMISSIONS OF app")))


def test_redis_allows_it_no_more_than_a_role_without_rights(app, root):
    assert root.redis().acl_getuser(APP.name) == root.redis().acl_getuser(NOBODY.name)
    for command in (f"GET {FOREIGN}", f"LPOP {MINE}", "SCAN 0", "PSUBSCRIBE *", "MONITOR"):
        with pytest.raises(redis.exceptions.NoPermissionError):
            app.redis().execute_command(*command.split())


def get(clients, route, **query):
    """Return the status and the body of a page."""
    try:
        return 200, clients.http("GET", f"{route}?{urlencode(query, doseq=True)}").body.decode()
    except HttpError as error:
        return error.status, error.args[1].decode()


def pages_below(clients, path):
    """Return every page of a view that links lead to, by path."""
    status, text = get(clients, "/data", path=path)
    rows = json.loads(text)["rows"] if status == 200 else []
    found = {tuple(path): text}
    for link in (row["path"] for row in rows if row["path"]):
        found |= pages_below(clients, link)
    return found


def test_the_console_shows_only_its_data(app, root):
    everything, own = pages_below(root, []), pages_below(app, [])
    views = [name for door in DOORS.values() for name in door.views]
    for view in views:
        assert (view,) in everything
        status, text = get(app, "/data", path=[view])
        assert FOREIGN not in text, view
        assert status == 200 or (view,) not in own, view
    assert FOREIGN not in str(own)
    assert {("sqs", MINE), ("topics", MINE), ("groups", MINE)} <= own.keys()
    assert MINE in own["sns",]
    guessed = [path for path, text in everything.items() if FOREIGN in text and path not in own]
    assert {("sqs", FOREIGN), ("topics", FOREIGN), ("groups", FOREIGN)} <= {*guessed}
    for path in guessed:
        assert get(app, "/data", path=path)[0] == 403, path
    for view in ("sqs", "topics", "groups"):
        assert get(app, "/data", path=[view, "absent"])[0] == 403


def test_no_route_tells_of_anything_else(app, root):
    def is_sampled():
        what_others_have(root)
        return FOREIGN in get(root, "/requests")[1]

    wait_until(is_sampled)
    wait_until(
        lambda: all(FOREIGN in get(root, route)[1] for route in ("/metrics", "/backlog"))
    )
    data = (
        "/kv/bucket/key",
        "/files/file",
        "/files/",
        functions.LIST_PATH,
        functions.STATES_PATH,
    )
    for route in (*GETS, *ROUTES, *data):
        assert FOREIGN not in get(app, route)[1], route
    assert FOREIGN not in get(app, "/requests", kind="slowest")[1]
    for request in json.loads(get(root, "/requests")[1])["requests"]:
        assert FOREIGN not in get(app, "/requests", id=request["id"])[1]
    for keyspace, name in stored_tables(root):
        assert get(app, "/why", table=f"{keyspace}.{name}", key=MINE)[0] == 403, name
    bodies = dict.fromkeys(POSTS, [{"do": "drop", "name": "anel_kafka"}])  # noqa: RUF024
    statements = {
        "cql": "SELECT * FROM anel_aws.queues",
        "partiql": f"SELECT * FROM {TABLE}",
        "redis": f"GET {FOREIGN}",
    }
    languages = [name for door in DOORS.values() for name in door.query_languages]
    bodies["/query"] = [{"language": name, "text": statements[name]} for name in languages]
    for route, some in bodies.items():
        for body in some:
            with pytest.raises(HttpError, match="403"):
                app.http(
                    "POST",
                    route,
                    json.dumps(body).encode(),
                    {"Content-Type": "application/json"},
                )


# The log.


def is_logged(ring, *parts):
    lines = (ring.data / "node0" / "anel.log").read_text().splitlines()
    return any(all(part in line for part in parts) for line in lines)


def test_failed_logins_are_logged_on_every_port(ring, root):
    def through_aws(clients):
        url = "http://{}:{}".format(*clients.address("aws"))
        with closing(aws.connect(url, "sqs", key=clients.login)) as client:
            client.list_queues()

    attempts = {
        "resp": lambda clients: clients.redis().ping(),
        "cql": lambda clients: clients.cql,
        "http": lambda clients: clients.http("GET", "/status"),
        "aws": through_aws,
        "kafka": lambda clients: Wire(clients.address("kafka"), clients.login),
    }
    failures = (redis.AuthenticationError, NoHostAvailable, HttpError, ClientError, KafkaError)
    for door in DOORS:
        with ring.clients(login=Login("eve", "a-guess")) as clients, pytest.raises(failures):
            attempts[door](clients)
        parts = ("login failed for 'eve' from 127.0.0.1:", f" through {door}: ")
        wait_until(lambda parts=parts: is_logged(ring, *parts))
    with Wire(root.address("kafka")) as wire:
        wire.ask(SASL_HANDSHAKE, mechanism="SCRAM-SHA-256")
        assert wire.ask(SASL_AUTHENTICATE, token=b"malformed")["error_code"]
    wait_until(lambda: is_logged(ring, "login failed for '' from", "through kafka"))
    assert not is_logged(ring, "a-guess")


def test_changes_of_roles_are_logged_with_who_and_from_where(ring, root):
    root.cql.execute("CREATE ROLE audited WITH PASSWORD = 'unlogged'")
    root.redis().execute_command("ACL SETUSER", "audited", ">unlogged too")
    client = admin.AdminClient(settings(root))
    results(client.create_acls([acl("a\nb", restype="GROUP", principal="User:audited")]))
    root.cql.execute(
        "CREATE KEYSPACE audited WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"
    )
    root.http(
        "POST",
        "/keyspaces",
        b'{"do": "drop", "name": "audited"}',
        {"Content-Type": "application/json"},
    )
    role(ring, "drop", "audited", "--yes")
    by_root = "roles changed by 'root' from 127.0.0.1:"
    for parts in (
        (by_root, "through cql: create role audited"),
        (by_root, "through resp: ACL SETUSER audited"),
        (by_root, r"through kafka: grant SELECT on <group a\nb>, audited"),
        (by_root, "through http: <keyspace audited> belongs to nobody"),
        ("roles changed by '(owner)' through operator.sock: role audited is dropped",),
    ):
        wait_until(lambda parts=parts: is_logged(ring, *parts))
    assert not is_logged(ring, "unlogged")
