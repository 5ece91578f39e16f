"""The console shows the present state of the whole ring, or says what it lacks.

The tests share a ring of three, and the last one adds a node.
"""

import json
import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress

import pytest
import redis
from cassandra.query import BatchStatement, BatchType
from playwright.sync_api import expect

from anel.testing.free_ports import free_offset
from tests.browser.audit import audit
from tests.browser.conftest import TIMEOUT_MS
from tests.browser.sample_ring import SampleRing
from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS
from tests.process.kit.up_process import UpProcess, anel
from tests.process.kit.waiting import wait_until


@pytest.fixture(scope="module")
def ring(tmp_path_factory):
    expect.set_options(timeout=TIMEOUT_MS)
    data, options = (
        tmp_path_factory.mktemp("whole") / "data",
        ("--port-offset", str(free_offset(4))),
    )
    with (
        UpProcess(data, "--faults", *options, variables=LONG_NODE_TIMEOUTS) as up,
        closing(SampleRing(up)) as ring,
    ):
        wait_until(ring.is_settled)
        ring.fill()
        yield ring


def command(ring, *words):
    return json.loads(anel(*words, "--json", "--data", str(ring.up.data)).stdout)


def console_of(ring, node):
    return f"http://127.0.0.1:{ring.up.port(node, 'http')}/"


def rows(page, table):
    return page.get_by_role("region", name=table, exact=True).locator("tbody tr")


def fact(page, name):
    return page.locator(".facts > div", has=page.get_by_text(name, exact=True)).locator("dd")


@contextmanager
def fault(ring, do, *nodes, through=0):
    for node in nodes:
        ring.http("POST", "faults", {"do": do, "node": node}, through)
    try:
        yield
    finally:
        for node in nodes:
            ring.http("POST", "faults", {"do": "heal", "node": node}, through)
        wait_until(
            lambda: json.loads(ring.http("GET", "ring/status"))["health"]["state"] == "well"
        )


def test_a_key_of_another_database_is_looked_up(page, ring):
    with redis.Redis("127.0.0.1", ring.up.port(0, "resp"), db=1) as client:
        client.set("elsewhere", "in database 1")
    page.goto(f"{ring.url}#/ring")
    page.get_by_role("textbox", name="Key").fill("elsewhere")
    page.get_by_role("combobox").select_option(label="Redis, database 1")
    page.get_by_role("button", name="Look up").click()
    expect(rows(page, "Versions of each cell").filter(has_text="in database 1")).to_be_visible()
    why = json.loads(ring.http("GET", "why?key=elsewhere&database=1"))
    expect(fact(page, "Token")).to_have_text(why["token"])


def test_a_key_is_looked_up_as_the_other_pages_show_it(page, ring):
    ring.redis.mset({"0xdeadbeef": "wallet", b"a\xff": "binary"})
    ring.cql.execute(
        "CREATE TABLE shop.days (city text, n int, v text, PRIMARY KEY ((city, n)))"
    )
    ring.cql.execute("INSERT INTO shop.days (city, n, v) VALUES ('Lisboa', 7, 'compound')")
    page.goto(f"{ring.url}#/ring")
    for table, key, value in (
        ("redis", "0xdeadbeef", "wallet"),
        ("redis", r"a\xff", "binary"),
        ("shop.days", "Lisboa, 7", "compound"),
    ):
        page.get_by_role("combobox").select_option(table)
        page.get_by_role("textbox", name="Key").fill(key)
        page.get_by_role("button", name="Look up").click()
        expect(rows(page, "Versions of each cell").filter(has_text=value)).to_be_visible()


def open_sampled(page, ring, send, text):
    """Send a request until the list has it, and return the steps of its diagram."""

    def is_listed():
        send()
        page.wait_for_timeout(500)
        return row.is_visible()

    row = rows(page, "Requests").filter(has_text=text).first
    page.goto(f"{ring.url}#/requests")
    wait_until(is_listed)
    row.get_by_role("link").click()
    return page.get_by_role("region", name="Sequence diagram").get_by_role("listitem")


def test_a_large_batch_names_its_table_and_has_its_steps(page, ring):
    insert = ring.cql.prepare("INSERT INTO shop.orders (day, id) VALUES (3, ?)")
    batch = BatchStatement(BatchType.UNLOGGED)
    for number in range(300):
        batch.add(insert, [number])
    steps = open_sampled(
        page, ring, lambda: ring.cql.execute(batch), "300 statements on shop.orders"
    )
    expect(steps.filter(has_text=re.compile(r"node \d to node \d: Write"))).to_have_count(2)


@pytest.mark.parametrize("node", range(3))
def test_the_time_of_a_script_is_a_step_and_its_reply_is_the_last_result(page, ring, node):
    script, key = "for i = 1, 3e7 do end return redis.call('INCR', KEYS[1])", f"script:{node}"
    with redis.Redis("127.0.0.1", ring.up.port(node, "resp")) as client:
        steps = open_sampled(page, ring, lambda: client.eval(script, 1, key), key)
    expect(steps.filter(has_text="Work on EVAL").first).to_be_visible()
    assert "Result" not in " ".join(steps.all_inner_texts()).partition("Reply")[2]


