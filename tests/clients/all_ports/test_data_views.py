"""What real clients have written can be browsed and queried over HTTP, page by page."""

import json
import re
from contextlib import closing, contextmanager

import pytest
import redis
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import EXEC_PROFILE_DEFAULT, ExecutionProfile
from cassandra.policies import RoundRobinPolicy
from click.testing import CliRunner
from confluent_kafka import Producer
from msgspec.structs import force_setattr

from anel.cli.commands import cli
from anel.config import Console
from anel.data import row
from anel.data.mutation import ROW, one_row, prefix_of
from anel.data.token import murmur3_token
from anel.doors.kit.console import table_sizes
from anel.limits import VIEW_ROWS
from anel.testing import cluster
from anel.testing.cql import cql_session
from tests.clients.kit.cql_wire import CqlWire
from tests.clients.s3.kit.policies import public_read
from tests.clients.s3.kit.versioning import set_versioning
from tests.kit import aws
from tests.kit.http import HttpClient
from tests.kit.kafka import Wire
from tests.kit.kafka_groups import Member
from tests.kit.queues import Queue
from tests.process.kit.cql_client import long_timeout_cluster
from tests.process.kit.waiting import wait_until
from tests.vectors.cql_corpus import Statement

MANY = 2 * VIEW_ROWS + 20
NASTY = b"<img src=x onerror=alert(1)>*\\\xff\n"


@pytest.fixture(scope="module")
def ring(long_node_timeouts):
    with cluster(3, store="memory") as ring:
        yield ring


@pytest.fixture(scope="module")
def http(ring):
    return HttpClient(ring.nodes[2])  # No client uses this node, so its lazy doors are closed.


@pytest.fixture(scope="module")
def cache(ring):
    with redis.Redis(*ring.nodes[0].address("resp")) as client:
        yield client


@pytest.fixture(scope="module")
def cql(ring):
    ring.create_keyspace("k")
    with cql_session(ring, "k") as session:
        yield session


def pages(ask):
    found = [ask("")]
    while found[-1]["cursor"]:
        found.append(ask(found[-1]["cursor"]))
    assert all(
        len(each["cells"]) == len(page["columns"]) for page in found for each in page["rows"]
    )
    return found


def cells(found):
    return [each["cells"] for page in found for each in page["rows"]]


def browse(http, *path, **more):
    return pages(lambda cursor: http.get("/data", path=path, cursor=cursor, **more))


def post(http, language, text, cursor="", **options):
    body = json.dumps({"language": language, "text": text, "cursor": cursor})
    status, answer = http.send("POST", "/query", body, **options)
    return status, json.loads(answer)


def query(http, language, text):
    def ask(cursor):
        status, answer = post(http, language, text, cursor)
        assert status == 200, answer
        return answer

    return pages(ask)


@contextmanager
def writes_allowed(node):
    force_setattr(node.server.config, "console", Console(allow_writes=True))
    try:
        yield
    finally:
        force_setattr(node.server.config, "console", Console())


def test_every_view_of_an_empty_ring_opens_and_creates_nothing(ring, http) -> None:
    before = ring.keyspaces()
    views = http.get("/data")["rows"]
    assert {"redis", "cql", "dynamodb", "sqs", "topics", "buckets", "files"} <= {
        each["path"][0] for each in views
    }
    for view in views:
        page = http.get("/data", path=view["path"])
        assert page["title"] == page["crumbs"][-1]["label"] == view["cells"][0]
        assert page["rows"] or page["note"]
        assert http.send("GET", "/data", path=[*view["path"], "missing"])[0] == 404
        assert http.send("GET", "/data", path=view["path"], cursor="\0é")[0] in (200, 400)
    assert ring.keyspaces() == before


def test_redis_keys_are_folded_by_prefix_and_filtered_by_type(http, cache) -> None:
    cache.mset({"user:1": "ana", "user:2:name": "rui", NASTY: "=1+1"})
    cache.hset("user:3", "a", "b")
    cache.expire("user:3", 17 * 60)
    top = {each["cells"][0]: each for each in browse(http, "redis", "db0")[0]["rows"]}
    assert top["user:*"]["cells"] == ["user:*", "prefix", "3 keys", None]
    assert cells(browse(http, *top["user:*"]["path"], filter="type:hash")) == [
        ["user:3", "hash", "1 field", "in 17 minutes"]
    ]
    assert [each[0] for each in cells(browse(http, "redis", "db0", filter="user:2"))] == [
        "user:2:name"
    ]
    (page,) = browse(http, *top["<img src=x onerror=alert(1)>\\x2a\\x5c\\xff\\x0a"]["path"])
    assert cells([page]) == [["=1+1"]] == cells(query(http, **page["query"]))


