"""Chromium changes, finds and follows data in the console, and each protocol's client confirms it."""

import io
import json
from contextlib import closing
from urllib.parse import urlencode

import pytest
import redis
from confluent_kafka import Consumer, Producer, TopicPartition
from PIL import Image
from playwright.sync_api import expect

from anel.doors.resp.console import listing
from anel.testing import cluster
from tests.browser.audit import audit
from tests.browser.conftest import TIMEOUT_MS
from tests.browser.test_console import NOTE_ADDRESS, arrive, follow, go_to
from tests.clients.all_ports.test_data_views import writes_allowed
from tests.clients.s3.kit.versioning import set_versioning
from tests.kit import aws
from tests.kit.queues import Queue
from tests.process.kit.timeouts import long_timeouts
from tests.process.kit.waiting import wait_until

MARKUP = "<img src=x onerror=alert(1)>"
ODD, ODD_TYPED = f"{MARKUP}/../*".encode() + b"\xff", f"{MARKUP}/../\\x2a\\xff"
HIDE = """hidden => {
  Object.defineProperty(document, "hidden", { value: hidden, configurable: true });
  document.dispatchEvent(new Event("visibilitychange"));
}"""


class Console:
    """The page Data, as a person uses it."""

    def __init__(self, page, node):
        self.page, self.url = page, node.url("http")
        self.main, self.dialog = page.get_by_role("main"), page.get_by_role("dialog")
        page.add_init_script(NOTE_ADDRESS)

    def open(self, *path, **more):
        go_to(self.page, f"{self.url}/#/data?{urlencode({'path': path, **more}, doseq=True)}")

    def button(self, name):
        return self.main.get_by_role("button", name=name, exact=True)

    def press(self, name):
        self.button(name).click()
        arrive(self.page)

    def field(self, label):
        return self.dialog.get_by_label(label, exact=True)

    def fill(self, action, **fields):
        self.button(action).click()
        for label, text in fields.items():
            field = self.field(label.replace("_", " "))
            is_choice = field.evaluate("field => field.localName") == "select"
            (field.select_option if is_choice else field.fill)(text)
        assert self.page.locator("img[src=x]").count() == 0

    def submit(self):
        self.dialog.locator(".primary").click()

    def confirm(self):
        self.submit()
        self.await_end()

    def await_end(self):
        expect(self.page.locator("dialog")).to_have_text([])
        arrive(self.page)

    def do(self, action, **fields):
        self.fill(action, **fields)
        self.confirm()

    def select(self, *names):
        for name in names:
            self.main.get_by_label(f"Select {name}", exact=True).check()

    def save(self, button):
        with self.page.expect_download() as download:
            self.button(button).click()
        return download.value


@pytest.fixture(scope="module")
def node():
    expect.set_options(timeout=TIMEOUT_MS)
    with long_timeouts(), cluster(1, store="memory") as ring:
        yield ring.nodes[0]


@pytest.fixture
def console(page, node):
    with writes_allowed(node):
        yield Console(page, node)


@pytest.fixture
def cache(node):
    with redis.Redis(*node.address("resp")) as client:
        client.flushall()
        yield client


@pytest.fixture
def s3(node):
    with closing(aws.connect(node.url("aws"), "s3")) as client:
        yield client


def test_without_the_setting_the_buttons_say_how_to_turn_it_on(page, node, cache):
    cache.hset("user:1", "name", "Ana")
    console = Console(page, node)
    console.open("redis", "db0", "user:1")
    expect(console.main).to_contain_text("--console-writes")
    expect(console.button("Delete key")).to_be_disabled()
    console.button("Delete key").press("Enter")
    assert console.dialog.count() == 0
    audit(page, with_axe=False)