def test_a_route_is_that_of_anel_lookup(page, ring):
    ids = {node["node"]: node["id"] for node in json.loads(ring.http("GET", "status"))["nodes"]}
    names = {id_: f"node {number}" for number, id_ in ids.items()}
    for key, start in (("user:1", 0), ("user:2", 0), ("user:1", 2)):
        route = command(ring, "lookup", key, "--trace", "--from", str(start))["route"]
        chosen = f"&start={ids[start]}" if start else ""
        page.goto("about:blank")
        page.goto(f"{ring.url}#/ring?key={key}&route=chord{chosen}")
        visited = [names[visit["node"]] for visit in route["fingers"]]
        expect(rows(page, "Hops").locator("td:nth-child(2)")).to_have_text(visited)


def test_a_write_after_a_pause_is_traced_and_its_row_stays_under_the_focus(page, ring):
    def insert(id_):
        ring.cql.execute(f"INSERT INTO shop.orders (day, id) VALUES (2, {id_})")

    page.goto(f"{ring.url}#/requests")
    expect(page.get_by_role("heading", name="Requests")).to_be_visible()
    page.wait_for_timeout(2_500)  # A write then waits for a new ceiling of the node's clock.
    insert(1001)
    rows(page, "Requests").filter(has_text="1001").get_by_role("link").focus()
    insert(1002)
    for _ in range(2):  # The first answer may be older than that write.
        with page.expect_response("**/requests?*"):
            pass
    expect(page.get_by_text("The list stands still")).to_be_visible()
    page.keyboard.press("Enter")
    expect(page.locator(".heading code")).to_contain_text("1001")
    messages = page.get_by_role("region", name="Sequence diagram").get_by_role("listitem")
    expect(messages.filter(has_text=re.compile(r"node \d to node \d: Write"))).to_have_count(2)


@pytest.mark.parametrize(
    ("do", "step"), [("cut", "repair the network between node 2"), ("pause", "anel resume 2")]
)
def test_the_verdict_and_the_advice_are_those_of_anel_status(page, ring, do, step):
    def agree():
        told = command(ring, "status")
        shown = page.locator("#verdict").text_content().lower()
        texts = [
            f"the ring is {told['health']['state']}",
            told["next_step"],
            told["health"]["effect"],
        ]
        return told["next_step"].startswith(step) and all(it.lower() in shown for it in texts)

    page.goto(ring.url)
    with fault(ring, do, 2):
        expect(page.locator("#verdict")).to_contain_text(step, ignore_case=True)
        wait_until(agree)
        expect(page.get_by_role("main")).to_contain_text("errors of node 2 are missing")
        audit(page, with_axe=False)
    expect(page.get_by_role("main")).not_to_contain_text("are missing")


def test_a_double_click_heals_once(page, ring):
    page.goto(f"{ring.url}#/faults")
    page.get_by_role("button", name="Kill node 1").click()
    expect(rows(page, "Faults by node").nth(1)).to_contain_text("dead")
    page.get_by_role("button", name="Heal node 1").dblclick()
    events = page.get_by_role("list", name="Events").get_by_role("listitem")
    expect(events.first).to_contain_text("Every replica has caught up")
    expect(events.filter(has_text=re.compile("You healed|failed"))).to_have_count(1)


def test_open_pages_follow_the_loss_of_a_majority_and_its_return(page, ring):
    def knows_leader():
        with suppress(redis.RedisError):
            ring.redis.set("greeting", "good day")
        return fact(page, "Raft leader").filter(has_text="node").is_visible()

    ring.http("POST", "keyspaces", {"do": "create", "name": "till", "replication": 1})
    ring.cql.execute("CREATE TABLE till.sums (day int PRIMARY KEY)")
    page.goto(f"{ring.url}#/ring?key=greeting")
    main = page.get_by_role("main")
    wait_until(knows_leader)
    expect(main).to_contain_text("All 3 replicas agree")
    with fault(ring, "kill", 1, 2):
        for text in (
            "2 of 3 could not be read",
            "none, for lack of a majority",
            "A write fails",
        ):
            expect(main).to_contain_text(text)
        for text in ("replicates a write", "All copies have", "holds the first copy"):
            expect(main).not_to_contain_text(text)
        expect(page.locator("#verdict")).to_contain_text(re.compile(r"keyspaces [\w, ]*shop"))
        page.get_by_role("link", name="Overview").click()
        expect(main).to_contain_text("The ring without node 1 and node 2")
        items = rows(page, "Requests by keyspace").filter(has_text="dynamodb")
        expect(items).to_contain_text("no writes or reads, for lack of a majority")
        backlog = page.locator(".card", has_text="The queues and consumer groups could not")
        expect(backlog.locator("header")).to_have_text("Backlog")
        expect(main).not_to_contain_text("fully replicated")
    expect(page.locator("#health")).to_contain_text("Well: 3 of 3 up")
    expect(main).not_to_contain_text("keeps failing")


def test_every_console_shows_a_joins_progress_and_shares_that_add_up(browser, ring):
    shares = {}

    def have_all_shown_it():
        for node, page in enumerate(pages):
            if node not in shares and page.get_by_role("progressbar").count():
                cells = rows(page, "Nodes").locator("[data-title=Share]").all_inner_texts()
                shares[node] = [float(cell.split()[0]) for cell in cells]
        return len(shares) == len(pages)

    with ThreadPoolExecutor(1) as pool, browser.new_context() as context:
        pages = [context.new_page() for _ in range(3)]
        for node, page in enumerate(pages):
            page.goto(console_of(ring, node))
        with fault(ring, "slow", 0, 1, 2):  # The join then takes many seconds.
            adding = pool.submit(anel, "add", "--data", str(ring.up.data))
            wait_until(have_all_shown_it)
        adding.result().check_returncode()
    for each in shares.values():
        assert (len(each), sum(each)) == (4, pytest.approx(100, abs=0.5))
