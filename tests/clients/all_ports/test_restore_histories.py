"""An object is wholly the ring's or wholly one backup's, wherever a restore is interrupted."""

import json
import time
from contextlib import ExitStack, closing
from functools import partial
from itertools import count

import pytest
import redis
from botocore.exceptions import ClientError
from click.testing import CliRunner

from anel.backup.node import restore_service as restoring
from anel.backup.reading.selection import Keys
from anel.cli.admin.status import status
from anel.cli.backup.backup_commands import backup as backup_command
from anel.cli.backup.backup_commands import restore as restore_command
from anel.cli.backup.restore_link import RestoreLink
from anel.cli.failures import CommandFailed
from anel.doors.aws.dynamodb.streams import _SEQUENCE_BASE
from anel.doors.aws.sqs.backlog import depth_of
from anel.doors.kafka.errors import Code
from anel.doors.kafka.logs import rows as log_rows
from anel.doors.kit.backups.objects import Wanted
from anel.doors.kit.backups.rows import partition_prefix
from anel.doors.kit.changes import shards
from anel.doors.kit.ring import Ring, spawn
from anel.errors import AnelError
from anel.runtime.host.door_backend import DoorBackend
from anel.supervisors.data_folder import DataFolder
from tests.clients.all_ports.test_restore_collisions import STREAM, Site
from tests.clients.all_ports.test_restore_parts import live_keys
from tests.kit import aws
from tests.kit.kafka import checked, records_in
from tests.kit.kafka_groups import Member, Producer, read_committed
from tests.kit.queues import Queue
from tests.process.kit.cql_client import long_timeout_cluster
from tests.process.kit.waiting import wait_until

TOPIC, QUEUE = Wanted("topic", "events"), Wanted("queue", "jobs")
CHANGES = "table.dynamodb.orders"
OLD, NEW = ["a", "b"], ["a", "b", "c", "d"]


@pytest.fixture(scope="module")
def backups(tmp_path_factory):
    """Backups with the data `OLD` and `NEW`; the second also has keys and an open transaction."""
    folder = tmp_path_factory.mktemp("backups")
    with ExitStack() as stack:
        site = Site(stack, "rocksdb")
        site.kafka.create("events")

        def fill(texts):
            for text in texts:
                site.kafka.append("events", text.encode())
                Queue(site.sqs, "jobs").send(text)

        fill(OLD)
        checked(Member(site.kafka, "early").commit("events", 1))
        site.create_table()
        site.db.put_item(TableName="orders", Item={"p": {"S": "a"}})
        wait_until(site.changes)
        old = site.back_up(folder / "old")
        fill(NEW[len(OLD) :])
        Producer(site.kafka, "open").init().write(site.kafka.create("open"), b"undecided")
        checked(Member(site.kafka, "copier").commit(CHANGES, site.kafka.bounds(CHANGES)[1]))
        with keys_of(site) as keys, keys_of(site, 3) as other:
            keys.mset({"cart:1": "lamp", "cart:2": "desk", "login": "revoked"})
            keys.rpush("list", *range(1_200))
            other.set("cart:1", "other")
        return old, site.back_up(folder / "new")


@pytest.fixture
def site(backups, monkeypatch):
    monkeypatch.setattr(restoring, "RANGE_RECORDS_MAX", 2)  # A scan takes several pages.
    with ExitStack() as stack:
        yield Site(stack, "memory")


def keys_of(site, database=0):
    return redis.Redis(*site.node.address("resp"), db=database, decode_responses=True)


def interrupt(site, folder, writes, **options):
    """Restore, and stop before that write; return False if the restore needs fewer."""
    swap, numbers = RestoreLink.swap, count()

    def swap_some(link, swaps, **more):
        if swaps[0][2].records and next(numbers) == writes:
            raise AnelError("interrupted")
        return swap(link, swaps, **more)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(RestoreLink, "swap", swap_some)
        try:
            site.restore(folder, **options)
        except AnelError as error:
            if "interrupted" not in str(error):
                raise
            return True
    return False


