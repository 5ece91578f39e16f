"""The console of a ring of three that has served only Redis: calm while well, and true when not."""

from playwright.sync_api import expect

from examples import running
from tests.browser.conftest import TIMEOUT_MS
from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS


def test_it_warns_of_nothing_until_a_node_dies_and_then_counts_what_that_lacks(
    page, monkeypatch
):
    expect.set_options(timeout=TIMEOUT_MS)
    for name, value in LONG_NODE_TIMEOUTS.items():
        monkeypatch.setenv(name, value)
    with running.ring() as ring:
        ring.anel("set", "greeting", "good day")
        page.goto(f"http://{ring.nodes[0]['http']}/")
        main = page.get_by_role("main")
        for text in ("All writes are fully replicated", "reads and writes", "With three nodes"):
            expect(main).to_contain_text(text)
        for text in ("would not heal", "add a node", "QUORUM", "Next:"):
            expect(main).not_to_contain_text(text)
        expect(page.locator(".warn:visible, .bad:visible")).to_have_count(0)

        page.goto("about:blank")
        ring.anel("kill", "2")
        ring.anel("set", "greeting", "good night")
        for node in ring.nodes[:2]:  # Only the leader counts the write.
            page.goto(f"http://{node['http']}/")
            expect(main).to_contain_text("Replicas lack at least")
        page.goto("about:blank")
