"""The console on a live ring of three, as a person uses it. All tests share that ring."""

import csv
import json
import re
import socket
import time
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path
from urllib.error import HTTPError

import pytest
from playwright.sync_api import ConsoleMessage, Locator, Page, expect

from tests.browser.audit import audit, findings
from tests.browser.conftest import TIMEOUT_MS
from tests.browser.sample_ring import (
    HOSTILE_KEY,
    HOSTILE_VALUE,
    ORDER,
    ORDERS,
    LargeRing,
    SampleRing,
    sample_ring,
    stand_in_machines,
)
from tests.clients.s3.kit.policies import public_read
from tests.process.kit.waiting import wait_until

# The console turns busy only when it hears of a new address, which is some time after a click.
NOTE_ADDRESS = """
window.heardAddress = location.hash;
addEventListener("hashchange", () => (window.heardAddress = location.hash));
"""
HAS_ARRIVED = """() =>
  heardAddress === location.hash && document.querySelector("main").ariaBusy === "false"
"""


@pytest.fixture(scope="module")
def ring(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SampleRing]:
    with sample_ring(tmp_path_factory.mktemp("console")) as ring:
        yield ring


@pytest.fixture
def errors(page: Page) -> Iterator[list[str]]:
    """What the browser complains of. A test that provokes a complaint takes it out."""
    logged: list[str] = []

    def listen(message: ConsoleMessage) -> None:
        if message.type in ("error", "warning"):
            logged.append(f"{message.text} at {message.location['url']}")

    page.on("console", listen)
    page.on("dialog", lambda dialog: logged.append(f"a script ran: {dialog.message}"))
    yield logged
    assert not logged


@pytest.fixture
def console(page: Page, ring: SampleRing, errors: list[str]) -> Page:
    expect.set_options(timeout=TIMEOUT_MS)
    page.add_init_script(NOTE_ADDRESS)
    go_to(page, ring.url)
    return page


def arrive(page: Page) -> None:
    """Wait for the page that the address names. Until then, the previous one takes the input."""
    wait_until(lambda: page.evaluate(HAS_ARRIVED), within_ms=TIMEOUT_MS)


def go_to(page: Page, url: str) -> None:
    page.goto(url)
    arrive(page)


def follow(page: Page, *links: str) -> None:
    for name in links:
        page.get_by_role("link", name=name, exact=True).first.click()
        arrive(page)


def press(page: Page, name: str) -> None:
    page.get_by_role("button", name=name, exact=True).click()
    arrive(page)


def rows(page: Page, table: str) -> Locator:
    return page.get_by_role("region", name=table, exact=True).locator("tbody tr")


def look_up(page: Page, key: str) -> None:
    follow(page, "Ring")
    page.get_by_role("textbox", name="Key").fill(key)
    page.keyboard.press("Enter")
    arrive(page)


def test_the_audit_finds_planted_defects(page: Page) -> None:
    page.set_content('<p style="width: 2000px; color: #eee">pale</p><input>')
    found = " ".join(findings(page))
    assert all(word in found for word in ("color-contrast", "label", "wider than"))


def test_the_overview_shows_the_traffic_of_each_protocol(
    console: Page, ring: SampleRing
) -> None:
    with ring.traffic():
        for protocol in ("Redis", "CQL", "AWS"):
            row = rows(console, "Traffic by protocol").filter(has_text=protocol)
            expect(row).to_contain_text(re.compile(r"\d\s(µs|ms|s)"))
    press(console, "CQL")
    expect(console.get_by_role("img", name=re.compile("^CQL latency: at most"))).to_be_visible()
    expect(rows(console, "Nodes")).to_contain_text(["MiB"] * 3)
    expect(rows(console, "Queue depth").first).to_have_text("invoices2")
    expect(rows(console, "Consumer lag")).to_have_text("analytics on clicks2")
    audit(console)
    press(console, "6 hours")
    expect(rows(console, "Traffic by protocol").first).to_be_visible()