def leave_claimed(site, folder, wanted):
    """Interrupt a restore once it has written some rows of an object, and return its id."""
    assert interrupt(site, folder, 6 if wanted is TOPIC else 5, only=wanted)
    (unfinished,) = site.contact.get("/status")["restores"]
    assert unfinished["writing"].endswith(wanted.name)
    return unfinished["id"]


def run(site, command, *words):
    words = [*map(str, words), "--contact", site.contact.addresses[0]]
    result = CliRunner().invoke(command, words, catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result.output


def discard(site, id_):
    run(site, restore_command, "--discard", id_)


@pytest.mark.parametrize("wanted", [TOPIC, QUEUE])
@pytest.mark.parametrize("is_same", [True, False])
def test_a_restore_resumes_or_starts_again_after_any_write(site, backups, wanted, is_same):
    old, new = backups
    for writes in count():
        named = wanted._replace(new_name=f"copy{writes}")
        if not interrupt(site, new, writes, only=named):
            break
        is_topic = wanted is TOPIC
        is_published = (
            not site.kafka.describe(named.target)["error_code"]
            if is_topic
            else has_queue(site, named.target)
        )
        site.restore(new if is_same else old, only=named, merge=True)
        found = (
            [record.value.decode() for record in site.kafka.read(named.target)]
            if is_topic
            else sorted(Queue(site.sqs, named.target).bodies())
        )
        assert found == (NEW if is_same or is_published else OLD)
    assert writes > 5


def has_queue(site, name):
    try:
        return bool(site.sqs.get_queue_url(QueueName=name))
    except site.sqs.exceptions.QueueDoesNotExist:
        return False


def test_a_claimed_queue_cannot_be_created_until_its_restore_is_discarded(
    site, backups, tmp_path, capsys
):
    id_ = leave_claimed(site, backups[1], QUEUE)
    status(site.contact, DataFolder(str(tmp_path)), as_json=False)
    assert f"`anel restore --discard {id_}`" in capsys.readouterr().out
    with pytest.raises(ClientError, match="is being restored"):
        site.sqs.create_queue(QueueName="jobs")
    discard(site, id_)
    Queue(site.sqs, "jobs").send("own")
    assert (site.messages(), site.contact.get("/status")["restores"]) == (["own"], [])
    with pytest.raises(CommandFailed, match="no unfinished restore"):
        discard(site, id_)


def test_a_discarded_topic_leaves_no_rows(site, backups):
    id_ = leave_claimed(site, backups[1], TOPIC)
    assert live_keys(site, "logs")
    assert site.kafka.describe("events")["error_code"] == Code.UNKNOWN_TOPIC_OR_PARTITION
    discard(site, id_)
    assert live_keys(site, "logs") == live_keys(site, "topics") == []
    site.kafka.append(site.kafka.create("events"), b"own")
    assert site.records() == ["own"]


def test_a_backup_omits_what_is_not_published(backups, tmp_path):
    with ExitStack() as stack:
        first, second = Site(stack, "rocksdb"), Site(stack, "memory")
        leave_claimed(first, backups[1], QUEUE)
        assert interrupt(first, backups[1], 6, only=TOPIC)
        second.restore(first.back_up(tmp_path / "backup"))
        assert (live_keys(second, "logs"), second.contact.get("/status")["restores"]) == (
            [],
            [],
        )
        second.restore(backups[0])
        assert second.records() == second.messages() == OLD


def test_a_queue_that_returns_reuses_no_receipt(site, backups):
    site.restore(backups[0], only=QUEUE)
    queue = Queue(site.sqs, "jobs")
    queue.send("lost")
    (lost,) = (each for each in queue.receive() if each["Body"] == "lost")
    site.sqs.delete_queue(QueueUrl="jobs")
    site.restore(backups[0], only=QUEUE)
    queue.send("new")
    assert len(queue.receive(VisibilityTimeout=0)) == 3
    queue.delete(lost)
    assert site.messages() == [*OLD, "new"]


def test_the_oldest_message_is_found_again_when_a_queue_returns(site, backups):
    backend = site.ring.call(lambda: DoorBackend(node := site.node.server.node, node.env, None))

    def age_s():
        measure = partial(depth_of, Ring(backend), "jobs")
        return site.ring.ask(0, lambda _, done: spawn(measure, done)).oldest_s

    Queue(site.sqs, "jobs")
    assert age_s() == 0
    site.sqs.delete_queue(QueueUrl="jobs")
    site.restore(backups[0], only=QUEUE)
    assert age_s() > 0


def test_the_groups_of_a_restored_topic_skip_nothing(site, backups):
    site.restore(backups[1])
    groups = [Member(site.kafka, name) for name in ("early", "late")]
    for group in groups:
        checked(group.commit("events", len(NEW)))
    site.kafka.delete("events")
    site.restore(backups[0], only=TOPIC)
    assert [group.committed("events")["committed_offset"] for group in groups] == [1, 0]


def test_a_stream_that_another_backup_takes_over_keeps_no_offset_of_the_first(site, backups):
    swap, group = RestoreLink.swap, Member(site.kafka, "copier")

    def swap_but_publish_no_shard(link, swaps, **more):
        table, _, first = swaps[0]
        if table == "anel_aws.streams" and shards.HEAD in dict(first.records):
            raise AnelError("interrupted")
        return swap(link, swaps, **more)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(RestoreLink, "swap", swap_but_publish_no_shard)
        with pytest.raises(AnelError, match="interrupted"):
            site.restore(backups[1])
    assert group.committed(CHANGES)["committed_offset"] > 0
    site.restore(backups[0], merge=True)
    assert (site.changes(), group.committed(CHANGES)["committed_offset"]) == (["a"], -1)


def pass_two_days(site, monkeypatch):
    later_ms, wall_ms = 2 * 86_400_000, RestoreLink.wall_ms
    site.ring.skew(0, later_ms)
    monkeypatch.setattr(RestoreLink, "wall_ms", lambda link: wall_ms(link) + later_ms)


def test_an_old_backup_brings_no_offset_into_a_shard_that_the_ring_has(
    site, backups, monkeypatch
):
    site.restore(backups[0])
    pass_two_days(site, monkeypatch)
    site.restore(backups[1], merge=True)
    assert Member(site.kafka, "copier").committed(CHANGES)["committed_offset"] == -1


def test_a_stream_from_a_backup_that_is_days_old_reuses_no_number(site, backups, monkeypatch):
    pass_two_days(site, monkeypatch)
    site.restore(backups[1])
    first_number = f"{_SEQUENCE_BASE + 1_000 * int(site.shard()['ShardId'].split('-')[1])}"
    assert Member(site.kafka, "copier").committed(CHANGES)["committed_offset"] == 1
    site.db.put_item(TableName="orders", Item={"p": {"S": "new"}})
    assert wait_until(site.changes) == ["new"]
    assert site.kafka.bounds(CHANGES)[0] > 1_000_000  # The lost ring went on from offset 1.
    # A reader is told of the record that it has missed, and of no other.
    assert site.kafka.fetch(CHANGES, 0)["error_code"] == Code.OFFSET_OUT_OF_RANGE
    with pytest.raises(ClientError, match="TrimmedDataAccess"):
        site.changes("AT_SEQUENCE_NUMBER", SequenceNumber=first_number)
    assert site.changes("AFTER_SEQUENCE_NUMBER", SequenceNumber=first_number) == ["new"]


@pytest.mark.parametrize("kept", [["a", "b"], []], ids=["records", "never written"])
def test_a_reader_that_was_ahead_of_the_backup_skips_no_later_record(kept, tmp_path):
    def put(*keys):
        for key in keys:
            site.db.put_item(TableName="orders", Item={"p": {"S": key}})
        wait_until(lambda: set(keys) <= set(site.changes()))

    def read_after(number):
        return site.changes("AFTER_SEQUENCE_NUMBER", SequenceNumber=number)

    with ExitStack() as stack:
        site = Site(stack, "rocksdb")
        site.create_table()
        put(*kept)
        for generation in range(2):
            bounds, numbers = site.kafka.bounds(CHANGES), dict(site.numbered_changes())
            folder = site.back_up(tmp_path / str(generation))
            put("lost", "lost too")
            checkpoint, offset = (
                dict(site.numbered_changes())["lost too"],
                site.kafka.bounds(CHANGES)[1],
            )
            site.restore(folder, replace=True)
            assert (site.kafka.bounds(CHANGES), dict(site.numbered_changes())) == (
                bounds,
                numbers,
            )
            assert read_after(checkpoint) == []
            began_ms, new = (
                time.time_ns() // 1_000_000,
                [f"{generation}{n}" for n in "xyz"],
            )
            put(*new)
            assert read_after(checkpoint) == new
            assert len(records_in(checked(site.kafka.fetch(CHANGES, offset))["records"])) == 3
            kept = [*kept, *new]
            records = site.kafka.read(CHANGES)
            assert (site.changes(), len(records)) == (kept, len(kept))
            assert site.kafka.list_offset(CHANGES, began_ms)["offset"] == records[-3].offset
        for at, record in enumerate(records):
            at_time = site.changes("AT_TIMESTAMP", Timestamp=record.timestamp // 1_000)
            assert set(kept[at:]) <= set(at_time)


def put_numbered(site, key):
    """Write an item, and return the sequence number of its record."""
    site.db.put_item(TableName="orders", Item={"p": {"S": key}})
    return wait_until(lambda: dict(site.numbered_changes()).get(key))


@pytest.mark.parametrize("is_added", [False, True], ids=["created with it", "added"])
def test_a_backup_from_before_a_rings_first_use_of_a_stream_reuses_no_number(
    is_added, site, tmp_path
):
    with ExitStack() as stack:
        lost = Site(stack, "rocksdb")
        if is_added:
            aws.create_table(lost.db, "orders", types={"p": "S"})
            lost.db.update_table(TableName="orders", StreamSpecification=STREAM)
        else:
            lost.create_table()
        folder, checkpoint = lost.back_up(tmp_path / "backup"), put_numbered(lost, "lost")
    site.restore(folder)
    put_numbered(site, "new")
    assert site.changes("AFTER_SEQUENCE_NUMBER", SequenceNumber=checkpoint) == ["new"]


def test_a_table_that_is_restored_without_its_records_reuses_no_number(site, backups):
    site.restore(backups[0], only=Wanted("table", "orders"))
    put_numbered(site, "new")
    # The lost ring gave offset 0 to its record.
    assert len(records_in(checked(site.kafka.fetch(CHANGES, 1))["records"])) == 1
    assert site.changes() == ["new"]


def test_a_stream_that_the_replacing_backup_lacks_reuses_no_number(tmp_path):
    with ExitStack() as stack:
        site = Site(stack, "rocksdb")
        Queue(site.sqs, "jobs")
        folder = site.back_up(tmp_path / "backup")
        site.create_table()
        checkpoint = put_numbered(site, "deleted")
        site.restore(folder, replace=True)
        put_numbered(site, "new")
        assert site.changes("AFTER_SEQUENCE_NUMBER", SequenceNumber=checkpoint) == ["new"]


def test_the_topic_of_a_restored_cql_table_reuses_no_offset(site, tmp_path):
    def run_cql(site, *statements):
        host, port = site.node.address("cql")
        with long_timeout_cluster([host], port, protocol_version=4) as cluster:
            session = cluster.connect()
            for statement in statements:
                session.execute(statement)

    def insert(site):
        run_cql(site, "INSERT INTO shop.orders (id) VALUES (1)")
        return wait_until(lambda: site.kafka.read("table.shop.orders"))[0].offset

    with ExitStack() as stack:
        lost = Site(stack, "rocksdb")
        run_cql(
            lost,
            "CREATE KEYSPACE shop WITH replication = "
            "{'class': 'SimpleStrategy', 'replication_factor': 1}",
            "CREATE TABLE shop.orders (id int PRIMARY KEY) "
            "WITH serial = true AND change_topic = true",
        )
        folder, checkpoint = lost.back_up(tmp_path / "backup"), insert(lost)
    site.restore(folder)
    assert insert(site) > checkpoint


@pytest.mark.parametrize("keyspace", ["anel_aws", "anel_kafka"])
def test_a_stream_and_the_offsets_in_it_are_replaced_only_together(site, backups, keyspace):
    site.restore(backups[1])
    group = Member(site.kafka, "copier")
    with pytest.raises(CommandFailed, match="each stream shard of anel_aws; replace both"):
        site.restore(backups[1], keyspace, replace=True)
    assert site.records() == site.messages() == NEW
    assert group.committed(CHANGES)["committed_offset"] > 0
    site.restore(backups[1], keyspace, replace=True, partial=True)
    site.restore(backups[0], "anel_aws", "anel_kafka", replace=True)
    assert site.records() == site.messages() == OLD
    assert group.committed(CHANGES)["committed_offset"] == -1


def test_a_merge_aborts_the_transactions_that_were_open(site, backups):
    site.restore(backups[1], merge=True)
    site.kafka.append("open", b"after")
    assert read_committed(site.kafka, "open") == ["after"]


@pytest.mark.parametrize("later", [["x", "y", "z"], []])
def test_a_merge_writes_no_batch_into_a_log_that_the_ring_has(site, backups, later, capsys):
    site.restore(backups[0], only=TOPIC)
    if later:
        site.kafka.append("events", *(text.encode() for text in later))
    capsys.readouterr()
    site.restore(backups[1], only=TOPIC, merge=True)
    assert json.loads(capsys.readouterr().out)["tables"]["anel_kafka.logs"]["written"] == 0
    site.kafka.append("events", b"p", b"q", b"r")
    assert site.records() == [*OLD, *later, "p", "q", "r"]


def test_redis_keys_return_by_name_or_pattern(site, backups):
    with keys_of(site) as keys, keys_of(site, 3) as other:
        keys.set("cart:2", "own")
        site.restore(backups[1], only=Keys(("list",)))
        assert (sorted(keys.keys()), keys.llen("list")) == (["cart:2", "list"], 1_200)
        site.restore(backups[1], only=Keys(patterns=("cart:*",)))
        assert keys.mget("cart:1", "cart:2", "login") == ["lamp", "own", None]
        assert other.keys() == []
        site.restore(backups[1], only=Keys(("cart:1",), database=3))
        assert other.get("cart:1") == "other"
    with pytest.raises(CommandFailed, match="the backup has no keys none"):
        site.restore(backups[1], only=Keys(("none",)))


def test_one_key_is_restored_without_fetching_the_whole_backup(tmp_path):
    with ExitStack() as stack:
        site = Site(stack, "rocksdb")
        keys = stack.enter_context(keys_of(site))
        keys.mset({"cart": "lamp", "login": "revoked"})
        run(site, backup_command, "--target", tmp_path / "target")
        keys.delete("cart", "login")
        said = run(site, restore_command, tmp_path / "target", "--key", "cart")
        assert "fetching the needed files" in said
        assert keys.mget("cart", "login") == ["lamp", None]


def test_a_check_says_what_would_become_of_each_object(site, backups):
    Queue(site.sqs, "jobs").send("own")
    before = site.schema()
    printed = run(site, restore_command, backups[1], "--check")
    lines = [" ".join(line.split()) for line in printed.splitlines()]
    wanted = {
        "queue jobs hidden",
        "Kafka topic events restored",
        "keys of Redis database 0 (4) restored",
    }
    assert wanted <= set(lines)
    assert site.schema() == before


@pytest.mark.parametrize("end", [b"", partition_prefix(b"b") + log_rows.HEAD])
def test_a_scan_stays_in_one_partition(site, backups, end):
    site.restore(backups[0], only=TOPIC)
    start = partition_prefix(b"a") + log_rows.HEAD
    link = RestoreLink(site.contact.addresses)
    with closing(link), pytest.raises(AnelError, match="in the same partition"):
        link._ask("scan", table="anel_kafka.logs", start=start, end=end)