def test_a_large_redis_key_of_any_type_is_read_page_by_page(ring, http) -> None:
    names = [f"{number:04}" for number in range(MANY)]
    with redis.Redis(*ring.nodes[0].address("resp"), db=1) as client:
        (
            client.rpush("list", *names),
            client.sadd("set", *names),
            client.set("string", "x" * 5000),
        )
        client.hset("hash", mapping=dict.fromkeys(names, "v"))
        client.zadd("zset", {name: int(name) for name in names})
        with client.pipeline(transaction=False) as pipeline:
            [pipeline.xadd("stream", {"n": name}) for name in names]
            pipeline.execute()
    assert [each[0] for each in cells(browse(http, "redis"))] == ["db0", "db1"]
    assert cells(browse(http, "redis"))[1][-1] == "6"
    for key, column in (("list", 1), ("set", 0), ("hash", 0), ("zset", 1), ("stream", 1)):
        found = browse(http, "redis", "db1", key)
        assert len(found) > 1
        assert sorted(each[column].strip("{n: }") for each in cells(found)) == names, key
        assert cells(query(http, **found[0]["query"]))
    assert (
        "".join(each[0] for each in cells(browse(http, "redis", "db1", "string"))) == "x" * 5000
    )
    assert len(cells(query(http, "redis", "SELECT 1\nLRANGE list 0 -1"))) == MANY
    assert len(cells(query(http, "redis", "select 1\nsscan set 0 count 30"))) == MANY


def test_cql_tables_are_listed_paged_and_filtered(http, cql) -> None:
    cql.execute('CREATE TABLE "table" (p text, c int, "V" map<text, int>, PRIMARY KEY (p, c))')
    inserts = "".join(f"""INSERT INTO "table" (p, c) VALUES ('a', {c});""" for c in range(MANY))
    cql.execute(f"BEGIN UNLOGGED BATCH {inserts} APPLY BATCH")
    cql.execute("""INSERT INTO "table" (p, c, "V") VALUES ('José', 1, {'x': 2})""")
    assert ["k.table", "(p), c", "3", "3", "121"] in [
        row[:5] for row in cells(browse(http, "cql"))
    ]
    found = browse(http, "cql", "k.table")
    assert [len(page["rows"]) for page in found] == [VIEW_ROWS, VIEW_ROWS, 21]
    assert ["a", "0", None] in cells(found) == cells(query(http, **found[0]["query"]))
    assert cells(browse(http, "cql", "k.table", filter="José")) == [["José", "1", "{'x': 2}"]]
    assert cells(query(http, "cql", """SELECT c FROM k."table" WHERE p = 'a' AND c = 7""")) == [
        ["7"]
    ]


def test_a_materialized_view_is_browsed_like_a_table(http, cql) -> None:
    cql.execute("CREATE TABLE base (p int PRIMARY KEY, v int)")
    cql.execute(
        "CREATE MATERIALIZED VIEW by_v AS SELECT * FROM base WHERE v IS NOT NULL AND p IS NOT NULL PRIMARY KEY (v, p)"
    )
    cql.execute("INSERT INTO base (p, v) VALUES (1, 2)")
    wait_until(lambda: http.send("GET", "/data", path=["cql", "k.by_v"])[0] == 200)
    assert cells(browse(http, "cql", "k.by_v")) == [["2", "1"]]


def test_dynamodb_items_and_queued_messages_are_shown(ring, http) -> None:
    url = ring.nodes[0].url("aws")
    dynamodb, queue = aws.connect(url), Queue(aws.connect(url, "sqs"))
    table = aws.create_table(dynamodb, "my-table")
    extra = {"m": {"M": {"l": {"L": [{"N": "1"}, {"S": "it's"}]}}}}
    aws.fill(dynamodb, table, [{"p": {"S": str(number)}, **extra} for number in range(MANY)])
    assert cells(browse(http, "dynamodb"))[0][:5] == ["my-table", "p (S)", "none", "off", "120"]
    assert len({each[0] for each in cells(browse(http, "dynamodb", table))}) == MANY
    assert cells(browse(http, "dynamodb", table, filter="7")) == [["7", "{'l': [1, 'it''s']}"]]

    queue.send("purged"), queue.call("purge_queue")
    for first in range(0, 60, 10):
        entries = [{"Id": str(n), "MessageBody": str(n)} for n in range(first, first + 10)]
        queue.call("send_message_batch", Entries=entries)
    queue.call("receive_message", VisibilityTimeout=600)
    messages = cells(browse(http, "sqs", queue.name))
    assert [each[0] for each in messages] == [str(n) for n in reversed(range(60))]
    assert [each[1:3] for each in messages[-2:]] == [["waiting", "0"], ["in flight", "1"]]
    assert [each[:4] for each in cells(browse(http, "sqs"))] == [[queue.name, "59", "1", "0"]]

    sns = aws.connect(url, "sns")
    sns.subscribe(
        TopicArn=sns.create_topic(Name="t")["TopicArn"], Protocol="sqs", Endpoint=queue.arn
    )
    assert cells(browse(http, "sns")) == [["t", "1", queue.name]]