def test_the_overview_shows_what_is_near_its_size_limit(
    console: Page, ring: SampleRing
) -> None:
    bucket = {"kind": "bucket", "name": "receipts"}
    cache = {"kind": "database", "name": "0", "policy": "allkeys-lru"}
    ring.http("POST", "limits", bucket | {"limit_bytes": 100})
    ring.http("POST", "limits", cache | {"limit_bytes": 1 << 30})
    try:
        expect(rows(console, "Size limits")).to_contain_text(["near its limit", "Evicts"])
        audit(console)
    finally:
        ring.http("POST", "limits", bucket | {"limit_bytes": 0})
        ring.http("POST", "limits", cache | {"limit_bytes": 0, "policy": "noeviction"})


def test_the_overview_shows_a_failing_function(console: Page, ring: SampleRing) -> None:
    ring.sqs.send_message(QueueUrl="mails", MessageBody="poison")
    expect(console.locator("main .banner")).to_contain_text("The function mailer is failing.")
    expect(console.locator("#health")).to_contain_text("3 of 3 up, 1 function failing")
    audit(console)
    follow(console, "See the last error")
    expect(console.get_by_role("cell", name="failing")).to_be_visible()
    ring.sqs.purge_queue(QueueUrl="mails")
    expect(console.locator("#health")).not_to_contain_text("failing")


def test_a_lookup_is_drawn_directly_and_along_the_fingers(
    console: Page, ring: SampleRing
) -> None:
    look_up(console, "greeting")
    expect(console.get_by_text("Raft leader")).to_be_visible()
    expect(
        console.get_by_text(json.loads(ring.http("GET", "lookup?key=greeting"))["token"])
    ).to_be_visible()
    expect(console.get_by_role("textbox", name="Key")).to_be_focused()
    expect(console.locator(".ring .arrow").nth(1)).to_be_attached()
    expect(rows(console, "Versions of each cell").filter(has_text="good day")).to_be_visible()
    audit(console)

    press(console, "By Chord's fingers")
    console.get_by_label("Start at").select_option(label="node 1")  # Node 0 owns the key.
    arrive(console)
    expect(rows(console, "Hops").nth(1)).to_be_visible()
    hops = [row.locator("td").all_inner_texts() for row in rows(console, "Hops").all()]
    expect(console.locator(".ring .arrow")).to_have_count(len(hops) - 1)
    # The nodes chose each hop, and the page's own finger tables must agree with them.
    for (step, *_), (_, node, vnode, *_) in pairwise(hops):
        press(console, step)
        taken = console.get_by_role("region", name="Fingers").locator("tr.chosen td")
        expect(taken).to_contain_text([vnode, node])
    audit(console)


def test_a_traced_request_is_drawn_as_a_sequence_diagram(
    console: Page, ring: SampleRing
) -> None:
    follow(console, "Requests")
    row = rows(console, "Requests").filter(has_text=HOSTILE_KEY).first

    def is_sampled() -> bool:
        ring.redis.set(HOSTILE_KEY, HOSTILE_VALUE)
        console.wait_for_timeout(200)
        return row.is_visible()

    wait_until(is_sampled)
    press(console, "Pause")
    audit(console)
    row.get_by_role("link", name="SET").click()
    diagram = console.get_by_role("region", name="Sequence diagram")
    expect(diagram.get_by_role("listitem")).to_contain_text(
        ["client to node 0: SET", "AppendEntries", "node 0 to client"]
    )
    expect(console.get_by_text(HOSTILE_KEY)).to_be_visible()
    audit(console)


