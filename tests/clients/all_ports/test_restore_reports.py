"""A table is whole or refused, single things come back alone, and the report says what did not."""

import json
import time
from contextlib import ExitStack, closing
from itertools import count
from unittest.mock import Mock

import pytest
import redis
from botocore.exceptions import ClientError
from cassandra import InvalidRequest
from click import UsageError
from click.testing import CliRunner

from anel.backup.restoring.journal import Journal
from anel.backup.restoring.link import Link
from anel.cli.backup.backup_commands import backup as backup_command
from anel.cli.backup.backup_commands import restore as restore_command
from anel.cli.backup.restore_link import RestoreLink
from anel.errors import CommandFailed, RequestFailed
from tests.clients.all_ports.test_restore_collisions import Site
from tests.kit import aws
from tests.kit.queues import Queue
from tests.process.kit.cql_client import long_timeout_cluster
from tests.process.kit.waiting import wait_until

SCHEMA = """
CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
CREATE TABLE shop.orders (customer int, n int, what text, PRIMARY KEY (customer, n));
CREATE MATERIALIZED VIEW shop.by_n AS SELECT * FROM shop.orders
    WHERE n IS NOT NULL AND customer IS NOT NULL PRIMARY KEY (n, customer);
CREATE TABLE shop.visits (site text, day int, total counter, PRIMARY KEY ((site, day)))
"""
OBJECTS = ["erased", "photos/a", "photos/b/c", "report", "reports"]


class Shop(Site):
    """A ring with data in every port, and a target with one backup of it, named `first`."""

    def __init__(self, stack, target):
        super().__init__(stack, "rocksdb")
        self.target = target
        host, port = self.node.address("cql")
        self.cql = stack.enter_context(
            long_timeout_cluster([host], port, protocol_version=4)
        ).connect()
        self.cql.default_timeout = None
        self.keys = stack.enter_context(
            redis.Redis(*self.node.address("resp"), decode_responses=True)
        )
        self.s3 = stack.enter_context(closing(aws.connect(self.node.url("aws"), "s3")))
        for statement in SCHEMA.split(";"):
            self.cql.execute(statement)
        for n in range(30):
            self.cql.execute(
                "INSERT INTO shop.orders (customer, n, what) VALUES (%s, %s, 'lamp')",
                (n % 2, n),
            )
        self.visit()
        self.create_table()
        for name in "abc":
            self.db.put_item(TableName="orders", Item={"p": {"S": name}})
        self.s3.create_bucket(Bucket="files")
        for key in OBJECTS:
            self.s3.put_object(Bucket="files", Key=key, Body=key.encode())
        self.keys.set("counter", 7)
        self.keys.rpush("list", *range(600))
        self.keys.expire("list", 6000)
        self.keys.rpush("short", "a", "b")
        Queue(self.sqs, "jobs").send("a")
        self.first = self.send()["name"]

    def run(self, command, *words):
        result = CliRunner().invoke(
            command, list(map(str, words)), catch_exceptions=False, standalone_mode=False
        )
        self.code = result.return_value or 0
        return result.stdout

    def send(self, *words):
        contact = ("--contact", self.contact.addresses[0])
        return json.loads(
            self.run(backup_command, "--target", self.target, "--json", *contact, *words)
        )

    def bring(self, *words):
        return self.run(
            restore_command, self.target, "--contact", self.contact.addresses[0], *words
        )

    def report(self, *words):
        """Restore; return the counts by table, and what was left out by reason."""
        answer = json.loads(self.bring(*words, "--json"))
        left_out = {
            each["reason"]: (each["count"], each["names"]) for each in answer["not_restored"]
        }
        return answer["tables"], left_out

    def interrupt(self, *words):
        """Stop a restore once it has written one row, and return its id."""
        put, numbers = Link.put, count()

        def put_once(link, *given, **part):
            if next(numbers):
                raise RequestFailed("interrupted")
            return put(link, *given, **part)

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Link, "put", put_once)
            patch.setattr(Link, "batch_bytes", 1)
            with pytest.raises(RequestFailed, match="interrupted"):
                self.bring(*words)
        return self.contact.get("/status")["restores"][0]["id"]

    def visit(self):
        self.cql.execute(
            "UPDATE shop.visits SET total = total + 1 WHERE site = 'a' AND day = 1"
        )

    def orders(self, table="orders"):
        return {each.n: each.what for each in self.cql.execute(f"SELECT * FROM shop.{table}")}

    def objects(self):
        return [
            each["Key"] for each in self.s3.list_objects_v2(Bucket="files").get("Contents", ())
        ]


@pytest.fixture
def shop(tmp_path):
    with ExitStack() as stack:
        yield Shop(stack, tmp_path / "target")


