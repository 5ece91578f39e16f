"""In a ring of five, the serving node is no replica of many keys, and learns of a cut slowly."""

import json
import re
from contextlib import closing

import pytest
from playwright.sync_api import expect

from anel.testing.free_ports import free_offset
from tests.browser.audit import audit
from tests.browser.conftest import TIMEOUT_MS
from tests.browser.sample_ring import SampleRing
from tests.browser.test_whole_ring import console_of, fact, fault, rows
from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS
from tests.process.kit.up_process import UpProcess
from tests.process.kit.waiting import wait_until

NOTE_BANNERS = """() => {
  const banner = document.getElementById("verdict");
  window.banners = new Set();
  new MutationObserver(() => banners.add(banner.textContent))
    .observe(banner, { subtree: true, childList: true, characterData: true });
}"""


@pytest.fixture(scope="module")
def ring(tmp_path_factory):
    expect.set_options(timeout=TIMEOUT_MS)
    options = ("--nodes", "5", "--faults", "--port-offset", str(free_offset(5)))
    with (
        UpProcess(
            tmp_path_factory.mktemp("five") / "data", *options, variables=LONG_NODE_TIMEOUTS
        ) as up,
        closing(SampleRing(up)) as ring,
    ):
        wait_until(lambda: ring.is_settled(5))
        ring.redis.set("greeting", "good day")
        yield ring


def get(ring, path):
    return json.loads(ring.http("GET", path))


def replicas_of(ring, key):
    return [node["node"] for node in get(ring, f"lookup?key={key}")["replicas"]]


def test_a_node_that_is_no_replica_names_the_leader_and_its_successor(page, ring):
    replicas = replicas_of(ring, "greeting")
    outsider = next(node for node in range(5) if node not in replicas)
    page.goto(f"{console_of(ring, outsider)}#/ring?key=greeting")
    leader, main = fact(page, "Raft leader"), page.get_by_role("main")
    expect(leader).to_have_text(re.compile(f"node {replicas}"))
    first = int(leader.inner_text().split()[-1])
    others = [node for node in replicas if node != first]
    with fault(ring, "pause", first, through=outsider):
        expect(leader).to_have_text(re.compile(f"node {others}"))
        expect(main).to_contain_text(re.compile(f"straight to node {others}, the leader"))
        audit(page, with_axe=False)


def test_the_one_hop_of_a_redis_key_leads_to_a_replica(page, ring):
    def has_foreign_owner(key):
        found = get(ring, f"lookup?key={key}&trace=1")
        return found["route"]["fingers"][-1]["node"] not in [
            it["id"] for it in found["replicas"]
        ]

    key = next(filter(has_foreign_owner, (f"user:{number}" for number in range(100))))
    replicas = replicas_of(ring, key)
    outsider = next(node for node in range(5) if node not in replicas)
    page.goto(f"{console_of(ring, outsider)}#/ring?key={key}")
    expect(page.get_by_text("One hop to")).to_contain_text(
        re.compile(f"to node {replicas} and")
    )


def test_a_route_to_a_paused_node_shows_its_hops_and_the_nodes_name(page, ring):
    names = {node["id"]: node["node"] for node in get(ring, "status")["nodes"]}

    def nodes_to(key):
        return [
            names[it["node"]]
            for it in get(ring, f"lookup?key={key}&trace=1")["route"]["fingers"]
        ]

    key = next(key for key in map(str, range(100)) if nodes_to(key)[-1] == 4)
    way = nodes_to(key)
    with fault(ring, "pause", 4):
        page.goto(f"{ring.url}#/ring?key={key}&route=chord")
        expect(page.get_by_role("main")).to_contain_text("ends there: node 4 does not answer")
        visited = [f"node {node}" for node in way[: way.index(4) + 1]]
        expect(rows(page, "Hops").locator("td:nth-child(2)")).to_have_text(visited)


def test_a_node_that_is_cut_off_never_calls_a_running_one_down(page, ring):
    page.goto(f"{ring.url}#/faults")
    expect(page.locator("#health")).to_contain_text("Well")
    page.evaluate(NOTE_BANNERS)
    with fault(ring, "cut", 0):
        expect(page.locator("#verdict")).to_contain_text("Node 0 is up, but cut off")
        expect(rows(page, "Faults by node").filter(has_text="dead")).to_have_count(4)
        banners = page.evaluate("[...banners]")
    assert not [each for each in banners if re.search(r"(is|are) down|Start node", each)]


def test_a_cut_link_is_named_and_explained_once(page, ring):
    page.goto(f"{ring.url}#/faults")
    page.get_by_role("button", name="Unlink node 1").click()
    with fault(ring, "heal"):
        events = page.get_by_role("list", name="Events")
        expect(events).to_contain_text("You cut the link between node 1 and node 2.")
        summary = page.locator("#verdict summary")
        expect(summary).to_contain_text("still have a spare copy")
        assert summary.text_content().count("reach each other") == 1
        page.get_by_role("button", name="Heal node 1").click()


def test_the_backlog_keeps_the_time_of_its_figures(page, ring):
    queue = ring.sqs.create_queue(QueueName="jobs")["QueueUrl"]
    for number in range(12):  # Some of them lose their majority, so a measurement takes long.
        ring.sqs.create_queue(QueueName=f"other{number}")
    ring.sqs.send_message(QueueUrl=queue, MessageBody="m")
    page.goto(ring.url)
    card = page.locator(".card", has=page.get_by_role("heading", name="Backlog"))
    expect(card).to_contain_text("jobs")
    with fault(ring, "pause", 1, 2):
        expect(card).to_contain_text("The next measurement has not finished")
        shown = card.locator("header .note").inner_text().removeprefix("at ")
        recent = page.evaluate(
            """async () => {
              const { clock } = await import("/console/format.js");
              return [0, 1, 2, 3, 4, 5, 6].map((seconds) => clock(Date.now() - 1000 * seconds));
            }"""
        )
        assert shown not in recent
    expect(card).not_to_contain_text("has not finished")