def test_every_kind_of_data_is_browsed_and_stays_text(console: Page, ring: SampleRing) -> None:
    ways = (
        (("Redis keys", "db0", HOSTILE_KEY), HOSTILE_VALUE),
        (("Redis keys", "db0", "user:1"), HOSTILE_KEY),
        (("Redis keys", "db0", "jobs"), "send mail"),
        (("Redis keys", "db0", "tags"), "raft"),
        (("Redis keys", "db0", "scores"), "bia"),
        (("Redis keys", "db0", "events"), "login"),
        (("CQL tables", "shop.people"), HOSTILE_KEY),
        (("DynamoDB tables", "carts"), HOSTILE_KEY),
        (("SQS queues", "invoices"), HOSTILE_VALUE),
        (("SNS topics",), "news"),
        (("Kafka topics", "clicks", "Partitions", "partition 0"), HOSTILE_VALUE),
        (("Kafka consumer groups", "analytics"), "clicks"),
        (("S3 buckets", "receipts", "2026/"), HOSTILE_KEY),
        (("Functions", "mailer"), HOSTILE_VALUE),
        (("Multi-value maps", "wishes/ana"), "<script>"),
        (("Files",), "docs/readme.txt"),
    )
    wait_until(lambda: b"HYPERLINK" in ring.http("GET", "functions/logs?name=mailer"))
    follow(console, "Data")
    expect(console.locator(".tiles b")).not_to_have_count(0)
    assert set(console.locator(".tiles b").all_inner_texts()) >= {way[0] for way, _ in ways}
    audit(console)
    for (view, *links), text in ways:
        follow(console, "Data")
        console.locator(".tiles").get_by_text(view, exact=True).click()
        arrive(console)
        follow(console, *links)
        expect(console.get_by_role("heading", level=1)).to_contain_text((view, *links)[-1])
        expect(console.get_by_role("cell", name=text)).to_be_visible()
        expect(console.locator("main :is(img, script)")).to_have_count(0)
    audit(console)


def test_a_record_a_message_and_an_item_open_as_formatted_json(
    console: Page, ring: SampleRing
) -> None:
    order = json.dumps(json.loads(ORDER), indent=2)
    item = json.dumps({"id": HOSTILE_KEY, "note": HOSTILE_VALUE}, indent=2)
    for path, link, title, text in (
        ("topics&path=clicks", "1", "Value", order),
        ("dynamodb&path=carts", HOSTILE_KEY, "Item", item),
        ("sqs&path=invoices", ORDER, "Body", order),
        ("s3&path=receipts&path=2026/", "7.json", "Content", order),
    ):
        go_to(console, f"{ring.url}#/data?path={path}")
        follow(console, link)
        assert console.get_by_role("region", name=title, exact=True).inner_text() == text
        expect(console.get_by_role("cell", name=HOSTILE_KEY)).to_be_visible()
        expect(console.locator("main :is(img, script)")).to_have_count(0)
    audit(console)
    follow(console, "Its torrent")
    expect(console.get_by_text("Info hash")).to_be_visible()


def test_a_bucket_and_its_objects_show_what_is_public(console: Page, ring: SampleRing) -> None:
    ring.s3.create_bucket(Bucket="site")
    ring.s3.put_bucket_policy(Bucket="site", Policy=public_read("site", "logo*"))
    for key in ("draft.txt", "logo.txt"):
        ring.s3.put_object(Bucket="site", Key=key)
    go_to(console, f"{ring.url}#/data?path=s3")
    expect(console.get_by_role("row", name="site")).to_contain_text("objects named logo*")
    follow(console, "site")
    expect(console.get_by_role("row", name="logo.txt")).to_contain_text("yes")
    expect(console.get_by_role("row", name="draft.txt")).not_to_contain_text("yes")
    audit(console)
    follow(console, "logo.txt")
    expect(console.get_by_text("everyone may read it")).to_be_visible()


