"""The console shows a notice that another node of its ring has given."""

from anel import testing
from anel.programs.transactions import coordinator
from tests.clients.kit.redis_client import redis_client
from tests.process.kit.timeouts import long_timeouts


def test_the_overview_shows_the_notice_of_a_peer(page, monkeypatch):
    monkeypatch.setattr(coordinator, "TRANSACTION_PARTITIONS_MAX", 2)
    with long_timeouts(), testing.cluster(2, store="memory", bundles=False) as ring:
        with redis_client(ring.nodes[1].address("resp")) as client:
            client.pipeline().incr("a").incr("b").incr("c").execute()
        page.goto(ring.nodes[0].url("http"))
        banner = page.locator(".notices").inner_text()
        page.goto("about:blank")
    assert banner.startswith("Redis: in the last 24 hours, a large FLUSHDB, or a large request")
