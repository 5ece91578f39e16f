"""The console's figures are those of the present whole, or say which part they stand for."""

import json
import re
from contextlib import closing

import pytest
import redis
from cassandra.query import BatchStatement, BatchType
from playwright.sync_api import expect

from anel.doors.kafka.groups import embedded
from anel.doors.kit.console import table_survey
from anel.limits import MIB
from anel.testing import cluster
from anel.testing.cql import cql_session
from tests.browser.audit import audit
from tests.browser.conftest import TIMEOUT_MS
from tests.browser.test_actions import Console
from tests.clients.all_ports.test_data_views import writes_allowed
from tests.clients.s3.kit.versioning import set_versioning
from tests.kit import aws
from tests.kit.kafka import Wire, checked
from tests.kit.kafka_groups import Consumer, Member, Producer
from tests.kit.queues import Queue
from tests.process.kit.timeouts import long_timeouts
from tests.process.kit.waiting import wait_until


@pytest.fixture(scope="module")
def ring():
    expect.set_options(timeout=TIMEOUT_MS)
    with long_timeouts(), cluster(3, store="memory") as started:
        yield started


@pytest.fixture
def node(ring):
    return ring.nodes[0]


@pytest.fixture
def console(page, node):
    with writes_allowed(node):
        yield Console(page, node)


@pytest.fixture
def wire(node):
    with Wire(node.address("kafka")) as opened:
        yield opened


@pytest.fixture
def sqs(node):
    with closing(aws.connect(node.url("aws"), "sqs")) as client:
        yield client


def fact(console, name):
    return console.main.locator(f"dt:text-is({json.dumps(name)}) + dd")


def column(console, number):
    return console.main.locator(f"tbody td:nth-child({number})")


def test_the_lag_includes_partitions_and_groups_without_a_commit(page, console, wire):
    topic = wire.create("orders", partitions=3)
    for index in range(3):
        wire.append(topic, *[b"x"] * 1000, index=index)
    checked(Member(wire, "stopped").commit(topic, 500))
    subscription = b"".join(embedded.SUBSCRIPTION.encode(0, {"version": 0, "topics": [topic]}))
    Member(wire, "classic").join_alone(protocols=[{"name": "range", "metadata": subscription}])
    Consumer(wire, "modern", "member").join(topic)
    gone = Consumer(wire, "gone", "member").join(topic)
    checked(gone.beat(member_epoch=-1))

    partly = "2,500 (2,000 in partitions without a commit)"
    wholly = "3,000 (3,000 in partitions without a commit)"
    console.open("groups")
    expect(column(console, 5)).to_have_text([wholly, "unknown", wholly, partly])
    console.open("groups", "stopped")
    expect(column(console, 3)).to_have_text(["500", "no commit", "no commit"])
    expect(fact(console, "Lag")).to_have_text(partly)
    audit(page, with_axe=False)
    console.open("topics", topic)
    expect(fact(console, "Lag of classic")).to_have_text(wholly)
    page.goto(f"{console.url}/#/overview")
    lags = page.get_by_role("region", name="Consumer lag").locator("tbody td:last-child")
    expect(lags).to_have_text(["3,000", "3,000", "2,500"])


def test_the_lag_leaves_out_deleted_records(console, wire):
    topic = wire.create("trimmed")
    wire.append(topic, *[b"x"] * 402)
    checked(Member(wire, "trimmed").commit(topic, 0))
    wire.delete_records(topic, 350)
    console.open("groups", "trimmed")
    expect(fact(console, "Lag")).to_have_text("52")
    expect(column(console, 3)).to_have_text(["0 (before the log's start, 350)"])


def test_the_count_of_a_prefix_goes_on_when_earlier_rows_make_room(console, node):
    with redis.Redis(*node.address("resp"), db=3) as cache:
        cache.mset({f"user:{n}" if n % 5 == 0 else f"plain{n}": 1 for n in range(1000)})
        console.open("redis", "db3")
        end, go_on = console.main.get_by_text("This is the end"), console.button("Continue")

        def has_ended():
            if go_on.is_visible():
                go_on.click()
            return end.is_visible()

        wait_until(has_ended)
        users = console.main.get_by_role("row").filter(has_text="user:*")
        expect(users.get_by_role("cell", name="200 keys", exact=True)).to_be_visible()
        cache.flushdb()