def test_a_deleted_object_is_found_among_the_versions(console: Page, ring: SampleRing) -> None:
    ring.s3.create_bucket(Bucket="drafts")
    ring.s3.put_bucket_versioning(
        Bucket="drafts", VersioningConfiguration={"Status": "Enabled"}
    )
    first, _ = (
        ring.s3.put_object(Bucket="drafts", Key="plan.txt", Body=text)["VersionId"]
        for text in ("the first plan", "the second plan")
    )
    ring.s3.delete_object(Bucket="drafts", Key="plan.txt")
    go_to(console, f"{ring.url}#/data?path=s3&path=drafts")
    expect(console.get_by_role("row", name="plan.txt")).to_have_count(0)
    follow(console, "All versions")
    expect(console.get_by_role("row", name="plan.txt")).to_have_count(3)
    expect(console.get_by_role("row", name="delete marker")).to_contain_text("yes")
    audit(console)
    console.get_by_role("row", name=first).get_by_role("link").click()
    expect(console.get_by_role("region", name="Content", exact=True)).to_have_text(
        "the first plan"
    )


def test_a_slow_page_shows_that_it_is_loading(console: Page) -> None:
    held = []
    console.route("**/data", lambda route: held.append(route))
    console.get_by_role("link", name="Data", exact=True).click()
    expect(console.get_by_text("Reading from the ring")).to_be_visible()
    expect(console.get_by_text("Loading…")).to_be_visible()
    wait_until(lambda: console.wait_for_timeout(10) or held)
    held[0].continue_()
    arrive(console)
    expect(console.locator(".tiles")).to_be_visible()
    expect(console.get_by_text("Loading…")).to_have_count(0)


def test_users_tables_come_before_anels_own(console: Page) -> None:
    follow(console, "Ring")
    expect(console.get_by_role("option")).to_contain_text(
        ["Redis, database 0", "shop.people", "anel_aws."]
    )
    expect(console.locator("select > option", has_text="anel_")).to_have_count(0)


def test_processes_are_grouped_by_machine_and_a_late_backup_is_named(
    console: Page, ring: SampleRing
) -> None:
    expect(rows(console, "Nodes").first).to_contain_text(socket.gethostname())
    stand_in_machines(console, ring)
    console.reload()
    expect(rows(console, "Nodes")).to_contain_text(
        [
            "db2 0 of 1 process up",
            "db2/0",
            "db1 2 of 2 processes up",
            "db1/0",
            "db1.example.org",
        ]
    )
    expect(console.locator("main .banner", has_text="backup")).to_have_text(
        f"The last good backup is 3 days old. The latest one failed: {HOSTILE_KEY}"
    )
    audit(console, with_axe=False)


def test_keys_are_filtered_and_a_large_table_is_paged(console: Page, ring: SampleRing) -> None:
    go_to(console, f"{ring.url}#/data?path=redis&path=db0")
    console.get_by_role("searchbox").fill("type:zset")
    press(console, "Filter")
    expect(console.locator("tbody td:first-child")).to_have_text(["scores"])

    go_to(console, f"{ring.url}#/data?path=cql&path=shop.orders")
    ids = console.locator("tbody td:nth-child(2)")
    expect(ids.first).to_have_text("0")
    page_size = ids.count()
    assert page_size < ORDERS
    follow(console, "Next page")
    expect(ids.first).to_have_text(str(page_size))
    follow(console, "Open as a query")
    press(console, "Run")
    press(console, "Next page")
    expect(ids.first).to_have_text(str(page_size))


def run_query(page: Page, language: str, statement: str) -> None:
    follow(page, "Query")
    press(page, language)
    expect(page.get_by_role("button", name=language, pressed=True)).to_be_visible()
    page.get_by_label("Statement").clear()
    page.keyboard.type(statement)
    page.keyboard.press("Control+Enter")


def test_queries_read_but_do_not_write(
    console: Page, ring: SampleRing, errors: list[str]
) -> None:
    for language, statement, cell in (
        ("Redis", "GET greeting", "good day"),
        ("PartiQL", "SELECT * FROM carts", "a book"),
        ("CQL", "SELECT * FROM shop.people", "Porto"),
    ):
        run_query(console, language, statement)
        expect(console.get_by_role("cell", name=cell)).to_be_visible()
    audit(console)
    run_query(console, "Redis", "DEL greeting")
    expect(console.get_by_role("main").get_by_role("alert")).to_contain_text("allow_writes")
    assert ring.redis.exists("greeting")
    assert "403" in errors.pop()


