"""Restores into three nodes beside backups and prunes, on tight disks, and after a migration."""

import json
import os
import shutil
import time
from contextlib import closing, contextmanager

import pytest
from click.testing import CliRunner
from msgspec.structs import replace
from redis import Redis

from anel.backup.node import disks
from anel.backup.restoring.link import Link
from anel.backup.restoring.preflight import Preflight
from anel.backup.targets.repository import Repository
from anel.cli.backup.backup_commands import backup, restore
from anel.cli.backup.restore_link import RestoreLink
from anel.cli.failures import NoAnswer
from anel.errors import CommandFailed, NoSpace, RequestFailed
from anel.limits import MIB
from anel.node.door_calls import DoorCalls
from anel.storage.rocks import RocksStore
from anel.testing import cluster
from anel.testing.cql import cql_session
from tests.acceptance.ring import Ring
from tests.acceptance.samples.aws import client
from tests.acceptance.samples.kafka import wire
from tests.kit import aws
from tests.kit.queues import Queue
from tests.process.faults.test_damaged_parts import BUCKET, body, download, upload
from tests.process.faults.test_mending import lose, target  # noqa: F401 - a fixture.
from tests.process.kit.waiting import wait_until

KEYS = {f"key{number}": b"value" for number in range(50)}


def run(command, *words, code=0):
    """Run a command in this process, and return its JSON."""
    words = [*map(str, words), "--json"]
    done = CliRunner().invoke(command, words, catch_exceptions=False, standalone_mode=False)
    assert code in (None, done.return_value or 0), done.output
    return json.loads(done.stdout)


@contextmanager
def before_first(owner, name, action):
    """Run an action just before the first call of a method."""
    real, actions = getattr(owner, name), iter([action])

    def method(*given, **named):
        next(actions, lambda: None)()
        return real(*given, **named)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(owner, name, method)
        yield
    assert not list(actions), f"{name} was not called"


def interrupt(*words):
    """Stop a restore between its deletion and its first row."""

    def fail():
        raise RequestFailed("interrupted")

    with before_first(Link, "put", fail), pytest.raises(RequestFailed, match="interrupted"):
        run(restore, *words)


@pytest.fixture(autouse=True)
def own_temporary_folder(tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))


@pytest.fixture(scope="module")
def ring(tmp_path_factory):
    with Ring(tmp_path_factory.mktemp("ring") / "data", 3, has_roles=False) as ring:
        yield ring


@pytest.fixture
def clients(ring):
    with ring.clients() as clients:
        yield clients


def back_up(ring, *place, code=0):
    return run(backup, "--data", ring.data, "--keep", 1, "--target", *place, code=code)


@pytest.mark.parametrize("target", ["encrypted-s3"], indirect=True)
def test_a_backup_stays_until_its_restore_has_completed(ring, clients, target):  # noqa: F811
    clients.redis().mset(KEYS)
    good = back_up(ring, *target)["name"]
    clients.redis().set("later", 1)
    words = *target, "--data", ring.data, "--keyspace", "redis", "--replace"
    with before_first(Repository, "read_chunk", lambda: back_up(ring, *target)):
        interrupt(*words)
    half = back_up(ring, *target, code=3)["name"]
    wait_until(lambda: "the last backup is incomplete" in ring._run("status").stdout)

    advice = f"being restored with --backup {good}, or accept this one with --backup {half}"
    assert advice in run(restore, *words, "--check", code=1)["refusals"][0]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Repository, "read_chunk", lambda *_: pytest.fail("it was fetched"))
        with pytest.raises(CommandFailed, match=advice):
            run(restore, *words)

    run(restore, "--data", ring.data, "--discard", ring.status(0)["restores"][0]["id"])
    (held,) = back_up(ring, *target)["held"]
    assert (held["names"], held["pinned_by"]) == ([good], "restore")
    other_node = "{}:{}".format(*ring.clients(2).address("http"))
    run(
        restore,
        *target,
        "--contact",
        other_node,
        "--keyspace",
        "redis",
        "--replace",
        "--backup",
        good,
    )
    assert clients.redis().exists(*KEYS) == clients.redis().dbsize() == len(KEYS)
    assert run(backup, "list", *target)["held"] == []

    run(backup, "pin", *target, good)
    assert good not in back_up(ring, *target)["removed"]
    run(backup, "unpin", *target, good)
    assert run(backup, "prune", *target, "--keep", 1)["removed"] == [good]