def test_a_message_that_the_console_publishes_can_be_unsubscribed_from(console, node, sqs):
    with closing(aws.connect(node.url("aws"), "sns")) as sns:
        queue, topic = Queue(sqs, "subscriber"), sns.create_topic(Name="news")["TopicArn"]
        sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=queue.arn)
    console.open("sns", "news")
    console.do("Publish", Body="hello")
    (message,) = wait_until(lambda: queue.receive(1))
    url = json.loads(message["Body"])["UnsubscribeURL"]
    assert url.startswith(f"{node.url('aws')}/?Action=Unsubscribe")


def test_a_redrive_that_fails_says_so_and_what_helps(page, console, sqs):
    parked = Queue(sqs, "parked")
    policy = json.dumps({"deadLetterTargetArn": parked.arn, "maxReceiveCount": 1})
    source = Queue(sqs, "source", RedrivePolicy=policy)
    parked.fill(["no dead letter"])
    console.open("sqs", "parked")
    console.do("Redrive")
    expect(console.main.get_by_role("alert")).to_contain_text("name a destination queue")
    expect(console.main.locator(".banner.good")).to_have_count(0)
    audit(page, with_axe=False)
    console.do("Redrive", Destination_queue="source")
    wait_until(lambda: source.counts()[0] == 1)
    expect(console.main.get_by_role("alert")).to_have_count(0)


def test_aborted_and_pending_records_are_marked_also_while_following(page, console, wire):
    topic, producer = wire.create("payments"), Producer(wire, "payer").init()
    for value, commits in ((b"kept", True), (b"dropped", False)):
        producer.write(topic, value)
        checked(producer.end(commits=commits))
    producer.write(topic, b"open")
    offsets = column(console, 1)
    console.open("topics", topic, filter="dropped")
    expect(offsets).to_have_text(["2 (aborted)"])
    offsets.get_by_role("link").click()
    expect(fact(console, "Aborted")).to_be_visible()
    console.open("topics", topic, "partition 0", filter="0")
    expect(offsets).to_have_text(["0", "2 (aborted)", "4 (pending)"])
    console.open("topics", topic)
    expect(offsets).to_have_text(["4 (pending)", "2 (aborted)", "0"])
    audit(page, with_axe=False)

    console.press("Follow")
    expect(fact(console, "Held back by open transactions")).to_have_text("1")
    expect(fact(console, "Records")).to_have_text("5")
    checked(producer.end(commits=True))
    expect(offsets).to_have_text(["4", "2 (aborted)", "0"])
    expect(fact(console, "Records")).to_have_text("6")


def test_a_dead_letter_keeps_its_receives_and_a_redrive_shows_its_progress(page, console, sqs):
    dead = Queue(sqs, "dead")
    policy = json.dumps({"deadLetterTargetArn": dead.arn, "maxReceiveCount": 3})
    jobs = Queue(sqs, "jobs", RedrivePolicy=policy)
    jobs.fill(["a", "b", "c"])
    wait_until(lambda: not jobs.receive(10, VisibilityTimeout=0) and dead.counts()[0] == 3)
    console.open("sqs", "jobs")
    expect(fact(console, "Dead letters")).to_have_text("move to dead after 3 receives")
    console.main.get_by_role("link", name="Dead-letter queue").click()
    expect(column(console, 3)).to_have_text(["3"] * 3)
    column(console, 1).get_by_role("link").first.click()
    expect(fact(console, "Receives")).to_have_text("3")

    sqs.start_message_move_task(SourceArn=dead.arn, MaxNumberOfMessagesPerSecond=1)
    console.open("sqs", "dead")
    expect(fact(console, "Last redrive")).to_have_text("completed, 3 of 3 moved")
    expect(fact(console, "Waiting")).to_have_text("0")
    audit(page, with_axe=False)


def test_old_versions_are_deleted_and_then_their_bucket(page, console, node):
    def stored():
        found = s3.list_object_versions(Bucket="drafts")
        return [
            it["Key"] for name in ("Versions", "DeleteMarkers") for it in found.get(name, [])
        ]

    with closing(aws.connect(node.url("aws"), "s3")) as s3:
        s3.create_bucket(Bucket="drafts")
        s3.put_object(Bucket="drafts", Key="d/a +é")  # Its version is `null`.
        set_versioning(s3, "drafts")
        for key in ("d/a +é", "d/kept", "d/kept", "other", *["d/many"] * 60):
            s3.put_object(Bucket="drafts", Key=key)
        for key in ("d/a +é", "d/many", "other"):
            s3.delete_object(Bucket="drafts", Key=key)
        console.open("s3", "drafts", "d/", ".", "versions")
        console.do("Delete old versions")
        assert stored() == ["d/kept", "other", "other"]

        s3.delete_object(Bucket="drafts", Key="d/kept")
        console.open("s3", "drafts", "d/", "kept")
        expect(console.main).to_contain_text("To restore the object, open a version")
        console.open("s3", "drafts")
        expect(console.button("Delete bucket")).to_be_disabled()
        expect(console.main).to_contain_text("once its old versions are gone")
        audit(page, with_axe=False)
        console.do("Delete old versions")
        console.do("Delete bucket")
        assert not s3.list_buckets()["Buckets"]


