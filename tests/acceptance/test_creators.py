"""Whoever creates a bucket, a queue, a topic or a DynamoDB table may alter and drop just that one."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from itertools import count
from threading import Barrier
from types import SimpleNamespace

import pytest
from botocore.exceptions import ClientError

from anel.doors.aws.dynamodb.context import Context
from anel.doors.aws.service import Caller
from anel.doors.kafka.apis import configs as kafka_configs
from anel.doors.kafka.apis import topics as kafka_topics
from anel.doors.kafka.apis.offsets import DELETE_RECORDS
from anel.doors.kafka.apis.topics import CREATE_PARTITIONS
from anel.doors.kafka.errors import Code, KafkaError
from tests.acceptance.clients import TIMEOUT_S, Login
from tests.acceptance.named_roles import DENIED, all_clients, queue_arn, role, topic_arn
from tests.acceptance.ring import Ring
from tests.clients.s3.kit.closed_ring import new_key
from tests.clients.s3.test_passwords import signed
from tests.kit import aws
from tests.kit.kafka import Wire, checked

TAGS = [{"Key": "a", "Value": "b"}]
_names = (f"thing-{number}" for number in count())


class Bucket:
    def create(self, clients, name):
        clients.s3.create_bucket(Bucket=name)

    def alter(self, clients, name):
        clients.s3.put_bucket_tagging(Bucket=name, Tagging={"TagSet": TAGS})

    def drop(self, clients, name):
        clients.s3.delete_bucket(Bucket=name)


class Queue:
    def create(self, clients, name):
        clients.sqs.create_queue(QueueName=name)

    def alter(self, clients, name):
        clients.sqs.set_queue_attributes(QueueUrl=name, Attributes={"VisibilityTimeout": "9"})

    def drop(self, clients, name):
        clients.sqs.delete_queue(QueueUrl=name)


class SnsTopic:
    def create(self, clients, name):
        clients.sns.create_topic(Name=name)

    def alter(self, clients, name):
        clients.sns.tag_resource(ResourceArn=topic_arn(name), Tags=TAGS)

    def drop(self, clients, name):
        clients.sns.delete_topic(TopicArn=topic_arn(name))


class Table:
    def create(self, clients, name):
        with suppress(clients.dynamodb.exceptions.ResourceInUseException):
            aws.create_table(clients.dynamodb, name)

    def alter(self, clients, name):
        arn = f"arn:aws:dynamodb:us-east-1:000000000000:table/{name}"
        clients.dynamodb.tag_resource(ResourceArn=arn, Tags=TAGS)

    def drop(self, clients, name):
        clients.dynamodb.delete_table(TableName=name)


class KafkaTopic:
    def create(self, clients, name):
        try:
            clients.kafka.create(name)
        except KafkaError as error:
            if error.code != Code.TOPIC_ALREADY_EXISTS:
                raise

    def alter(self, clients, name):
        clients.kafka.configure(name, retention_ms="3600000")

    def drop(self, clients, name):
        clients.kafka.delete(name)


KINDS = (Bucket(), Queue(), SnsTopic(), Table(), KafkaTopic())
every_kind = pytest.mark.parametrize("kind", KINDS, ids=lambda kind: type(kind).__name__)


def may(action, clients, name):
    """Return whether an action succeeds; any error but a refusal of the role fails the test."""
    try:
        action(clients, name)
    except ClientError as error:
        if error.response["Error"]["Code"] not in ("AccessDenied", DENIED):
            raise
    except KafkaError as error:
        if error.code != Code.TOPIC_AUTHORIZATION_FAILED:
            raise
    else:
        return True
    return False


def has_no_right(kind, clients, name):
    return not may(kind.alter, clients, name) and not may(kind.drop, clients, name)


def login_of(name):
    return Login(name, f"{name}'s password")


def add_role(ring, name, grant):
    (file := ring.data.parent / "password").write_text(login_of(name).password)
    role(ring, "add", name, "--password-file", str(file))
    assert "buckets, queues and topics" in role(ring, "grant", name, grant, "--on", "all")


def new_role(ring, name, grant="create,select,modify"):
    add_role(ring, name, grant)
    return all_clients(ring, login_of(name))


def closed_ring(folder):
    return Ring(folder, 1, ANEL_PASSWORDS="required")


@pytest.fixture(scope="module")
def ring(tmp_path_factory):
    with closed_ring(tmp_path_factory.mktemp("ring") / "data") as ring:
        yield ring


@pytest.fixture(scope="module")
def ana(ring):
    with new_role(ring, "ana") as clients:
        yield clients


@pytest.fixture(scope="module")
def bia(ring):
    with new_role(ring, "bia") as clients:
        yield clients


@every_kind
def test_the_right_is_the_creators_alone_and_ends_with_the_thing(kind, ana, bia):
    name = next(_names)
    for creator, other in ((ana, bia), (bia, ana)):
        for clients in (creator, other, creator):
            kind.create(clients, name)
        assert has_no_right(kind, other, name)
        kind.alter(creator, name)
        kind.drop(creator, name)
        assert has_no_right(kind, creator, name)


@every_kind
def test_of_two_roles_that_race_one_becomes_the_creator(kind, ana, bia):
    start = Barrier(2)

    def create(clients, name):
        start.wait(TIMEOUT_S)
        kind.create(clients, name)

    with ThreadPoolExecutor(2) as pool:
        for _ in range(3):
            name = next(_names)
            list(pool.map(create, (ana, bia), (name, name)))
            assert sorted(may(kind.alter, each, name) for each in (ana, bia)) == [False, True]


def test_the_right_needs_create_and_passes_to_no_later_role_of_the_name(ring):
    name = next(_names)
    with new_role(ring, "cai") as cai:
        for kind in KINDS:
            kind.create(cai, name)
        role(ring, "revoke", "cai", "create", "--on", "all")
        assert all(has_no_right(kind, cai, name) for kind in KINDS)
        role(ring, "grant", "cai", "create", "--on", "all")
        assert all(may(kind.alter, cai, name) for kind in KINDS)
    role(ring, "drop", "cai", "--yes")
    with new_role(ring, "cai") as successor:
        for kind in KINDS:
            assert has_no_right(kind, successor, name)
            kind.create(successor, name)
            assert has_no_right(kind, successor, name)


def test_a_creator_neither_publishes_nor_reads_without_a_grant(ring):
    name = next(_names)
    with new_role(ring, "dan", "create,modify") as dan:
        for kind in KINDS:
            kind.create(dan, name)
        with aws.refused("SELECT", DENIED):
            dan.sns.subscribe(
                TopicArn=topic_arn(name), Protocol="sqs", Endpoint=queue_arn(name)
            )
        role(ring, "grant", "dan", "select", "--on", "all")
        dan.sns.subscribe(TopicArn=topic_arn(name), Protocol="sqs", Endpoint=queue_arn(name))
        with aws.refused("AUTHORIZE", "AccessDenied"):
            dan.s3.put_bucket_acl(Bucket=name, ACL="public-read")


def test_a_creator_deletes_versions(ana, bia):
    place = {"Bucket": next(_names), "Key": "key"}
    ana.s3.create_bucket(Bucket=place["Bucket"])
    versioning = {"Status": "Enabled"}
    ana.s3.put_bucket_versioning(Bucket=place["Bucket"], VersioningConfiguration=versioning)
    first, second = (ana.s3.put_object(**place)["VersionId"] for _ in range(2))
    batch = {
        "Bucket": place["Bucket"],
        "Delete": {"Objects": [{"Key": "key", "VersionId": second}]},
    }
    with aws.refused("DROP", "AccessDenied"):
        bia.s3.delete_object(**place, VersionId=first)
    assert bia.s3.delete_objects(**batch)["Errors"][0]["Code"] == "AccessDenied"
    ana.s3.delete_object(**place, VersionId=first)
    assert "Errors" not in ana.s3.delete_objects(**batch)
    ana.s3.delete_bucket(Bucket=place["Bucket"])


def test_who_has_created_a_topic_by_asking_for_it_grows_and_truncates_it(ana, bia):
    def grow(clients, name):
        topics = [{"name": name, "count": 9, "assignments": None}]
        checked(clients.kafka.ask(CREATE_PARTITIONS, topics=topics)["topics"][0])

    def truncate(clients, name):
        topics = [{"name": name, "partitions": [{"index": 0, "offset": 0}]}]
        checked(clients.kafka.ask(DELETE_RECORDS, topics=topics)["topics"][0]["partitions"][0])

    name = next(_names)
    for clients in (ana, bia):
        checked(clients.kafka.describe(name, creates=True))
    for action in (grow, truncate):
        assert (may(action, bia, name), may(action, ana, name)) == (False, True)


def test_a_slow_request_does_not_change_the_next_bucket_of_the_name(ring, ana, bia):
    name, body = (
        next(_names),
        b"<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>",
    )
    ana.s3.create_bucket(Bucket=name)
    url = f"{ana.s3.meta.endpoint_url}/{name}?tagging"
    headers = signed(new_key(ring, "ana"), "PUT", url)
    headers |= {"Transfer-Encoding": "chunked", "Expect": "100-continue"}
    with closing(HTTPConnection(*ana.address("aws"), timeout=TIMEOUT_S)) as connection:
        connection.request("PUT", f"/{name}?tagging", None, headers)
        # The node asks for the body only once it has authorized the request.
        assert connection.sock.recv(100).startswith(b"HTTP/1.1 100")
        ana.s3.delete_bucket(Bucket=name)
        bia.s3.create_bucket(Bucket=name)
        connection.send(b"%x\r\n%s\r\n0\r\n\r\n" % (len(body), body))
        assert b"NoSuchBucket" in connection.getresponse().read()
    with aws.refused(code="NoSuchTagSet"):
        bia.s3.get_bucket_tagging(Bucket=name)


def test_the_write_itself_refuses_a_thing_of_another_creator(anel_aws, anel_kafka, monkeypatch):
    """The doors admit each request as if its role had created an earlier thing of the name."""

    async def admit(*_):
        return "another"

    def admit_to_table(context, name, _):
        return context.managed_table(name), context.catalog.confined_to("another")

    with ExitStack() as stack:
        clients = SimpleNamespace(
            kafka=stack.enter_context(Wire(anel_kafka.ring.nodes[0].address("kafka")))
        )
        for api in ("s3", "sqs", "sns", "dynamodb"):
            setattr(clients, api, stack.enter_context(closing(aws.connect(anel_aws.url, api))))
        for kind in KINDS:
            kind.create(clients, "thing")
        for owner in (Caller, kafka_configs, kafka_topics):
            monkeypatch.setattr(owner, "require_or_creator", admit)
        monkeypatch.setattr(Context, "table_to_change", admit_to_table)
        for kind in KINDS:
            for action in (kind.alter, kind.drop):
                with pytest.raises((ClientError, KafkaError), match=r"not (exist|found|host)"):
                    action(clients, "thing")


def test_a_restore_brings_the_right_back_only_with_its_role(ring, ana, bia):
    name, folder = next(_names), ring.data.parent
    for kind in KINDS:
        kind.create(ana, name)
        kind.create(bia, f"{name}-b")
    for each in (
        "eva",
        "fia",
    ):  # They have no access keys, whose absence would be reported too.
        add_role(ring, each, "create")
        with Wire(ana.address("kafka"), login_of(each)) as wire:
            wire.create()
    ring.anel("backup", "--to", folder / "backup")
    with closed_ring(folder / "restored") as restored, new_role(restored, "bia") as recreated:
        for each, grant in (("eva", "create"), ("fia", "create,alter,drop")):
            add_role(restored, each, grant)
        report = restored.anel("restore", folder / "backup", "--merge", "--roles")
        assert ("role eva" in report, "role fia" in report) == (True, False)
        with all_clients(restored, login_of("ana")) as creator:
            for kind in KINDS:
                assert has_no_right(kind, recreated, f"{name}-b")
                assert has_no_right(kind, creator, f"{name}-b")
                kind.alter(creator, name)
                kind.drop(creator, name)


def test_a_copy_that_a_restore_makes_has_no_creator(ring, ana):
    name, backup = next(_names), ring.data.parent / "backup to copy from"
    options = {"--bucket": Bucket(), "--queue": Queue(), "--table": Table()}
    options |= {"--topic": KafkaTopic()}
    for kind in options.values():
        kind.create(ana, name)
    ring.anel("backup", "--to", backup)
    for option in options:
        ring.anel("restore", backup, option, name, "--as", f"{name}-copy")
    assert [it for it in options if not has_no_right(options[it], ana, f"{name}-copy")] == []


def test_a_declared_role_keeps_its_things_in_a_new_ring_with_its_declaration(tmp_path):
    app = login_of("app")
    (file := tmp_path / "declared.toml").write_text(
        f'role.app = {{password = "{app.password}", grants.all = ["CREATE"]}}'
    )
    variables = {"ANEL_PASSWORDS": "required", "ANEL_DECLARE_FILE": str(file)}

    def wire_to(ring):
        with ring.clients() as clients:
            return Wire(clients.address("kafka"), app)

    with Ring(tmp_path / "data", 1, **variables) as ring, wire_to(ring) as wire:
        wire.create("orders")
        ring.anel("backup", "--to", tmp_path / "backup")
    with Ring(tmp_path / "new", 1, **variables) as ring, wire_to(ring) as wire:
        ring.anel("restore", tmp_path / "backup", "--roles")
        wire.delete("orders")


def test_the_right_holds_at_every_node_also_if_one_was_down(tmp_path):
    name = next(_names)
    with Ring(tmp_path / "data", 3, ANEL_PASSWORDS="required") as ring:
        add_role(ring, "ana", "create")
        with all_clients(ring, login_of("ana")) as ana:
            ring.kill(2)
            for kind in KINDS:
                kind.create(ana, name)
        ring.start(2)
        ring.members.reverse()
        with all_clients(ring, login_of("ana")) as ana:
            for kind in KINDS:
                kind.alter(ana, name)
                kind.drop(ana, name)