def test_buckets_fold_at_slashes_and_every_key_leads_to_its_object(ring, http) -> None:
    odd = ["/", ".", "a/", "a/.", "a//b", "a/torrent", "d/" * 40 + "deep", "<b>\\x41\n"]
    with closing(aws.connect(ring.nodes[0].url("aws"), "s3")) as s3:
        s3.create_bucket(Bucket="odd")
        for key in odd:
            s3.put_object(Bucket="odd", Key=key, Body=key.encode().hex())
        s3.create_bucket(Bucket="many")
        names = [f"{number:03}" for number in range(VIEW_ROWS + 1)]
        for name in names:
            s3.put_object(Bucket="many", Key=name, Body=b"\0" * int(name), Tagging="a=b")

    def keys_below(path):
        page = http.get("/data", path=path)
        if page["documents"]:
            return [bytes.fromhex(page["documents"][0]["text"]).decode()]
        return [key for each in page["rows"] for key in keys_below(each["path"])]

    assert sorted(keys_below(["s3", "odd"])) == sorted(odd)
    assert [each[0] for each in cells(browse(http, "s3", "many"))] == names
    assert len(cells(browse(http, "s3", "many", filter="01"))) == 10
    binary = http.get("/data", path=["s3", "many", "007"])
    assert (binary["documents"], ["tag", "a", "b"] in cells([binary])) == ([], True)
    torrent = dict(http.get("/data", path=binary["links"][0]["path"])["facts"])
    assert (torrent["File"], torrent["Pieces"]) == ("007", "1 of 256 KiB")
    for path in (
        ["absent"],
        ["x" * 3_000],
        ["many", "absent"],
        ["many", "007", "other"],
        ["many", "x" * 3_000],
    ):
        assert http.send("GET", "/data", path=["s3", *path])[0] == 404


def test_an_object_shows_its_history_and_a_folder_its_deleted_objects(ring, http) -> None:
    with closing(aws.connect(ring.nodes[0].url("aws"), "s3")) as s3:
        s3.create_bucket(Bucket="drafts")
        set_versioning(s3, "drafts")
        ids = [
            s3.put_object(Bucket="drafts", Key=key, Body=text)["VersionId"]
            for key, text in (("d/a", "first"), ("d/a", "second"), ("d/ab", "deleted"))
        ]
        s3.delete_object(Bucket="drafts", Key="d/ab")

    def behind_link(*path):
        return http.get("/data", path=http.get("/data", path=path)["links"][-1]["path"])

    history = behind_link("s3", "drafts", "d/", "a")["rows"]
    assert [(it["cells"][1], it["cells"][4]) for it in history] == [
        (ids[1], "yes"),
        (ids[0], ""),
    ]
    assert http.get("/data", path=history[1]["path"])["documents"][0]["text"] == "first"
    (folder,) = behind_link("s3", "drafts")["rows"]
    rows = http.get("/data", path=folder["path"])["rows"]
    assert [it["cells"][0] for it in rows] == ["a", "a", "ab", "ab"]
    assert (rows[2]["cells"][2], rows[2]["path"]) == ("delete marker", None)
    for path in (folder["path"], rows[3]["path"]):
        for crumb in http.get("/data", path=path)["crumbs"]:
            assert http.get("/data", path=crumb["path"])["title"] == crumb["label"] != "."


def test_buckets_show_what_is_public(ring, http) -> None:
    with closing(aws.connect(ring.nodes[0].url("aws"), "s3")) as s3:
        s3.create_bucket(Bucket="site")
        s3.put_bucket_policy(Bucket="site", Policy=public_read("site", "a*"))
        for key in ("a", "a/1", "b", "b/1"):
            s3.put_object(Bucket="site", Key=key)
        s3.put_object(Bucket="site", Key="c", ACL="public-read")
    (site,) = cells(browse(http, "s3", filter="site"))
    assert site[-1] == "objects named a*; objects with the ACL public-read"
    rows = cells(browse(http, "s3", "site"))
    assert [each[0] for each in rows if each[-1] == "yes"] == ["a/", "a", "c"]