def test_a_half_restored_table_is_refused_omitted_and_its_last_backup_kept(shop):
    second = shop.send()["name"]
    shop.db.delete_table(TableName="orders")
    shop.send()
    shop.interrupt("--table", "orders", "--backup", shop.first)
    assert shop.db.describe_table(TableName="orders")["Table"]["TableStatus"] == "CREATING"
    with pytest.raises(ClientError, match="is being restored"):
        shop.db.scan(TableName="orders")
    with pytest.raises(InvalidRequest, match="is being restored"):
        shop.cql.execute("SELECT * FROM dynamodb.orders")

    sent = shop.send("--keep", 1)
    assert [each["omitted"] for each in sent["unfinished"]] == [[["table", "orders"]]]
    assert shop.code == 3
    assert shop.contact.get("/status")["backup"]["omits"]
    assert {shop.first, second} < set(sent["needed"])
    assert "so the backup omits table orders" in shop.run(backup_command, "list", shop.target)
    with pytest.raises(
        CommandFailed, match=f"was unfinished; the newest one that has it is {second}"
    ):
        shop.bring("--table", "orders", "--as", "again")
    assert (1, ["table orders"]) in shop.report("--check")[1].values()
    assert shop.code == 3

    shop.bring("--table", "orders", "--backup", shop.first)
    assert shop.db.describe_table(TableName="orders")["Table"]["TableStatus"] == "ACTIVE"
    assert shop.db.scan(TableName="orders")["Count"] == 3
    shop.run(backup_command, "unpin", shop.target, sent["name"])  # Its restore was refused.
    assert len(shop.send("--keep", 1)["removed"]) == 4


def test_a_table_that_is_being_replaced_is_refused_until_it_is_whole_or_discarded(shop):
    prepared = shop.cql.prepare("SELECT n FROM shop.orders WHERE customer = ?")
    shop.cql.execute("INSERT INTO shop.orders (customer, n) VALUES (0, 99)")
    shop.interrupt("--table", "shop.orders", "--replace")
    for statement in ("SELECT * FROM shop.by_n", "TRUNCATE shop.orders", prepared.bind([0])):
        with pytest.raises(InvalidRequest, match="is being restored"):
            shop.cql.execute(statement)
    shop.bring("--table", "shop.orders")
    assert shop.orders() == shop.orders("by_n") == dict.fromkeys(range(30), "lamp")
    assert len(list(shop.cql.execute(prepared, [0]))) == 15

    id_ = shop.interrupt("--table", "shop.orders", "--as", "copy")
    shop.run(restore_command, "--discard", id_, "--contact", shop.contact.addresses[0])
    assert shop.schema().table("shop", "copy") is None
    assert shop.contact.get("/status")["restores"] == []


def test_deleted_rows_are_named_and_come_back_with_undelete(shop):
    shop.cql.execute("DELETE FROM shop.orders WHERE customer = 1")
    shop.cql.execute("DELETE FROM shop.orders WHERE customer = 0 AND n = 0")
    shop.cql.execute("INSERT INTO shop.orders (customer, n, what) VALUES (1, 1, 'desk')")
    tables, left_out = shop.report("--table", "shop.orders", "--merge")
    assert tables["shop.orders"] == {"written": 0, "same": 14, "kept": 16, "skipped": 0}
    assert left_out["the ring has other values"] == (1, ["row (1, 1) of shop.orders"])
    assert left_out["deleted in the ring"][0] == 15
    text = shop.bring("--table", "shop.orders", "--merge")
    assert "deleted in the ring; add --undelete" in text
    assert "and 5 more" in text

    tables, _ = shop.report("--table", "shop.orders", "--key", 1, "--undelete")
    assert tables["shop.orders"] == {"written": 14, "same": 0, "kept": 1, "skipped": 0}
    assert (
        shop.orders()
        == shop.orders("by_n")
        == dict.fromkeys(range(2, 30), "lamp") | {1: "desk"}
    )

    shop.visit()
    _, left_out = shop.report("--table", "shop.visits", "--key", '["a", 1]')
    assert list(left_out.values()) == [(1, ["row ('a', 1) of shop.visits"])]
    with pytest.raises(CommandFailed, match="2 columns as a JSON array"):
        shop.bring("--table", "shop.visits", "--key", "a")


def test_the_exit_code_is_3_unless_the_ring_keeps_only_what_a_merge_was_asked_to(shop):
    def code(words):
        shop.bring(*words.split())
        return shop.code

    assert code("--key counter") == 0
    shop.keys.incr("counter")
    assert code("--key counter") == code("--key counter --merge --strict") == 3
    assert code("--key counter --merge") == code("--key counter --check") == 0
    assert code("--key short --key none --merge") == 3

    shop.s3.delete_object(Bucket="files", Key="report")
    shop.s3.put_bucket_versioning(Bucket="files", VersioningConfiguration={"Status": "Enabled"})
    assert code("--bucket files --key report") == 0