def test_changed_definitions_are_named(ring, clients, tmp_path):
    cql, db = clients.cql.execute, client(clients, "dynamodb")
    cql(
        "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}"
    )
    cql("CREATE TABLE shop.users (id int PRIMARY KEY, city text)")
    cql("CREATE INDEX by_city ON shop.users (city)")
    cql(
        "CREATE MATERIALIZED VIEW shop.cities AS SELECT * FROM shop.users "
        "WHERE city IS NOT NULL AND id IS NOT NULL PRIMARY KEY (city, id)"
    )
    aws.create_table(db, "orders")
    back_up(ring, tmp_path / "target")
    words = tmp_path / "target", "--data", ring.data, "--replace", "--strict"
    for _ in range(2):  # The copy's index gets another name.
        assert run(restore, *words, "--table", "shop.users", "--as", "copy")["warnings"] == []
    words += "--keyspace", "shop", "--keyspace", "dynamodb"

    cql("ALTER TABLE shop.users ADD mail text")
    cql("ALTER TABLE shop.users WITH default_time_to_live = 60")
    ttl, added = run(restore, *words, "--check")["warnings"]
    assert added == "the column mail of table shop.users was added after the backup, and stays"
    cql(ttl.split("`")[1])
    cql("DROP INDEX shop.by_city")
    cql("DROP MATERIALIZED VIEW shop.cities")
    db.update_time_to_live(
        TableName="orders", TimeToLiveSpecification={"Enabled": True, "AttributeName": "made"}
    )
    for options in (["--check"], []):
        ttl, *others = run(restore, *words, *options, code=3)["warnings"]
        assert ttl.startswith("the time to live by made of table orders is new")
        assert others == [
            "the view cities of table shop.users was removed after the backup",
            "the index by_city of table shop.users was removed after the backup",
            added,
        ]


def test_rules_and_retentions_that_delete_again_are_named(ring, clients, tmp_path, monkeypatch):
    s3 = client(clients, "s3")
    s3.create_bucket(Bucket="files")
    s3.put_object(Bucket="files", Key="logs/1", Body=b"text")

    def expire(prefix):
        rule = {"ID": prefix, "Status": "Enabled", "Filter": {"Prefix": prefix}}
        rules = {"Rules": [rule | {"Expiration": {"Days": 1}}]}
        s3.put_bucket_lifecycle_configuration(Bucket="files", LifecycleConfiguration=rules)

    def warnings(*options, code=0):
        words = tmp_path / "target", "--data", ring.data, "--check", "--strict", *options
        return run(restore, *words, code=code)["warnings"]

    expire("logs/")
    Queue(client(clients, "sqs"), "jobs").send("a")
    wire(clients).append(wire(clients).create("events"), b"a")
    wire(clients).create("empty")
    back_up(ring, tmp_path / "target")
    assert warnings("--replace") == []

    monkeypatch.setattr(RestoreLink, "wall_ms", lambda _: int(time.time() + 8 * 86_400) * 1000)
    own, queue, topic = sorted(warnings("--replace", code=3))
    assert "rule 'logs/' of bucket files deletes restored objects at once" in own
    assert "queue jobs will expire at once" in queue
    assert topic.endswith("older than their retention of 7 days")
    for prefix, code, effect in (("other", 0, "may delete"), ("log", 3, "deletes")):
        expire(prefix)
        (new,) = warnings("--merge", code=code)
        assert f"rule '{prefix}' of bucket files is new, and {effect}" in new
    s3.delete_bucket_lifecycle(Bucket="files")
    assert warnings("--merge") == []