def test_kafka_records_are_shown_from_the_end_or_from_an_offset(ring, http) -> None:
    servers = "{}:{}".format(*ring.nodes[0].address("kafka"))
    producer = Producer({"bootstrap.servers": servers, "compression.type": "gzip"})
    for number in range(MANY):
        producer.produce("events", str(number), partition=0)
    assert producer.flush(100) == 0
    with Wire(ring.nodes[1].address("kafka")) as wire:
        wait_until(lambda: not Member(wire, "billing").commit("events", 100)["error_code"])
    assert cells(browse(http, "groups")) == [
        ["billing", "empty", "classic", "0", "20", "events"]
    ]
    assert cells(browse(http, "groups", "billing")) == [["events", "0", "100", "120", "20"]]
    (topic,) = browse(http, "topics")[0]["rows"]
    assert ["Lag of billing", "20"] in browse(http, *topic["path"])[0]["facts"]
    assert topic["cells"][4] == str(MANY)
    newest = [str(n) for n in reversed(range(MANY))]
    assert [each[-1] for each in cells(browse(http, *topic["path"]))] == newest[:VIEW_ROWS]
    partition = browse(http, *topic["path"], "partitions")[0]["rows"][0]
    assert partition["cells"][:3] == ["partition 0", "0", str(MANY)]
    assert [each[-1] for each in cells(browse(http, *partition["path"]))] == newest
    records = cells(browse(http, *partition["path"], filter="3"))
    assert [(each[0], *each[2:]) for each in records] == [
        (str(n), None, str(n)) for n in range(3, MANY)
    ]


def opened(http, *path, row=0):
    """Return the page that a row links to."""
    return http.get("/data", path=http.get("/data", path=path)["rows"][row]["path"])


def test_a_message_opens_with_its_attributes_and_is_not_received(ring, http) -> None:
    queue = Queue(aws.connect(ring.nodes[0].url("aws"), "sqs"))
    attributes = {
        "kind": {"DataType": "String", "StringValue": "<b>"},
        "raw": {"DataType": "Binary", "BinaryValue": b"\xff"},
    }
    body = '{\t"id": 12345678901234567890123, "note": "a\u202eb"}'
    sent = queue.send(body, MessageAttributes=attributes)
    page = opened(http, "sqs", queue.name)
    assert sorted(cells([page])) == [["kind", "String", "<b>"], ["raw", "Binary", "\\xff"]]
    assert ["Message id", sent["MessageId"]] in page["facts"]
    (shown,) = page["documents"]
    assert shown["is_json"]
    assert shown["text"] == '{"id":12345678901234567890123,"note":"a\\u202eb"}'
    (message,) = queue.receive(VisibilityTimeout=600)
    assert message["Attributes"]["ApproximateReceiveCount"] == "1"
    assert ["State", "in flight"] in http.get("/data", path=page["path"])["facts"]
    assert queue.counts() == (0, 1, 0)
    queue.delete(message)
    assert http.send("GET", "/data", path=page["path"])[0] == 404
    queue.call("delete_queue")


@pytest.mark.parametrize(
    ("kind", "value"), [("S", "a | b\\x41\n"), ("N", "-1.5"), ("B", b"\0\xff")]
)
def test_an_item_opens_whatever_its_key(ring, http, kind, value) -> None:
    dynamodb, name = aws.connect(ring.nodes[0].url("aws")), f"opened-{kind}"
    dynamodb.create_table(
        TableName=name,
        KeySchema=[
            {"AttributeName": "p", "KeyType": "HASH"},
            {"AttributeName": "s", "KeyType": "RANGE"},
        ],
        AttributeDefinitions=[{"AttributeName": each, "AttributeType": kind} for each in "ps"],
        BillingMode="PAY_PER_REQUEST",
    )
    item = {"p": {kind: value}, "s": {kind: value}, "a": {"L": [{"N": "9" * 38}]}}
    dynamodb.put_item(TableName=name, Item=item)
    wait_until(lambda: http.send("GET", "/data", path=["dynamodb", name])[0] == 200)
    page = opened(http, "dynamodb", name)
    assert [each[:2] for each in cells([page])] == [["p", kind], ["s", kind], ["a", "L"]]
    assert json.loads(page["documents"][0]["text"])["a"] == [int("9" * 38)]
    assert http.send("GET", "/data", path=["dynamodb", name, "1"])[0] == 404
    dynamodb.delete_table(TableName=name)


