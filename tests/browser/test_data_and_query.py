"""The pages Data and Query show what is true for each role, and keep the user's work and place."""

from contextlib import closing
from urllib.parse import urlencode

import pytest
import redis
from playwright.sync_api import expect

from anel.doors.aws.console import tables
from anel.doors.resp.console import queries
from anel.testing import cluster
from tests.browser.audit import audit
from tests.browser.conftest import TIMEOUT_MS
from tests.browser.test_actions import Console
from tests.browser.test_console import follow, go_to, press
from tests.browser.test_login import log_in
from tests.clients.all_ports.test_data_actions import act, grant
from tests.clients.all_ports.test_data_views import query, writes_allowed
from tests.kit import aws
from tests.kit.http import HttpClient
from tests.process.kit.timeouts import long_timeouts
from tests.process.kit.waiting import wait_until

STORED = (
    "JSON.stringify([{ ...sessionStorage }, { ...localStorage }, history.state, location.href])"
)


@pytest.fixture(scope="module")
def node():
    expect.set_options(timeout=TIMEOUT_MS)
    with long_timeouts(), cluster(1, store="memory") as ring, writes_allowed(ring.nodes[0]):
        ring.create_keyspace("k")
        yield ring.nodes[0]


@pytest.fixture
def console(page, node):
    return Console(page, node)


@pytest.fixture
def cache(node):
    with redis.Redis(*node.address("resp")) as client:
        client.flushall()
        yield client


@pytest.fixture
def dynamodb(node):
    with closing(aws.connect(node.url("aws"))) as client:
        yield client


@pytest.fixture
def s3(node):
    with closing(aws.connect(node.url("aws"), "s3")) as client:
        yield client


def run(console, language, text):
    go_to(
        console.page, f"{console.url}/#/query?{urlencode({'language': language, 'text': text})}"
    )
    expect(console.main.get_by_label("Statement")).to_have_value(text)
    console.press("Run")


def hold(page, pattern, is_held=lambda _: True):
    """Hold back the first such request, and return a function that waits for its route."""
    held = []
    page.route(
        pattern,
        lambda route: (
            held.append(route) if not held and is_held(route.request) else route.fallback()
        ),
    )
    return lambda: wait_until(lambda: page.wait_for_timeout(10) or held)[0]


def test_a_query_searches_to_its_end_by_itself_and_can_be_stopped(
    page, console, dynamodb, monkeypatch
):
    monkeypatch.setattr(tables, "VIEW_READS_MAX", 2)
    table = aws.create_table(dynamodb, "big")
    aws.fill(dynamodb, table, [{"p": {"S": str(n)}} for n in range(300)])
    keys = [item["p"] for item in dynamodb.scan(TableName=table)["Items"]]
    for place, name in ((120, "z"), (280, "a")):
        item = {"p": keys[place], "email": {"S": "ana"}, name: {"S": f"{name}\t"}}
        dynamodb.put_item(TableName=table, Item=item)
    second_step = hold(page, "**/query", lambda it: (it.post_data_json or {}).get("cursor"))
    run(console, "partiql", "SELECT * FROM big WHERE email = 'ana'")
    route = second_step()
    expect(console.main).to_contain_text("No rows so far.")
    console.press("Stop")
    route.continue_()
    expect(console.main.locator("tbody tr")).to_have_count(1)
    expect(console.main).to_contain_text("There may be more.")
    audit(page)
    console.press("Continue")
    expect(console.main.locator("th")).to_have_text(["p", "email", "z", "a"])
    expect(console.button("Stop")).to_have_count(0)
    expect(console.button("Next page")).to_have_count(0)
    for row, (column, value) in enumerate(((2, b"z\t"), (3, b"a\t"))):
        cell = console.main.locator("tbody tr").nth(row).locator("td").nth(column)
        with page.expect_download() as download:
            cell.get_by_role("button", name="Download").click()
        assert download.value.path().read_bytes() == value


def test_a_scan_goes_on_by_itself(console, cache, monkeypatch):
    monkeypatch.setattr(queries, "VIEW_READS_MAX", 2)
    cache.mset({f"user:{n}": n for n in range(100)})
    run(console, "redis", "SCAN 0 MATCH user:7?")
    expect(console.main.get_by_role("cell")).to_have_count(10)