def test_overlapping_backups_pin_the_one_before_a_loss_and_a_restore_pins_its_donor(tmp_path):
    with Ring(tmp_path / "data", 3, has_roles=False) as ring:
        early, late = tmp_path / "early", tmp_path / "late"
        # No search finds the part in this one, as with Kafka's records that had not yet moved.
        before = back_up(ring, early)["name"]
        with ring.clients() as clients:
            upload(clients, ["lost"])
            clients.redis().mset(KEYS)
        donor = back_up(ring, late)["name"]
        lose(ring, "lost")
        with before_first(Repository, "add", lambda: back_up(ring, early, code=3)):
            back_up(ring, early, code=3)
        assert before in back_up(ring, early, code=3)["before_losses"]

        needy = back_up(ring, late, code=3)["name"]
        words = late, "--data", ring.data, "--replace", "--backup", needy
        interrupt(*words)
        assert all(list(late.glob(f"leases/backup-{name}.pin-*")) for name in (donor, needy))
        back_up(ring, late, code=3)
        run(restore, *words)
        assert list(late.glob("leases/*")) == []
        with ring.clients() as clients:
            assert download(client(clients, "s3"), "lost") == body("lost")


def test_replace_counts_only_the_space_that_it_frees(tmp_path, monkeypatch):
    """`tests/deployment/hosts/test_restore_room.py` shows on real disks that what is accepted also fits."""
    with (
        cluster(3) as ring,
        closing(aws.connect(ring.nodes[0].url("aws"), "s3")) as s3,
        Redis(*ring.nodes[0].address("resp")) as keys,
    ):
        s3.create_bucket(**BUCKET)
        s3.put_object(**BUCKET, Key="large", Body=os.urandom(8 * MIB))
        keys.mset(KEYS)
        words = target_and_contact(ring, tmp_path)
        run(backup, "--target", *words)
        words += ("--replace",)

        def refusal(*options):
            return "".join(run(restore, *words, *options, "--check", code=None)["refusals"])

        # The headroom and three logs take 160 MiB, which leaves less than one more copy.
        monkeypatch.setattr(RocksStore, "free_bytes", lambda _: 165 * MIB)
        # The reserves grow at their own pace, which `test_planned_room.py` covers.
        monkeypatch.setattr("anel.backup.restoring.room.reserve_bytes_for", lambda _: 0)
        wait_until(lambda: not refusal())  # The nodes drop their checkpoints.
        assert "other tables keep theirs" in refusal("--keyspace", "anel_s3")
        parts = f"{ring.nodes[2].config.data}/store/live/parts"
        shutil.copytree(parts, tmp_path / "links", copy_function=os.link)
        assert "the disk of nodes" in refusal()

        interrupt(*words[:-1], "--merge")  # That does not make the next one a repetition.
        with pytest.raises(CommandFailed, match="add --no-space-check"):
            run(restore, *words)
        assert keys.dbsize() == len(KEYS)
        interrupt(*words, "--no-space-check")

        def refuse():
            raise NoSpace

        with before_first(RestoreLink, "_answer", refuse):
            run(restore, *words)
        assert keys.dbsize() == len(KEYS)


def target_and_contact(ring, tmp_path):
    return tmp_path / "target", "--contact", "{}:{}".format(*ring.nodes[0].address("http"))


def test_a_backup_stays_pinned_if_the_report_advises_restoring_it_again(tmp_path):
    with (
        cluster(1, replication=1) as ring,
        closing(aws.connect(ring.nodes[0].url("aws"), "dynamodb")) as db,
    ):
        aws.create_table(db, "orders")
        words = target_and_contact(ring, tmp_path)
        good = run(backup, "--target", *words)["name"]
        ttl = {"Enabled": True, "AttributeName": "made"}
        db.update_time_to_live(TableName="orders", TimeToLiveSpecification=ttl)
        (lost,) = run(restore, *words, "--replace", code=3)["not_restored"]
        assert lost["advice"] == "turn the rule off, and restore again with --merge"
        assert run(backup, "--target", *words, "--keep", 1)["removed"] == []

        ttl["Enabled"] = False
        db.update_time_to_live(TableName="orders", TimeToLiveSpecification=ttl)
        run(restore, *words, "--merge", "--backup", good)
        assert good in run(backup, "--target", *words, "--keep", 1)["removed"]


def report_free_bytes(patch, free_bytes):
    """Change only what nodes tell a restore, since a gossiped figure would outlast the patch."""
    measure = disks.measure
    patch.setattr(
        disks, "measure", lambda *given: replace(measure(*given), free_bytes=free_bytes)
    )