def test_top_finds_large_rows_among_many_small_ones(page):
    def write(table, values):
        insert = session.prepare(f"INSERT INTO sized.{table} (p, c, v) VALUES (?, ?, ?)")
        for partition, sizes in values:
            batch = BatchStatement(BatchType.UNLOGGED)
            for row, size in enumerate(sizes):
                batch.add(insert, [partition, row, b"v" * size])
            session.execute(batch)

    with long_timeouts(), cluster(1) as alone, cql_session(alone) as session:
        replication = "{'class': 'SimpleStrategy', 'replication_factor': 1}"
        session.execute(f"CREATE KEYSPACE sized WITH replication = {replication}")
        for table in ("mixed", "even"):
            session.execute(
                f"CREATE TABLE sized.{table} (p int, c int, v blob, PRIMARY KEY (p, c))"
            )
        write("mixed", ((p, [10] * 1000 if p < 160 else [2 * MIB]) for p in range(230)))
        write("even", ((p, [2 * MIB]) for p in range(55)))
        page.goto(f"{alone.nodes[0].url('http')}/#/top")
        sizes = page.get_by_role("region", name="Largest data").locator("tbody tr")
        expected = [
            re.compile(r"sized\.mixed\s*about 1[45]\d\sMiB"),
            re.compile(r"sized\.even\s*about 110\sMiB"),
        ]
        expect(sizes).to_have_text(expected)


def test_top_says_what_is_unfinished_and_which_nodes_took_too_long(
    page, console, ring, monkeypatch
):
    with redis.Redis(*ring.nodes[0].address("resp")) as cache:
        cache.set("uncounted", "v")
    with monkeypatch.context() as patch:
        patch.setattr(table_survey, "_COUNT_MS", 0)
        page.goto(f"{console.url}/#/top")
        expect(console.main).to_contain_text("still being counted")
        expect(console.main.get_by_role("row", name="all databases")).to_contain_text(
            "at least"
        )
    expect(console.main).not_to_contain_text("still being counted")
    with monkeypatch.context() as patch:
        patch.setattr(table_survey, "_RUNNING_MAX", 0)
        patch.setattr(table_survey, "_WAIT_MS", 0)
        console.button("Measure again").click()
        expect(console.main).to_contain_text("without 3 nodes that took too long")


def test_sizes_include_a_few_large_values_and_return_after_a_healing(
    page, console, ring, node, sqs
):
    with redis.Redis(*node.address("resp")) as cache:
        cache.mset({f"small:{number}": b"v" * 50 for number in range(3000)})
        for number in range(12):
            cache.set(f"large:{number}", b"v" * 1_000_000)
    with cql_session(ring) as session:
        replication = "{'class': 'SimpleStrategy', 'replication_factor': 3}"
        session.execute(f"CREATE KEYSPACE k WITH replication = {replication}")
        session.execute("CREATE TABLE k.t (p int, c int, v text, PRIMARY KEY (p, c))")
        insert = session.prepare("INSERT INTO k.t (p, c, v) VALUES (?, ?, ?)")
        for future in [session.execute_async(insert, [p, 0, ""]) for p in range(2, 1500)]:
            future.result()
        for number in range(250):  # This partition lies behind the first 1,250 rows.
            session.execute(insert, [3, number + 1, "v" * 40_000])
    Queue(sqs, "mixed").fill(["m"] * 200 + ["m" * 100_000] * 10 + ["m"] * 60)
    console.open("cql")
    expect(column(console, 6)).to_contain_text("about 9.")

    def size(name):
        return page.get_by_role("region", name="Largest data").get_by_role("row", name=name)

    page.goto(f"{console.url}/#/top")
    expect(size("all databases")).to_contain_text(re.compile(r"about (11\.|12 )"))
    expect(size("k.t")).to_contain_text("about 9.")
    expect(size("mixed")).to_contain_text("about 977 KiB")
    audit(page)

    for each in ring.nodes[1:]:
        each.kill()
    console.button("Measure again").click()
    expect(size("anel_aws")).to_contain_text("unknown")
    expect(console.main).to_contain_text("without 2 nodes")
    for each in ring.nodes[1:]:
        each.start()
    expect(size("mixed")).to_contain_text("about 977 KiB")
    expect(console.main).not_to_contain_text("unknown")
