"""A restore brings objects back readable, or refuses with advice that works."""

import json
from contextlib import ExitStack, closing, redirect_stderr
from io import StringIO

import pytest
from redis import Redis

from anel.cli.backup import restore as under_test
from anel.cli.backup.backup import backup
from anel.cli.backup.restore import RestoreOptions
from anel.cli.backup.restore_link import RestoreLink
from anel.cli.contact import Contact
from anel.cli.failures import CommandFailed
from anel.doors.http.files.naming import Change
from anel.doors.http.files.store import FileStore
from anel.doors.kit.parts.sweeper import Sweeper
from anel.doors.kit.ring import spawn
from anel.errors import InvalidRequest
from anel.runtime.host.door_backend import DoorBackend
from anel.testing import cluster
from tests.kit import aws
from tests.kit.http import HttpClient
from tests.kit.kafka import Wire
from tests.kit.queues import Queue
from tests.process.kit.waiting import wait_until

STREAM = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
SNS_TOPIC = "arn:aws:sns:us-east-1:000000000000:news"


class Site:
    """A ring of one node, with a client of each service."""

    def __init__(self, stack, store):
        self.ring = stack.enter_context(cluster(1, store=store, replication=1))
        self.node = self.ring.nodes[0]
        self.contact = Contact(["{}:{}".format(*self.node.address("http"))], "")
        self.kafka = stack.enter_context(Wire(self.node.address("kafka")))
        self.db, self.sqs, self.sns, self.streams = (
            stack.enter_context(closing(aws.connect(self.node.url("aws"), service)))
            for service in ("dynamodb", "sqs", "sns", "dynamodbstreams")
        )

    def create_table(self):
        indexes, types = [aws.index("by_g", "g")], {"p": "S", "g": "S"}
        aws.create_table(
            self.db,
            "orders",
            types=types,
            StreamSpecification=STREAM,
            GlobalSecondaryIndexes=indexes,
        )

    def fill(self, text):
        self.kafka.append("events", (b"k", text.encode()))
        Queue(self.sqs, "jobs").send(text)
        self.db.put_item(TableName="orders", Item={"p": {"S": text}, "g": {"S": "g"}})
        wait_until(lambda: text in self.changes())

    def back_up(self, to):
        backup(self.node.config.data, None, str(to), as_json=True)
        return to

    def restore(self, folder, *keyspaces, **options):
        given = RestoreOptions(folder, keyspaces, False, False, False, None)._replace(**options)
        under_test.restore(self.contact, given, as_json=True)

    def records(self):
        return [record.value.decode() for record in self.kafka.read("events")]

    def messages(self):
        return sorted(Queue(self.sqs, "jobs").bodies())

    def subscribers(self):
        found = self.sns.list_subscriptions_by_topic(TopicArn=SNS_TOPIC)["Subscriptions"]
        return [each["Endpoint"].rpartition(":")[2] for each in found]

    def shard(self):
        arn = self.db.describe_table(TableName="orders")["Table"]["LatestStreamArn"]
        (shard,) = self.streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]
        return {"StreamArn": arn, "ShardId": shard["ShardId"]}

    def numbered_changes(self, kind="TRIM_HORIZON", **start):
        """Yield the key and the sequence number of each record in the stream."""
        found = self.streams.get_shard_iterator(**self.shard(), ShardIteratorType=kind, **start)
        iterator = found["ShardIterator"]
        while (page := self.streams.get_records(ShardIterator=iterator))["Records"]:
            for each in page["Records"]:
                yield each["dynamodb"]["Keys"]["p"]["S"], each["dynamodb"]["SequenceNumber"]
            iterator = page["NextShardIterator"]

    def changes(self, kind="TRIM_HORIZON", **start):
        return [key for key, _ in self.numbered_changes(kind, **start)]

    def indexed(self):
        items = self.db.scan(TableName="orders", IndexName="by_g")["Items"]
        return sorted(item["p"]["S"] for item in items)

    def schema(self):
        return self.ring.call(lambda: self.node.server.node.schema.schema)


@pytest.fixture(scope="module")
def backups(tmp_path_factory):
    """Two backups of one ring: with the data "a", and later with "a" and "b"."""
    folder = tmp_path_factory.mktemp("backups")
    with ExitStack() as stack:
        site = Site(stack, "rocksdb")
        site.kafka.create("events")
        site.create_table()
        site.sns.create_topic(Name="news")
        site.sns.subscribe(
            TopicArn=SNS_TOPIC, Protocol="sqs", Endpoint=Queue(site.sqs, "jobs").arn
        )
        HttpClient(site.node).send("PUT", "/files/notes", b"text")
        site.fill("a")
        first = site.back_up(folder / "first")
        site.fill("b")
        return first, site.back_up(folder / "second")


@pytest.fixture
def site():
    with ExitStack() as stack:
        yield Site(stack, "memory")


def refusal(site, folder, **options):
    """Return the lines that name objects, after checking that the schema has not changed."""
    before = site.schema()
    with (
        redirect_stderr(StringIO()) as said,
        pytest.raises(CommandFailed, match="nothing was restored"),
    ):
        site.restore(folder, **options)
    assert site.schema() == before
    return [line.strip() for line in said.getvalue().splitlines()]


def test_a_topic_that_a_client_has_created_again_is_refused_until_it_is_deleted(site, backups):
    site.kafka.describe("events", creates=True)
    assert refusal(site, backups[0], merge=True) == [
        "the Kafka topic events was created again: delete it, or restore it under another name "
        "with --topic and --as"
    ]
    site.kafka.delete("events")
    site.restore(backups[0], merge=True)
    assert site.records() == ["a"]