def test_a_string_is_created_edited_and_deleted(page, console, cache):
    cache.set(ODD_TYPED, "a key that only looks the same")
    console.open("redis", "db0")
    console.fill("Create key", Key=ODD_TYPED, Value="C:\\x41\né")
    audit(page)
    console.confirm()
    assert cache.get(ODD) == "C:\\x41\né".encode()
    console.do("Set expiry", Seconds_from_now="9000")
    binary = b"\n\r\n" + bytes(range(256))
    cache.set(ODD, binary, keepttl=True)
    console.fill("Edit", Value="stale")
    console.submit()
    expect(console.dialog.get_by_role("alert")).to_contain_text("has changed")
    audit(page, with_axe=False)
    page.keyboard.press("Escape")
    console.press("Refresh")
    console.fill("Edit")
    console.field("Value").fill(console.field("Value").input_value() + "!")
    console.confirm()
    assert (cache.get(ODD), cache.ttl(ODD) > 0) == (binary + b"!", True)
    assert console.save("Download").path().read_bytes() == binary + b"!"
    console.do("Set expiry")
    assert cache.ttl(ODD) > 0
    console.do("Remove expiry")
    assert cache.ttl(ODD) == -1
    console.do("Delete key")
    expect(console.main.get_by_role("heading")).to_have_text("db0")
    assert cache.keys() == [ODD_TYPED.encode()]


def test_elements_of_each_type_are_added_edited_and_deleted(page, console, cache):
    for kind, first, second, unit in (
        ("hash", {"Field": "a"}, {"Field": ODD_TYPED, "Value": "2"}, "field"),
        ("set", {"Member": "a"}, {"Member": "b"}, "member"),
        ("zset", {"Member": "a"}, {"Member": "b", "Score": "1.5"}, "member"),
        ("stream", {"Fields": "a=1"}, {"Fields": "b=2=2\nc="}, "message"),
        ("list", {"Value": "a"}, {"Value": "b"}, "element"),
    ):
        console.open("redis", "db0")
        console.do("Create key", Key=kind, Type=kind, **first)
        console.do(f"Add {unit}", **second)
        console.main.get_by_role("row").filter(has_text="a", has_not_text=MARKUP).get_by_role(
            "checkbox"
        ).check()
        console.do(f"Delete {unit}s")
    assert (cache.smembers("set"), cache.zrange("zset", 0, -1, withscores=True)) == (
        {b"b"},
        [(b"b", 1.5)],
    )
    assert [fields for _, fields in cache.xrange("stream")] == [{b"b": b"2=2", b"c": b""}]
    cache.rpush("list", "c", "b", "d", "b")
    console.press("Refresh")
    console.select("1 · c", "4 · b")
    audit(page)
    console.do("Delete elements")
    assert cache.lrange("list", 0, -1) == [b"b", b"b", b"d"]
    console.open("redis", "db0", "hash")
    follow(page, ODD.decode(errors="backslashreplace"))
    console.do("Edit", Value="3")
    assert cache.hgetall("hash") == {ODD: b"3"}
    console.do("Delete field")
    console.press("Select all")
    console.fill("Delete keys")
    expect(console.dialog).to_contain_text("4 rows selected")
    expect(console.dialog.get_by_role("listitem")).to_have_text(
        ["list", "set", "stream", "zset"]
    )
    audit(page)
    console.confirm()
    assert cache.keys() == []


def test_the_page_of_a_deleted_element_does_not_show_its_successor(console, cache):
    cache.rpush("jobs", "same", "same")
    console.open("redis", "db0", "jobs", "0")
    console.do("Delete element")
    assert console.main.get_by_role("heading").text_content() == "jobs"
    assert cache.llen("jobs") == 1


def test_dialogs_work_by_keyboard_and_enter_alone_deletes_nothing(page, console, cache):
    cache.set("k", "old")
    console.open("redis", "db0", "k")
    for button, typed in (
        ("Delete key", ["Enter"]),
        ("Edit", ["x", "Escape"]),
        ("Edit", ["Control+a", "n", "Tab", "Tab", "Tab", "Enter"]),
    ):
        assert cache.get("k") == b"old"
        console.button(button).press("Enter")
        for key in typed:
            page.keyboard.press(key)
        console.await_end()
        expect(console.button(button)).to_be_focused()
    assert cache.get("k") == b"n"


def test_a_lost_answer_is_an_unknown_outcome_and_is_not_sent_again(page, console, cache):
    cache.rpush("jobs", "first")
    console.open("redis", "db0", "jobs")
    page.route("**/data", lambda route: (route.fetch(), route.abort()))
    console.fill("Add element", Value="second")
    console.submit()
    expect(console.dialog.get_by_role("alert")).to_contain_text("outcome is unknown")
    expect(console.dialog.get_by_role("button")).to_have_text(["Close"])
    audit(page, with_axe=False)
    page.keyboard.press("Enter")
    expect(console.main.get_by_role("cell", name="second", exact=True)).to_be_visible()
    assert cache.llen("jobs") == 2