def test_replace_adds_up_the_nodes_of_a_disk_although_they_answer_late(tmp_path, monkeypatch):
    on_door = DoorCalls.on_door

    def answer_late(calls, peer, message):
        if disks.CALL.encode() in message:
            calls._env.set_timer(2 * calls.timeout_ms, lambda: on_door(calls, peer, message))
        else:
            on_door(calls, peer, message)

    monkeypatch.setattr(DoorCalls, "on_door", answer_late)
    report_free_bytes(monkeypatch, 120 * MIB)  # This is enough for one node.
    with cluster(3) as ring, Redis(*ring.nodes[0].address("resp")) as keys:
        keys.set("key", "value")
        words = target_and_contact(ring, tmp_path)
        run(backup, "--target", *words)
        with pytest.raises(CommandFailed, match="the disk of nodes"):
            run(restore, *words, "--replace")


def test_replace_counts_on_no_table_that_it_cannot_read(tmp_path, monkeypatch):
    with cluster(3) as ring:
        ring.create_keyspace("shop")
        ring.create_keyspace("single", replication=1)
        with cql_session(ring, "shop") as session:
            for table in ("shop.users", "single.users"):
                session.execute(f"CREATE TABLE {table} (id int PRIMARY KEY)")
            session.execute("INSERT INTO shop.users (id) VALUES (1)")
        words = target_and_contact(ring, tmp_path)
        run(backup, "--target", *words)
        words += ("--replace", "--keyspace")

        # The rows of a claimed table stay, however many its restore has written.
        interrupt(*words, "shop")
        with monkeypatch.context() as patch:
            report_free_bytes(patch, 0)
            (refusal,) = run(restore, *words, "single", "--check", code=1)["refusals"]
        assert "other tables keep theirs" in refusal
        run(restore, *words, "shop")

        ring.nodes[2].stop()
        wait_until(lambda: "lack a majority" in str(refusals_without_room(*words, "single")))
        assert run(restore, *words, "shop")["tables"]["shop.users"]["written"] == 1


def test_a_check_does_not_bring_back_a_table_that_was_just_dropped(tmp_path, monkeypatch):
    with (
        cluster(1, replication=1) as ring,
        closing(aws.connect(ring.nodes[0].url("aws"), "dynamodb")) as db,
    ):
        aws.create_table(db, "orders")
        words = target_and_contact(ring, tmp_path)
        run(backup, "--target", *words)
        aws.create_table(db, "scratch")
        begin = Link.begin

        def drop_and_begin(link, schema, *given, **named):
            if schema.table("dynamodb", "scratch"):
                db.delete_table(TableName="scratch")
            return begin(link, schema, *given, **named)

        monkeypatch.setattr(Link, "begin", drop_and_begin)
        run(restore, *words, "--replace", "--check")
        assert db.list_tables()["TableNames"] == ["orders"]


def refusals_without_room(*words):
    return run(restore, *words, "--check", "--no-space-check", code=None)["refusals"]


@pytest.fixture
def replacing_keys(tmp_path):
    """Yield the arguments that replace the keys of one node."""
    with cluster(1, replication=1) as ring, Redis(*ring.nodes[0].address("resp")) as keys:
        keys.mset(KEYS)
        words = target_and_contact(ring, tmp_path)
        run(backup, "--target", *words)
        yield *words, "--replace"


def test_an_abandoned_replacement_must_find_room_again(replacing_keys, monkeypatch):
    interrupt(*replacing_keys)
    monkeypatch.setattr(RocksStore, "free_bytes", lambda _: 80 * MIB)
    assert run(restore, *replacing_keys, "--check")["refusals"] == []

    now_ms = RestoreLink.now_ms
    monkeypatch.setattr(RestoreLink, "now_ms", lambda link: now_ms(link) + 8 * 86_400_000)
    with pytest.raises(CommandFailed, match="add --no-space-check"):
        run(restore, *replacing_keys)


@pytest.mark.parametrize("error", [RequestFailed, NoAnswer])
def test_replace_goes_on_if_another_table_times_out(replacing_keys, monkeypatch, error):
    def time_out(*_):
        raise error("timed out")

    monkeypatch.setattr(Preflight, "replaces_all_rows", time_out)
    run(restore, *replacing_keys)
    monkeypatch.setattr(RocksStore, "free_bytes", lambda _: 80 * MIB)
    with pytest.raises(CommandFailed, match="other tables keep theirs"):
        run(restore, *replacing_keys)