def test_a_table_with_another_stream_is_refused_until_it_is_deleted(site, backups):
    site.create_table()
    progress, line = refusal(site, backups[0], replace=True)
    assert progress == "reading the whole backup before anything is deleted"
    assert line.startswith(
        "the stream shard orders/0 is not in the stream that the ring's table"
    )
    site.db.delete_table(TableName="orders")
    site.restore(backups[0], merge=True)
    assert site.changes() == ["a"]


def test_replace_brings_back_what_clients_have_created_again(site, backups):
    site.kafka.create("events")
    site.kafka.append("events", (b"k", b"new"))
    Queue(site.sqs, "jobs").send("new")
    site.sns.create_topic(Name="news")
    queue, topic, _ = refusal(site, backups[0], merge=True)
    assert queue.startswith("the queue jobs was created again: delete it")
    assert topic.startswith("the SNS topic news was created again")
    site.restore(backups[0], replace=True)
    assert (site.records(), site.messages(), site.subscribers()) == (["a"], ["a"], ["jobs"])


@pytest.mark.parametrize("way", ["merge", "replace"])
def test_what_was_deleted_in_the_same_ring_comes_back(site, backups, way):
    site.restore(backups[0])
    site.fill("new")
    site.sqs.delete_queue(QueueUrl="jobs")
    site.sns.delete_topic(TopicArn=SNS_TOPIC)
    site.kafka.delete("events")
    site.restore(backups[0], **{way: True})
    assert len(site.sqs.list_queues()["QueueUrls"]) == 1
    assert site.subscribers() == ["jobs"]
    site.fill("c")
    assert (site.records(), site.messages()) == (["a", "c"],) * 2
    changes = ["a", "new", "c"] if way == "merge" else ["a", "c"]
    assert (site.changes(), wait_until(site.indexed)) == (changes, sorted(changes))


def test_a_newer_backup_leaves_older_logs_whole_and_names_them(site, backups, capsys):
    site.restore(backups[0])
    capsys.readouterr()
    site.restore(backups[1], merge=True)
    objects = json.loads(capsys.readouterr().out)["objects"]
    kept = {each["name"] for each in objects if each["outcome"] == "kept"}
    assert kept == {"jobs", "orders/0", "events"}
    assert (site.records(), site.messages()) == (["a"],) * 2


def test_an_older_backup_can_be_merged_into_newer_logs(site, backups):
    site.restore(backups[1])
    site.restore(backups[0], merge=True)
    assert (site.records(), site.messages(), site.changes()) == (["a", "b"],) * 3


def test_a_file_whose_parts_were_swept_comes_back(site, backups):
    http = HttpClient(site.node)
    site.restore(backups[0])

    def sweep(node, done):
        store = FileStore(DoorBackend(node, node.env, None), bytes)
        store.lease_ms = 0

        async def sweep_all():
            _, file = await store.change("notes", Change({}))
            while await store.list_parts(file.version, 0):
                await Sweeper(store, store.versions_in_use, 0).sweep()
                await store.ring.sleep(1)

        spawn(sweep_all, done)

    site.ring.ask(0, sweep)
    site.restore(backups[0], "anel_files", merge=True)
    assert http.send("GET", "/files/notes")[1] == b"text"


def test_a_topic_that_is_created_during_the_restore_fails_it(
    site, backups, monkeypatch, capsys
):
    swap = RestoreLink.swap

    def interfere(link, *swaps, **options):
        site.kafka.describe("events", creates=True)
        return swap(link, *swaps, **options)

    monkeypatch.setattr(RestoreLink, "swap", interfere)
    with pytest.raises(CommandFailed, match="the restore is incomplete"):
        site.restore(backups[0], merge=True)
    assert "the Kafka topic events was created again" in capsys.readouterr().err


def test_a_file_whose_lease_expires_while_it_is_sent_gets_no_name(site, backups, monkeypatch):
    monkeypatch.setattr("anel.backup.restoring.writer.PART_LEASE_MS", 0)
    with pytest.raises(CommandFailed, match="run the same command again"):
        site.restore(backups[0], "anel_files", replace=True)
    assert HttpClient(site.node).send("GET", "/files/notes")[1] != b"text"


def test_partial_restores_the_rest_and_names_what_is_hidden(site, backups, capsys):
    site.kafka.create("events")
    site.restore(backups[0], merge=True, partial=True)
    (hidden,) = json.loads(capsys.readouterr().out)["hidden"]
    assert hidden.startswith("the Kafka topic events")
    assert site.messages() == ["a"]


def test_a_table_with_rows_is_refused_before_any_table_is_created(site, backups):
    site.kafka.create("other")
    before = site.schema()
    with pytest.raises(InvalidRequest, match=r"anel_kafka\.topics is not empty: add --merge"):
        site.restore(backups[0])
    assert site.schema() == before


def test_a_restore_names_the_databases_whose_limit_evicts_its_keys(site, tmp_path, capsys):
    limits = {
        1: ("50kb", "allkeys-lru"),
        2: ("1mb", "allkeys-lru"),
        3: ("50kb", "volatile-lru"),
    }
    limits[4] = limits[3]  # Only its keys expire.
    with ExitStack() as stack:
        old = Site(stack, "rocksdb")
        for number, (size, policy) in limits.items():
            before, now = (
                stack.enter_context(Redis(*each.node.address("resp"), db=number))
                for each in (old, site)
            )
            for key in range(10):
                before.set(key, bytes(10_000), ex=9_999 if number == 4 else None)
            now.config_set("maxmemory", size, "maxmemory-policy", policy)
        old.back_up(tmp_path)
    capsys.readouterr()
    site.restore(tmp_path)
    (evicted,) = json.loads(capsys.readouterr().out)["not_restored"]
    assert [line.partition(" has room for 50")[0] for line in evicted["names"]] == [
        "Redis's database 1",
        "Redis's database 4",
    ]