def test_a_query_whose_answer_is_lost_has_an_unknown_outcome(page, console, cache):
    go_to(page, f"{console.url}/#/query?language=redis&text=INCR+visits")
    expect(console.button("Run")).to_be_visible()
    page.route("**/query", lambda route: (route.fetch(), route.abort()))
    console.press("Run")
    expect(console.main.get_by_role("alert")).to_contain_text("outcome is unknown")
    assert cache.get("visits") == b"1"


def test_a_listing_adds_up_its_prefixes_and_pauses_in_a_large_database(
    console, cache, monkeypatch
):
    monkeypatch.setattr(listing, "VIEW_READS_MAX", 1)
    monkeypatch.setattr("anel.doors.resp.server.scan._FURTHER_KEYS", 0)
    cache.mset({f"session:{n}": 1 for n in range(700)})
    cache.mset(dict.fromkeys(("user:1", "user:2", "user:3", "config:main", "motd"), 1))
    console.open("redis", "db0")
    expect(console.main).to_contain_text("the counts are incomplete")
    expect(console.main).to_contain_text("keys or more")
    console.press("Continue")
    names, sizes = (console.main.locator(f"tbody td:nth-child({n})") for n in (1, 3))
    expect(sizes).to_have_text(["700 keys", "3 keys", "1 byte", "1 byte"])
    expect(names).to_have_text(["session:*", "user:*", "config:main", "motd"])
    follow(console.page, "user:*")
    console.press("Continue")
    expect(names).to_have_count(3)


def test_a_search_can_be_stopped_and_finds_nothing_only_at_its_end(
    page, console, cache, monkeypatch
):
    monkeypatch.setattr(listing, "VIEW_READS_MAX", 1)
    monkeypatch.setattr("anel.doors.resp.server.scan._FURTHER_KEYS", 0)
    cache.mset({f"user:{n:03}": n for n in range(300)})
    held = []
    page.route("**/data?*cursor=*", lambda route: held.append(route), times=1)
    console.open("redis", "db0", filter="*nobody")
    wait_until(lambda: page.wait_for_timeout(10) or held)
    console.press("Stop")
    held[0].continue_()
    expect(console.main).to_contain_text("There may be more")
    expect(console.main).not_to_contain_text("Nothing found")
    audit(page)
    console.press("Continue")
    expect(console.main).to_contain_text("Nothing found")
    console.open("redis", "db0", filter="user:*7")
    expect(console.main.locator("tbody tr")).to_have_count(30)


def test_a_search_says_that_it_takes_a_literal_looking_text_for_a_pattern(console, cache):
    cache.set("page?ids[0]=1", "")
    for text in ("page?ids", "*ids[0]*"):
        console.open("redis", "db0", filter=text)
        expect(console.main).to_contain_text("Nothing found. This is a pattern")
    console.open("redis", "db0", filter=r"page\x3fids\x5b0]*")
    expect(console.main.locator("tbody tr")).to_have_count(1)


def test_the_shares_mark_the_nodes_that_hold_redis_in_one_group(page):
    with long_timeouts(), cluster(4, store="memory", redis_groups="one") as ring:
        page.add_init_script(NOTE_ADDRESS)
        for name in ("ring", "overview"):
            go_to(page, f"{ring.nodes[0].url('http')}/#/{name}")
            expect(page.get_by_role("cell").filter(has_text="+ Redis")).to_have_count(3)
            audit(page, with_axe=False)


def test_an_export_says_what_is_cut(console, cache):
    cache.rpush("long", "short", "x" * 8000)
    console.open("redis", "db0", "long")
    expect(console.main).to_contain_text("1 long value is cut")
    assert json.loads(console.save("Export JSON").path().read_text())["cut"] == [
        {"row": 1, "column": 1}
    ]
    assert console.save("Export CSV").suggested_filename == "rows-with-cut-values.csv"