def test_exports_keep_formulas_from_running(console: Page) -> None:
    def export(kind: str) -> str:
        with console.expect_download() as download:
            press(console, f"Export {kind}")
        return Path(download.value.path()).read_text()

    run_query(console, "CQL", "SELECT name, born, city FROM shop.people")
    assert [HOSTILE_KEY, "-44", f"'{HOSTILE_VALUE}"] in csv.reader(export("CSV").splitlines())
    assert [HOSTILE_KEY, "-44", HOSTILE_VALUE] in json.loads(export("JSON"))["rows"]


def test_characters_that_hide_text_are_spelled_out(console: Page, ring: SampleRing) -> None:
    ring.redis.set(f"{HOSTILE_KEY}2", "a\u202eb\x1b")
    look_up(console, f"{HOSTILE_KEY}2")
    expect(rows(console, "Versions of each cell").filter(has_text="u202e")).to_be_visible()
    expect(console.get_by_role("textbox", name="Key")).to_have_value(f"{HOSTILE_KEY}2")
    assert not re.search("[\u202e\x1b]", console.get_by_role("main").inner_text())


@pytest.mark.parametrize(
    ("story", "last_words"),
    [
        ("Stale read and conflict", "By vectors: key 25 is C and D; nothing is lost"),
        ("Anti-entropy", "B, says node 28"),
        ("With quorums", "All copies of every key are equal"),
        ("A Chord join", "Stabilise"),
        ("From random to torus", "100.0 % of the links are right"),
        ("A torus that stalls", "no node finds a nearer neighbour"),
    ],
)
def test_the_chapter_is_stepped_through(console: Page, story: str, last_words: str) -> None:
    follow(console, "Chapter")
    press(console, story)
    expect(console.get_by_role("button", name=story, pressed=True)).to_be_visible()
    stepper = console.locator(".stepper")
    steps = int(stepper.get_by_text("Step 1 of").inner_text().split()[-1])
    stepper.get_by_role("button", name="Next").focus()
    for step in range(2, steps + 1):
        console.keyboard.press("Enter")
        expect(stepper).to_contain_text(f"Step {step} of")
        if step == 4 and story in (
            "Stale read and conflict",
            "A Chord join",
            "A torus that stalls",
        ):
            audit(console)
    expect(stepper).to_contain_text(last_words)
    expect(console.locator("td mark")).to_have_count(0)  # No stale finger is left.
    console.keyboard.press("ArrowLeft")
    expect(stepper).to_contain_text(f"Step {steps - 1} of")


def test_a_ring_of_64_nodes_stays_readable(console: Page) -> None:
    LargeRing().stand_in(console)
    console.reload()
    expect(console.locator("#health")).to_contain_text("62 of 64 up")
    expect(rows(console, "Nodes").first).to_contain_text(re.compile("node 12.*dead"))
    audit(console, with_axe=False)
    follow(console, "Ring")
    press(console, "node 7")
    expect(console.locator(".arc.chosen")).to_have_count(16)
    look_up(console, "user:17")
    press(console, "By Chord's fingers")
    expect(rows(console, "Hops").nth(3)).to_be_visible()
    audit(console, with_axe=False)


def test_the_page_top_names_a_hot_key_as_text_and_the_largest_data(
    console: Page, ring: SampleRing
) -> None:
    pipeline = ring.redis.pipeline(transaction=False)
    for _ in range(3_000):
        pipeline.exists(HOSTILE_KEY)
    pipeline.execute()
    follow(console, "Top")
    expect(rows(console, "Hottest keys").filter(has_text=HOSTILE_KEY)).to_have_count(1)
    expect(rows(console, "Largest data").filter(has_text="shop.people")).to_have_count(1)
    expect(rows(console, "Largest data").filter(has_text="anel_aws.")).to_have_count(0)
    audit(console)