def test_a_topic_opens_on_the_newest_records_of_all_partitions(ring, http) -> None:
    with Wire(ring.nodes[1].address("kafka")) as wire:
        topic = wire.create(partitions=4)
        for time_ms in range(0, 90, 10):  # Partition 3 stays empty.
            wire.append(topic, *[b"x"] * 10, index=time_ms // 10 % 3, time_ms=1000 + time_ms)
        shown = [(int(each[1]), int(each[0])) for each in cells(browse(http, "topics", topic))]
        assert shown == [(n // 10 % 3, n // 30 * 10 + n % 10) for n in range(89, 39, -1)]
        wire.delete(topic)


def test_deleted_records_of_a_batch_are_not_shown(ring, http) -> None:
    with Wire(ring.nodes[1].address("kafka")) as wire:
        topic = wire.create()
        wire.append(topic, *[b"x"] * 5)
        wire.delete_records(topic, 3)
        assert [each[0] for each in cells(browse(http, "topics", topic))] == ["4", "3"]
        wire.delete(topic)


def test_the_newest_records_are_found_among_large_ones(ring, http) -> None:
    with Wire(ring.nodes[1].address("kafka")) as wire:
        topic = wire.create()
        for _ in range(45):  # Each needs a read of its own.
            wire.append(topic, b"x" * 66_000)
        assert cells(browse(http, "topics", topic))[0][0] == "44"
        offsets = [int(each[0]) for each in cells(browse(http, "topics", topic, "partition 0"))]
        assert offsets == list(reversed(range(45)))
        wire.delete(topic)


def test_a_record_opens_with_its_headers(ring, http) -> None:
    producer = Producer({"bootstrap.servers": "{}:{}".format(*ring.nodes[0].address("kafka"))})
    headers = [("trace", NASTY), ("trace", None)]
    producer.produce("opened", b"[" * 5000, key='{"id": 7}', headers=headers)
    assert producer.flush(100) == 0
    page = opened(http, "topics", "opened")
    assert cells([page]) == [
        ["trace", NASTY.decode(errors="backslashreplace")],
        ["trace", None],
    ]
    shown = [(each["text"], each["is_json"]) for each in page["documents"]]
    assert shown == [('{"id":7}', True), ("[" * 5000, False)]
    for wrong in ("offset 1", "offset -1", "offset " + "9" * 30):
        assert http.send("GET", "/data", path=[*page["path"][:-1], wrong])[0] == 404
    with Wire(ring.nodes[0].address("kafka")) as wire:
        wire.delete("opened")


def test_the_size_of_a_large_table_is_estimated(http, cql, monkeypatch) -> None:
    monkeypatch.setattr(table_sizes, "VIEW_COUNTED_ROWS_MAX", 100)
    cql.execute("CREATE TABLE sized (p int PRIMARY KEY)")
    inserts = "".join(f"INSERT INTO sized (p) VALUES ({p});" for p in range(600))
    cql.execute(f"BEGIN UNLOGGED BATCH {inserts} APPLY BATCH")
    word, count = cells(browse(http, "cql", filter="sized"))[0][4].split()
    assert (word, int(count)) == ("about", pytest.approx(600, rel=0.3))


def test_a_table_is_browsed_as_a_topic(http, cql) -> None:
    cql.execute(
        "CREATE TABLE changing (p int PRIMARY KEY) WITH serial = true AND change_topic = true"
    )
    cql.execute("INSERT INTO changing (p) VALUES (7)")

    def keys():
        return [each[3] for each in cells(browse(http, "topics", "table.k.changing"))]

    assert wait_until(keys) == ['{"p":7}']


def test_buckets_show_siblings_and_files_their_sizes(http) -> None:
    for value in (b"book", b"pen"):
        http.send("PUT", "/kv/carts/ana", value)
    for number in range(VIEW_ROWS + 1):
        http.send("PUT", f"/files/docs/{number}", b"abc")
    assert cells(browse(http, "buckets")) == [["carts/ana", "2 in conflict", "7"]]
    assert [(each[0], each[3]) for each in cells(browse(http, "buckets", "carts/ana"))] == [
        ("book", "node 2: 1"),
        ("pen", "node 2: 1"),
    ]
    assert len({each[0] for each in cells(browse(http, "files"))}) == VIEW_ROWS + 1
    assert [each[:2] for each in cells(browse(http, "files", filter="docs/7"))] == [
        ["docs/7", "3"]
    ]


WRITES = [
    ("redis", "SET written 1"),
    ("redis", "EVAL \"redis.call('set', 'written', 2)\" 0"),
    ("cql", "CREATE TABLE k.written (p int PRIMARY KEY)"),
    ("cql", "INSERT INTO k.written (p) VALUES (1)"),
    ("partiql", "INSERT INTO written VALUE {'p': 'x'}"),
]


def test_writes_need_the_operators_setting(ring, http, cache, cql) -> None:
    aws.create_table(aws.connect(ring.nodes[0].url("aws")), "written")
    others = [
        "FLUSHALL",
        "SORT l STORE d",
        "SLOWLOG RESET",
        "PUBLISH a b",
        "GETEX a",
        "ACL SETUSER x",
    ]
    for language, text in [*WRITES[:3], WRITES[-1], *(("redis", each) for each in others)]:
        status, answer = post(http, language, text)
        assert (status, "console.allow_writes" in answer["message"]) == (403, True), text
    assert post(http, "redis", "EVAL_RO \"return redis.call('set', 'written', 2)\" 0")[0] == 400
    assert cache.get("written") is None
    with writes_allowed(ring.nodes[2]):
        assert http.get("/query")["allows_writes"]
        for language, text in WRITES:
            query(http, language, text)
        assert post(http, "redis", "INCR written", cursor="50")[0] == 400
        assert (
            post(http, "redis", "DEL written", headers={"Origin": "http://evil.example"})[0]
            == 403
        )
        assert (
            post(http, "redis", "DEL written", headers={"Content-Type": "text/plain"})[0] == 415
        )
    assert cache.get("written") == b"2"
    assert cells(query(http, "cql", "SELECT * FROM k.written")) == [["1"]]
    assert cells(query(http, "partiql", "SELECT * FROM written")) == [["x"]]


@pytest.mark.parametrize(
    ("language", "text", "message"),
    [
        ("sql", "SELECT 1", "unknown language"),
        ("cql", "SELEC", "line 1"),
        ("cql", "USE k", "KEYSPACE.TABLE"),
        ("cql", "SELECT * FROM system.local WHERE key = ?", "markers"),
        ("partiql", "", "ValidationException"),
        ("partiql", "SELECT * FROM absent", "ResourceNotFound"),
        ("redis", "", "one command"),
        ("redis", 'GET "a', "unbalanced"),
        ("redis", "GET", "wrong number"),
        ("redis", "SCAN", "wrong number"),
        ("redis", "POST /", "unknown command"),
        ("redis", "CONFIG NONSENSE", "unknown subcommand"),
        ("redis", "SUBSCRIBE news", "redis-cli"),
        ("redis", "XREAD BLOCK 0 STREAMS s $", "redis-cli"),
    ],
)
def test_a_wrong_statement_gets_the_doors_own_error(http, language, text, message) -> None:
    status, answer = post(http, language, text)
    assert (status in (400, 404), message in answer["message"]) == (True, True), answer


def test_why_calls_a_partition_of_large_rows_cut_only_if_it_is() -> None:
    with cluster(1) as ring:  # On RocksDB, which does not read ahead of a large value.
        ring.create_keyspace("k")
        with cql_session(ring, "k") as session:
            session.execute("CREATE TABLE large (p text, c int, v text, PRIMARY KEY (p, c))")
            insert = session.prepare("INSERT INTO large (p, c, v) VALUES ('a', ?, ?)")
            for c, is_cut in ((1, False), (2, True)):
                session.execute(insert, (c, "x" * 1_200_000))
                report = HttpClient(ring.nodes[0]).get("/why", table="k.large", key="a")
                assert report["is_cut"] == is_cut


def test_why_names_the_winner_and_the_stale_replicas_and_repairs_nothing(
    ring, http, cql
) -> None:
    cql.execute("CREATE TABLE why (p text PRIMARY KEY, v text, w text)")
    cql.execute("INSERT INTO why (p, v, w) VALUES ('a', 'old', 'b') USING TIMESTAMP 1000")
    wait_until(
        lambda: http.get("/why", table="k.why", key="a")["verdict"] == "All 3 replicas agree."
    )
    node, ids = ring.nodes[0].server.node, [each.id.hex() for each in ring.nodes]

    def write_to_one_replica():
        for each in ring.nodes:
            each.server.node.anti_entropy.stop()
        prefix = prefix_of(node.schema.table("k", "why").id, murmur3_token(b"a"), b"a")
        newer = row.encode([row.cell(b"v", b"new", 3500), row.cell(b"w", b"c", 1000)])
        node.store.apply(one_row(node.clock.now(), prefix, ROW, newer), False)

    ring.call(write_to_one_replica)
    for _ in range(2):
        report = http.get("/why", table="k.why", key="a")
        assert report["verdict"] == "2 of 3 replicas are behind."
    states = {each["node"]: each["state"] for each in report["replicas"]}
    assert [states[each] for each in ids] == ["current", "stale", "stale"]
    _, v, w = report["cells"]
    assert v["reason"] == "Its timestamp is the greatest, by 2.5 ms."
    assert [(each["value"], sorted(each["nodes"])) for each in v["versions"]] == [
        ("new", ids[:1]),
        ("old", sorted(ids[1:])),
    ]
    assert (w["versions"][0]["value"], "greater bytes" in w["reason"]) == ("c", True)
    contact = "{}:{}".format(*ring.nodes[1].address("http"))
    text = (
        CliRunner().invoke(cli, ["why", "a", "--table", "k.why", "--contact", contact]).output
    )
    assert re.search(
        r"v +new +1970-01-01 00:00:00.003500 +0 +wins\n +old .* 1, 2 +loses", text
    ), text
    cql.execute("DELETE FROM why WHERE p = 'a'")
    assert "was deleted" in http.get("/why", table="k.why", key="a")["cells"][-1]["reason"]


def test_why_does_not_reveal_a_masked_column_that_was_dropped(http, cql) -> None:
    cql.execute("CREATE TABLE k.cards (p int PRIMARY KEY, pin text MASKED WITH DEFAULT, v int)")
    cql.execute("INSERT INTO k.cards (p, pin, v) VALUES (1, 'SECRET', 2)")
    cql.execute("ALTER TABLE k.cards DROP pin")
    report = http.get("/why", key="1", table="k.cards")
    assert [each["column"] for each in report["cells"]] == ["(row)", "v"]


def test_why_shows_a_redis_key_with_its_leader(http, cache) -> None:
    cache.set("greeting", "good day", ex=100)
    report = wait_until(
        lambda: "All 3" in (found := http.get("/why", key="greeting"))["verdict"] and found
    )
    values = {each["column"]: each["versions"][0]["value"] for each in report["cells"]}
    assert (values["type"], values["value"], values["expiry"][-3:]) == (
        "string",
        "good day",
        "UTC",
    )
    assert http.get("/why", key="greeting", database=1)["verdict"] == "No replica has this key."
    assert http.send("GET", "/why", key="x", table="k.missing")[0] == 404


def test_a_role_browses_and_queries_only_what_it_may_read(long_node_timeouts) -> None:
    with cluster(1, store="memory", roles={"root": "secret"}) as ring:
        (node,) = ring.nodes
        root, ana = HttpClient(node, ("root", "secret")), HttpClient(node, ("ana", "pw"))
        ring.create_keyspace("k")
        with writes_allowed(node):
            query(root, "redis", "ACL SETUSER ana on >pw ~public* +@read")
            query(root, "redis", "MSET public 1 private SECRET")
            for table in ("public", "private"):
                query(root, "cql", f"CREATE TABLE k.{table} (p int PRIMARY KEY)")
            query(root, "cql", "GRANT SELECT ON k.public TO ana")
            assert post(ana, "redis", "SET public 2")[0] == 403
            assert post(ana, "cql", "INSERT INTO k.public (p) VALUES (1)")[0] == 403
        assert [each[0] for each in cells(browse(ana, "cql"))] == ["k.public"]
        assert [each[0] for each in cells(browse(ana, "redis", "db0"))] == ["public"]
        assert cells(query(ana, "redis", "SCAN 0")) == [["public"]]
        assert post(ana, "cql", "SELECT * FROM k.private")[0] == 403
        assert post(ana, "partiql", "SELECT * FROM private")[0] == 403
        paths = [["cql", "k.private"], ["redis", "db0", "private"], ["dynamodb", "private"]]
        for path in [
            *paths,
            ["sqs"],
            ["sns"],
            ["s3"],
            ["s3", "private", "key"],
            ["topics"],
            ["groups"],
            ["functions"],
            ["buckets"],
            ["files"],
        ]:
            assert ana.send("GET", "/data", path=path)[0] == 403, path
        assert ana.send("GET", "/why", key="private")[0] == 403
        assert ana.send("GET", "/why", key="1", table="k.public")[0] == 200
        with writes_allowed(node):
            query(
                root,
                "cql",
                "CREATE TABLE k.fed (p int PRIMARY KEY) WITH serial = true AND change_topic = true",
            )
            with Wire(node.address("kafka"), ("root", "secret")) as wire:
                wire.create()
            query(root, "cql", "GRANT SELECT ON KEYSPACE anel_kafka TO ana")
        assert ana.send("GET", "/data", path="topics")[0] == 200
        assert ana.send("GET", "/data", path=["topics", "table.k.fed", "partition 0"])[0] == 403
        root.get("/requests")
        with writes_allowed(node):
            query(root, "cql", "ALTER TABLE k.public ADD v text MASKED WITH mask_default()")
            query(root, "cql", "INSERT INTO k.public (p, v) VALUES (1, 'SECRET')")
        with long_timeout_cluster(
            [node.address("cql")],
            auth_provider=PlainTextAuthProvider("root", "secret"),
            protocol_version=5,
            execution_profiles={EXEC_PROFILE_DEFAULT: ExecutionProfile(RoundRobinPolicy())},
        ) as driver:
            session = driver.connect()

            def is_listed():
                session.execute("UPDATE k.public SET v = 'SECRET' WHERE p = 1")
                return b"SECRET" in root.send("GET", "/requests")[1]

            wait_until(is_listed)
        assert b"SECRET" not in ana.send("GET", "/requests")[1]
        assert cells(browse(ana, "cql", "k.public")) == [["1", "****"]]
        assert ana.send("GET", "/why", key="1", table="k.public")[0] == 403
        assert HttpClient(node).send("GET", "/data")[0] == 401
        with writes_allowed(node):
            query(root, "cql", "ALTER TABLE k.public ADD pin text MASKED WITH DEFAULT")
        assert ana.send("GET", "/why", key="1", table="k.public")[0] == 403
        assert root.send("GET", "/why", key="1", table="k.public")[0] == 200
        with CqlWire(node.address("cql"), ("root", "secret")) as link:

            def is_listed():
                link.run(Statement("INSERT INTO k.public (p, pin) VALUES (1, 'SECRET')", ""))
                return b"SECRET" in root.send("GET", "/requests")[1]

            wait_until(is_listed)
        assert b"SECRET" not in ana.send("GET", "/requests")[1]


@pytest.fixture(scope="module")
def fed_node(long_node_timeouts):
    """A node with a table that has a topic, and a role that may read only the ports' keyspaces."""
    with cluster(1, store="memory", roles={"root": "secret"}) as ring:
        (node,) = ring.nodes
        ring.create_keyspace("k")
        with writes_allowed(node), Wire(node.address("kafka"), ("root", "secret")) as wire:
            wire.create()
            for text in (
                "CREATE TABLE k.fed (p text PRIMARY KEY) WITH serial = true AND change_topic = true",
                "INSERT INTO k.fed (p) VALUES ('SECRET')",
                "CREATE ROLE ana WITH PASSWORD = 'pw' AND LOGIN = true",
                "GRANT SELECT ON KEYSPACE anel_aws TO ana",
                "GRANT SELECT ON KEYSPACE anel_kafka TO ana",
            ):
                query(HttpClient(node, ("root", "secret")), "cql", text)
        yield node


def test_why_shows_the_stored_changes_of_tables_only_to_superusers(fed_node) -> None:
    root, ana = HttpClient(fed_node, ("root", "secret")), HttpClient(fed_node, ("ana", "pw"))
    shards = wait_until(lambda: cells(query(ana, "cql", "SELECT shard FROM anel_aws.streams")))
    asked = {"key": shards[0][0], "table": "anel_aws.streams"}
    assert b"SECRET".hex().encode() in root.send("GET", "/why", **asked)[1]
    assert ana.send("GET", "/why", **asked)[0] == 403


def test_a_groups_lag_does_not_show_the_end_of_a_table_that_the_role_may_not_read(fed_node):
    root, ana = HttpClient(fed_node, ("root", "secret")), HttpClient(fed_node, ("ana", "pw"))
    with Wire(fed_node.address("kafka"), ("root", "secret")) as wire:
        assert Member(wire, "readers").commit("table.k.fed", 0)["error_code"] == 0
    assert [each[0] for each in cells(browse(root, "groups", "readers"))] == ["table.k.fed"]
    assert cells(browse(ana, "groups", "readers")) == []
    assert cells(browse(ana, "groups")) == [["readers", "empty", "classic", "0", "unknown", ""]]


def test_a_query_calls_the_current_version_of_a_function(ring, http) -> None:
    code = "#!lua name=shown\nredis.register_function{function_name='shown', flags={'no-writes'}, callback=function() return %d end}"
    with redis.Redis(*ring.nodes[0].address("resp")) as client:
        for version in (1, 2):
            client.function_load(code % version, replace=True)
            assert cells(query(http, "redis", "FCALL_RO shown 0")) == [[str(version)]]