def test_a_stream_is_followed_but_not_by_a_hidden_page(page, console, cache):
    cache.xadd("events", {"n": "first"})
    page.clock.install()
    console.open("redis", "db0", "events")
    console.press("Follow")
    cache.xadd("events", {"n": "second"})
    rows = console.main.locator("tbody tr")
    expect(rows).to_contain_text(["second", "first"])
    page.evaluate(HIDE, True)
    page.evaluate(
        "() => { const real = fetch; window.asked = 0; window.fetch = (...all) => (asked++, real(...all)) }"
    )
    cache.xadd("events", {"n": "third"})
    page.clock.run_for(5_000)
    assert page.evaluate("asked") == 0
    page.evaluate(HIDE, False)
    expect(rows).to_contain_text(["third", "second", "first"])


def test_a_bucket_is_created_filled_by_a_drop_emptied_and_deleted(page, console, s3, tmp_path):
    def stored():
        return [each["Key"] for each in s3.list_objects_v2(Bucket="drop").get("Contents", [])]

    names = ["site/a b+%41.txt", f"site/deep/{MARKUP}", "site2"]
    for name in names:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(name)
    console.open("s3")
    console.do("Create bucket", Name="drop")
    session = page.context.new_cdp_session(page)
    data = {
        "items": [],
        "files": [str(tmp_path / "site"), str(tmp_path / "site2")],
        "dragOperationsMask": 1,
    }
    for kind in ("dragEnter", "dragOver", "drop"):
        session.send(
            "Input.dispatchDragEvent", {"type": kind, "x": 300, "y": 300, "data": data}
        )
    expect(console.main.get_by_role("link", name="site2")).to_be_visible()
    assert stored() == names
    audit(page)
    with page.expect_file_chooser() as chooser:
        console.button("Upload folder").click()
    chooser.value.set_files(tmp_path / "site" / "deep")
    expect(console.main.get_by_role("link", name="deep/")).to_be_visible()
    for key in ("..", ".", *(f"site/{n}" for n in range(55))):
        s3.put_object(Bucket="drop", Key=key)
    console.press("Refresh")
    console.select("site/", "..")
    console.do("Delete objects")
    assert stored() == [".", f"deep/{MARKUP}", "site2"]
    console.press("Select all")
    console.do("Delete objects")
    console.do("Delete bucket")
    assert "drop" not in [each["Name"] for each in s3.list_buckets()["Buckets"]]


def test_a_deleted_object_is_brought_back(page, console, s3):
    key = f"{MARKUP} a+b?versionId=é"
    s3.create_bucket(Bucket="drafts")
    set_versioning(s3, "drafts")
    first, _ = (
        s3.put_object(Bucket="drafts", Key=key, Body=text)["VersionId"] for text in "12"
    )
    console.open("s3", "drafts", key)
    console.do("Delete object")
    assert s3.list_objects_v2(Bucket="drafts")["KeyCount"] == 0
    console.main.get_by_role("row", name=first).get_by_role("link").click()
    console.do("Restore version")
    assert s3.get_object(Bucket="drafts", Key=key)["Body"].read() == b"1"


def test_pictures_have_a_preview_and_markup_has_none(page, console, s3):
    s3.create_bucket(Bucket="media")
    for key, text in (("svg", '<svg xmlns="http://www.w3.org/2000/svg"/>'), ("html", MARKUP)):
        s3.put_object(Bucket="media", Key=key, Body=text, ContentType="image/png")
        console.open("s3", "media", key)
        expect(console.main).to_contain_text(text)
        assert console.main.locator("img, svg").count() == 0
    for width, kind in enumerate(("png", "jpeg", "gif", "webp"), 700):
        Image.radial_gradient("L").resize((width, 300)).save(picture := io.BytesIO(), kind)
        s3.put_object(Bucket="media", Key=kind, Body=picture.getvalue())
        console.open("s3", "media", kind)
        expect(console.main.get_by_role("img")).to_have_js_property("naturalWidth", width)
    audit(page)