def test_a_query_shows_values_fields_and_errors_as_they_are(page, console, cache):
    cache.set("page", "head\r\n\r\nbody")
    cache.hset("h", mapping={"novalues": "1", "other": "2"})
    cells = console.main.get_by_role("cell")
    run(console, "redis", "GET page")
    assert cells.all_inner_texts() == ["head\\r\n\\r\nbody\nDownload"]
    run(console, "redis", "HSCAN h 0 novalues")
    assert sorted(cells.all_inner_texts()) == ["novalues", "other"]
    expect(console.main.locator("th")).to_have_text(["Field"])
    run(console, "redis", "HSCAN h 0 MATCH novalues")
    expect(cells).to_have_text(["novalues", "1"])
    run(console, "redis", "INFO server")
    expect(cells.first).to_have_text("# Server")
    run(console, "cql", "SELECT `a` FROM k.t")
    expect(console.main.get_by_role("alert")).to_contain_text("line 1:7")
    expect(console.main.get_by_role("alert")).to_contain_text("SELECT `a` FROM k.t")
    audit(page, with_axe=False)


def test_a_statement_is_kept_but_a_password_is_not_stored(page, console):
    box = console.main.get_by_label("Statement")
    go_to(page, f"{console.url}/#/query?language=redis&text=GET+linked")
    box.fill("GET typed")
    page.reload()
    expect(box).to_have_value("GET typed")
    press(page, "CQL")
    box.fill("SELECT 1")
    press(page, "Redis")
    expect(box).to_have_value("GET typed")
    follow(page, "Data")
    page.go_back()
    expect(box).to_have_value("GET typed")
    page.go_back()
    expect(box).to_have_value("SELECT 1")
    follow(page, "Data", "Query")
    expect(box).to_have_value("SELECT 1")
    for text in (
        "ACL SETUSER ana >hunter2",
        "auth hunter2",
        "CONFIG SET requirepass hunter2",
        "CREATE ROLE ana WITH PASSWORD = 'hunter2'",
    ):
        box.fill(text)
        assert "hunter2" not in page.evaluate(STORED)
    expect(console.main).to_contain_text("a reload forgets it")
    follow(page, "Data", "Query")
    expect(box).to_have_value(text)


def test_a_wrong_filter_leaves_the_page_and_its_box(page, console, node):
    for text in (
        "CREATE TABLE k.days (day timestamp PRIMARY KEY)",
        "INSERT INTO k.days (day) VALUES ('2024-02-29')",
    ):
        query(HttpClient(node), "cql", text)
    console.open("cql", "k.days")
    shown, box = (
        console.main.get_by_role("cell").inner_text(),
        page.get_by_label("Partition key"),
    )
    box.fill("yesterday")
    box.press("Enter")
    expect(console.main.get_by_role("alert")).to_contain_text("yesterday")
    expect(box).to_be_focused()
    expect(box).to_have_value("yesterday")
    expect(console.main.get_by_role("cell")).to_have_count(0)
    audit(page)
    box.fill(shown)
    box.press("Enter")
    expect(console.main.get_by_role("cell")).to_have_text(shown)


def test_a_binary_key_is_found_as_the_list_shows_it(page, console, dynamodb, s3):
    dynamodb.create_table(
        TableName="binary",
        KeySchema=[{"AttributeName": "p", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "p", "AttributeType": "B"}],
        BillingMode="PAY_PER_REQUEST",
    )
    s3.create_bucket(Bucket="odd")
    for key in ("a\\\t", "b\\\t"):
        dynamodb.put_item(TableName="binary", Item={"p": {"B": b"\xfb" + key.encode()}})
        s3.put_object(Bucket="odd", Key=key)
    links = console.main.locator("tbody a")
    for path in (("dynamodb", "binary"), ("s3", "odd")):
        console.open(*path)
        shown = links.first.inner_text()
        console.main.get_by_role("searchbox").fill(shown)
        console.press("Filter")
        expect(links).to_have_text([shown])