def test_old_messages_and_records_of_a_recent_backup_are_named(shop, monkeypatch):
    week_s = 7 * 86_400  # A topic's retention.
    for name in ("jobs", "purged"):
        shop.sqs.create_queue(QueueName=name)
        shop.sqs.set_queue_attributes(
            QueueUrl=name, Attributes={"MessageRetentionPeriod": str(week_s)}
        )
    shop.sqs.send_message(QueueUrl="purged", MessageBody="old")
    shop.sqs.purge_queue(QueueUrl="purged")
    shop.kafka.append(shop.kafka.create("events"), b"old")
    between_s = int(time.time()) + 1
    wait_until(lambda: time.time() > between_s + 1)
    shop.kafka.append(shop.kafka.create("young"), b"new")
    shop.sqs.send_message(QueueUrl="purged", MessageBody="new")
    shop.send()
    monkeypatch.setattr(RestoreLink, "wall_ms", lambda _: 1000 * (between_s + week_s))

    for kind, name in (("queue", "purged"), ("topic", "young")):
        shop.bring(f"--{kind}", name, "--as", "whole")
        assert shop.code == 0
    for kind, name in (("queue", "jobs"), ("topic", "events")):
        words = f"--{kind}", name, "--as", "late"
        assert f"of {kind} late will expire at once" in shop.bring(*words)
        assert shop.code == 3

    with monkeypatch.context() as patch:
        patch.setattr(Journal, "end", Mock(side_effect=RequestFailed("interrupted")))
        with pytest.raises(RequestFailed, match="interrupted"):
            shop.bring("--queue", "jobs", "--as", "resumed")
    shop.bring("--queue", "jobs", "--as", "resumed")
    assert shop.code == 3


def test_single_objects_and_keys_come_back_alone(shop):
    for key in OBJECTS:
        shop.s3.delete_object(Bucket="files", Key=key)
    shop.s3.put_object(Bucket="files", Key="photos/a", Body=b"new")
    _, left_out = shop.report(
        "--bucket", "files", "--key", "report", "--key", "none", "--prefix", "photos/"
    )
    assert shop.objects() == ["photos/a", "photos/b/c", "report"]
    assert left_out == {
        "not in this backup": (1, ["key none in bucket files"]),
        "kept as the ring has it": (1, ["object photos/a of bucket files"]),
    }

    shop.keys.delete("counter")
    shop.keys.incr("counter")
    shop.keys.lset("short", 1, "c")
    ((total, names),) = shop.report("--match", "*")[1].values()
    assert (total, sorted(names)) == (
        2,
        [f"Redis key {each} in database 0" for each in ("counter", "short")],
    )
    for key in ("counter", "list"):
        shop.bring("--key", key, "--as", f"old:{key}")
    assert shop.keys.mget("counter", "old:counter") == ["1", "7"]
    assert shop.keys.lrange("old:list", 0, -1) == shop.keys.lrange("list", 0, -1)
    assert shop.keys.ttl("old:list") > 0

    shop.sqs.delete_queue(QueueUrl="jobs")
    shop.keys.delete("short")
    shop.send()
    for words in (
        ("--queue", "jobs"),
        ("--key", "short"),
        ("--bucket", "files", "--key", "erased"),
    ):
        with pytest.raises(CommandFailed, match=f"choose it with --backup {shop.first}"):
            shop.bring(*words)
    with pytest.raises(
        CommandFailed, match="no other backup of that ring in the target has it"
    ):
        shop.bring("--key", "crad")


@pytest.mark.parametrize(
    "words",
    [
        "--undelete",
        "--undelete --queue jobs",
        "--undelete --table a.b --replace",
        "--prefix a",
        "--queue jobs --key a",
        "--bucket files --match a",
        "--bucket files --key a --database 1",
        "--table a.b --key 1 --replace",
        "--key a --key b --as c",
        "--keyspace a --key b",
    ],
)
def test_options_that_do_not_fit_are_refused(tmp_path, words):
    with pytest.raises(UsageError):
        restore_command.main([str(tmp_path), *words.split()], standalone_mode=False)


def test_one_partition_is_not_restored_into_a_table_that_another_restore_holds(shop):
    shop.cql.execute("DROP MATERIALIZED VIEW shop.by_n")
    shop.cql.execute("DROP TABLE shop.orders")
    shop.interrupt("--table", "shop.orders")
    with pytest.raises(CommandFailed, match="held by an unfinished restore"):
        shop.bring("--table", "shop.orders", "--key", 1)
    shop.bring("--table", "shop.orders")
    assert len(shop.orders()) == 30


def test_a_late_takeover_leaves_a_table_alone_that_has_been_released(shop, monkeypatch):
    second = shop.send()["name"]
    shop.db.delete_table(TableName="orders")
    shop.interrupt("--table", "orders", "--backup", shop.first)
    change_claims = Link.change_claims

    def after_the_first_has_finished(link, step, lives, claim=""):
        if step == "take" and lives:
            monkeypatch.undo()
            shop.bring("--table", "orders", "--backup", shop.first)
            shop.db.put_item(TableName="orders", Item={"p": {"S": "new"}})
        return change_claims(link, step, lives, claim)

    monkeypatch.setattr(Link, "change_claims", after_the_first_has_finished)
    with pytest.raises(CommandFailed):
        shop.bring("--table", "orders", "--backup", second)
    assert shop.db.scan(TableName="orders")["Count"] == 4