def test_an_item_is_created_edited_and_deleted(page, console, node):
    dynamodb = aws.connect(node.url("aws"))
    table = aws.create_table(dynamodb, "carts")
    item = {
        "p": {"S": f"{MARKUP} | ./"},
        "n": {"N": "9" * 38},
        "b": {"B": "/wA="},
        "s": {"S": "old\u202e"},
    }
    console.open("dynamodb", table)
    console.do("Create item", Item=json.dumps(item))
    console.fill("Edit")
    console.field("Item").fill(console.field("Item").input_value().replace("old", "new"))
    audit(page, with_axe=False)
    console.confirm()
    assert dynamodb.scan(TableName=table)["Items"] == [
        item | {"b": {"B": b"\xff\0"}, "s": {"S": "new\u202e"}}
    ]
    console.do("Delete item")
    assert dynamodb.scan(TableName=table)["Items"] == []


def test_messages_are_sent_redriven_purged_and_published(page, console, node):
    sqs, sns = (aws.connect(node.url("aws"), name) for name in ("sqs", "sns"))
    dead = Queue(sqs, "dead")
    console.open("sqs")
    console.fill("Create queue", Name="jobs")
    console.dialog.get_by_role("checkbox").check()
    console.field("Dead-letter queue").fill("dead")
    console.field("Receives before the move").fill("1")
    audit(page, with_axe=False)
    console.confirm()
    console.do("Send message", Body=MARKUP, Attributes="kind=test")
    jobs = Queue(sqs, "jobs")
    (message,) = jobs.receive(VisibilityTimeout=0)
    assert (message["Body"], message["MessageAttributes"]["kind"]["StringValue"]) == (
        MARKUP,
        "test",
    )
    wait_until(lambda: not jobs.receive() and dead.counts()[0])
    console.open("sqs", "dead")
    console.do("Redrive")
    wait_until(lambda: jobs.counts() == (1, 0, 0))
    audit(page, with_axe=False)
    console.open("sqs", "jobs")
    console.do("Purge")
    assert jobs.counts() == (0, 0, 0)

    console.open("sns")
    console.do("Create topic", Name="news")
    sns.subscribe(
        TopicArn=sns.list_topics()["Topics"][0]["TopicArn"], Protocol="sqs", Endpoint=jobs.arn
    )
    console.do("Publish", Body="hello", Subject="greeting", Attributes="a=b")
    (notice,) = map(json.loads, wait_until(jobs.bodies))
    assert (
        notice["Message"],
        notice["Subject"],
        notice["MessageAttributes"]["a"]["Value"],
    ) == ("hello", "greeting", "b")
    audit(page, with_axe=False)


def test_a_topic_is_created_written_followed_searched_and_rewound(page, console, node):
    servers = {"bootstrap.servers": "{}:{}".format(*node.address("kafka"))}
    console.open("topics")
    console.do("Create topic", Name="clicks", Partitions="2", Settings="retention.ms=-1")
    expect(console.main).to_contain_text("forever")
    console.press("Follow")
    console.fill("Produce", Key=ODD_TYPED, Value="first", Headers="trace=needle", Partition="1")
    audit(page)
    page.set_viewport_size({"width": 1280, "height": 500})
    expect(console.dialog.get_by_role("button", name="Produce")).to_be_in_viewport()
    console.confirm()
    producer = Producer(servers)
    producer.produce("clicks", "second", partition=1)
    assert producer.flush(100) == 0
    rows = console.main.locator("tbody td:last-child")
    expect(rows).to_have_text(["second", "first"])
    audit(page)
    console.open("topics", "clicks", filter="needle")
    expect(rows).to_have_text(["first"])

    with closing(
        Consumer(servers | {"group.id": f"{MARKUP}/..", "enable.auto.commit": False})
    ) as consumer:
        consumer.assign([TopicPartition("clicks", 1, 0)])
        record = consumer.poll(100)
        assert (record.key(), record.value(), record.headers()) == (
            ODD,
            b"first",
            [("trace", b"needle")],
        )
        consumer.commit(record, asynchronous=False)
        console.open("groups", f"{MARKUP}/..")
        for position, offset in (("the end", 2), ("the beginning", 0)):
            console.do("Reset offsets", Move_to=position)
            assert consumer.committed([TopicPartition("clicks", 1)], 100)[0].offset == offset
    console.fill("Reset offsets", Move_to="a time")
    audit(page, with_axe=False)