def test_an_upload_keeps_its_progress_and_errors_on_every_page(page, console, s3):
    s3.create_bucket(Bucket="photos")
    console.open("s3", "photos")
    second_file = hold(page, "**/object?*key=b", lambda request: request.method == "PUT")
    with page.expect_file_chooser() as chooser:
        console.button("Upload files").click()
    chooser.value.set_files(
        [{"name": name, "mimeType": "text/plain", "buffer": b"1"} for name in "abc"]
    )
    route, report = second_file(), page.get_by_label("Upload", exact=True)
    console.press("Refresh")
    expect(report).to_contain_text("b (2 of 3)")
    expect(console.button("Upload files")).to_be_disabled()
    s3.put_object(Bucket="photos", Key="b")
    route.continue_()
    expect(console.main.get_by_role("link", name="c", exact=True)).to_be_visible()
    follow(page, "Query")
    expect(report.get_by_role("alert")).to_contain_text("The upload of b failed")
    expect(report.get_by_role("status")).to_have_text("Uploaded a, c.")
    audit(page)
    press(page, "Dismiss")
    expect(report).to_be_empty()


def test_a_page_that_is_first_opened_while_its_node_is_down_says_so_and_recovers(page, console):
    go_to(page, console.url)
    page.route("**/*", lambda route: route.abort())
    for name in ("Ring", "Requests", "Top", "Query", "Chapter", "Data"):
        follow(page, name)
        expect(page.get_by_role("heading", level=1)).to_contain_text(name, ignore_case=True)
    expect(console.main.get_by_role("alert")).to_have_text("This node does not answer.")
    expect(page.get_by_text("Loading…")).to_have_count(0)
    page.unroute("**/*")
    expect(page.locator(".tiles")).to_be_visible()


def test_the_chapter_says_whose_outcome_it_is_and_converges_on_disk(page, console):
    go_to(page, f"{console.url}/#/chapter?story=quorum&step=6")
    expect(page.locator(".outcome li").last).to_have_text("Caio's read: C")
    for step in (4, 5):
        go_to(page, f"{console.url}/#/chapter?story=anti-entropy&step={step}")
        expect(console.main.get_by_role("cell", name="B", exact=True)).to_have_count(2)


@pytest.fixture(scope="module")
def guarded():
    """A node with data of every kind, and a role that may read one bucket and some keys."""
    expect.set_options(timeout=TIMEOUT_MS)
    with (
        long_timeouts(),
        cluster(1, store="memory", roles={"root": "secret"}) as ring,
        writes_allowed(node := ring.nodes[0]),
    ):
        root = HttpClient(node, ("root", "secret"))
        ring.create_keyspace("k")
        query(root, "cql", "CREATE TABLE k.hidden (p int PRIMARY KEY)")
        query(root, "redis", "MSET shown 1 own 2")
        query(root, "redis", "ACL SETUSER bia on >other %R~shown ~own +@read +@write")
        assert act(root, "s3", "create", {"bucket": "photos"})[0] == 200
        assert root.send("PUT", "/object", b"x", bucket="photos", key="a")[0] == 200
        grant(root, "bia", ["SELECT"], "s3-bucket:photos")
        yield node


def test_a_login_leads_to_the_linked_page_and_a_logout_forgets_the_statement(page, guarded):
    console = Console(page, guarded)
    page.goto(f"{console.url}/#/query?language=redis&text=GET+shown")
    log_in(page, "bia", "wrong")
    expect(page.get_by_role("alert")).to_have_text("Wrong name or password.")
    log_in(page, "bia", "other")
    box = console.main.get_by_label("Statement")
    expect(box).to_have_value("GET shown")
    box.fill("GET private")
    page.get_by_role("button", name="Log out bia").click()
    expect(page.get_by_role("heading", name="Log in")).to_be_visible()
    assert "private" not in page.evaluate(STORED)


def test_a_role_is_told_what_it_may_not_see_and_offered_only_what_it_may_do(page, guarded):
    console = Console(page, guarded)
    page.goto(console.url)
    log_in(page, "bia", "other")
    expect(page.get_by_role("heading", name="Overview")).to_be_visible()
    for view in ("cql", "dynamodb"):
        console.open(view)
        expect(console.main).to_contain_text("There are no tables that your role may read.")
    console.open("sqs")
    expect(console.main.get_by_role("alert")).to_contain_text("bia has no SELECT permission")
    for path, actions in (
        (("s3",), []),
        (("s3", "photos", "a"), []),
        (("redis", "db0", "shown"), []),
        (("redis", "db0", "own"), ["Set expiry", "Delete key"]),  # An edit is a transaction.
        (("s3", "photos"), []),
    ):
        console.open(*path)
        expect(console.main.locator(".heading button")).to_have_text(["Refresh", *actions])
    expect(console.main.locator(".toolbar button")).to_have_text(["Filter"])
    expect(console.main.get_by_role("checkbox")).to_have_count(0)