def test_a_killed_node_is_shown_suspect_dead_and_back(console: Page) -> None:
    follow(console, "Faults")
    events = console.get_by_role("list", name="Events")
    expect(console.get_by_role("button", name="Kill node 0")).to_be_disabled()
    # A node is suspect for one second, which a browser on a stalled machine can miss.
    for _ in range(3):
        expect(console.locator("#health")).to_contain_text("3 of 3 up")
        press(console, "Kill node 1")
        expect(console.get_by_role("img", name=re.compile("node 1 is dead"))).to_be_visible()
        if "Node 1 is suspect" in events.inner_text():
            break
        press(console, "Heal node 1")
    press(console, "Start writing")
    expect(console.get_by_text(re.compile("on node 0 for node 1"))).to_be_visible()
    press(console, "Stop writing")
    expect(console.locator("#health")).to_contain_text("At risk: 2 of 3 up")
    for words in ("One more failure could stop all keys.", "Node 1 is down.", "anel start 1"):
        expect(console.locator("#verdict")).to_contain_text(words)
    audit(console)
    size, banner = console.viewport_size, console.locator("#verdict details")
    console.set_viewport_size({"width": 360, "height": 700})
    assert banner.bounding_box()["height"] < 110  # Three lines.
    console.set_viewport_size(size)
    banner.locator("summary").click()
    with console.expect_response("**/status"):
        pass  # A refresh must not fold it again.
    expect(banner.get_by_text("recover-a-dead-node.md")).to_be_visible()
    press(console, "Heal node 1")
    expect(events.get_by_role("listitem")).to_contain_text(
        [
            "Every replica has caught up",
            "Node 1 is up again",
            "Node 1 is dead",
            "Node 1 is suspect",
        ]
    )


@pytest.mark.parametrize("fault", ["Pause", "Cut"])
def test_a_silent_node_counts_as_dead_until_it_is_healed(console: Page, fault: str) -> None:
    follow(console, "Faults")
    press(console, f"{fault} node 2")
    expect(console.locator(".links .cut")).to_have_count(2)
    expect(rows(console, "Faults by node").nth(2)).to_contain_text("dead")
    press(console, "Heal node 2")
    expect(console.locator("#health")).to_contain_text("3 of 3 up")
    expect(console.locator(".links .cut")).to_have_count(0)


def test_a_cut_link_is_shown_with_the_node_that_relays_it(console: Page) -> None:
    follow(console, "Faults")
    press(console, "Unlink node 1")
    expect(rows(console, "Faults by node").nth(2)).to_contain_text("no link to 1")
    expect(console.locator(".links .relayed")).to_have_count(1)
    follow(console, "Overview")
    expect(console.get_by_text("their link is relayed by node 0").first).to_be_visible()
    follow(console, "Faults")
    press(console, "Heal node 2")
    expect(console.locator(".links .relayed, .links .cut")).to_have_count(0)


def test_a_slow_node_answers_late(console: Page, ring: SampleRing) -> None:
    follow(console, "Faults")
    press(console, "Slow node 0")
    expect(console.locator(".links .slow")).to_have_count(2)

    def is_late() -> bool:
        started = time.monotonic()
        ring.redis.set("late", 1)
        return time.monotonic() - started >= 0.09  # Load can only make it longer.

    wait_until(lambda: all(is_late() for _ in range(3)))
    press(console, "Heal node 0")
    expect(console.locator(".links .slow")).to_have_count(0)
    with pytest.raises(HTTPError) as refusal:
        ring.http("POST", "faults", {"do": "kill", "node": 9})
    with refusal.value as answer:
        assert b"there is no node 9" in answer.read()
