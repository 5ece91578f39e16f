"""Under test: the shop's shell: orders move out of the monolith and back while people buy."""

import asyncio
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import httpx
import pytest
from buy import check, load
from cassandra.connection import ConnectionShutdown
from shell import Shell
from starlette.responses import JSONResponse
from store import AskAnotherNode

TIMEOUT_S = 120


@pytest.fixture
def plan(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    path = tmp_path / "shop.toml"
    path.write_text('orders = "monolith"\n')
    monkeypatch.setenv("PLAN", str(path))
    return path


def wait_until(url: str, holds: Callable[[dict], bool]) -> dict:
    """Wait until something holds for what the shell says."""
    end = time.monotonic() + TIMEOUT_S
    while time.monotonic() < end:
        with suppress(httpx.TransportError):
            said = httpx.get(f"{url}/places").json()
            if holds(said):
                return said
        time.sleep(0.05)
    raise AssertionError("the shell does not say so in time")


def sold(url: str) -> bool:
    return any(product["sold"] for product in httpx.get(f"{url}/catalog").json()["products"])


def test_no_order_is_lost_or_doubled_while_they_move(anel_services, plan, tmp_path) -> None:
    services = anel_services("moving.toml")
    url, acknowledged = services.url("shop"), tmp_path / "acknowledged"

    def there_and_back() -> None:
        wait_until(url, lambda _: acknowledged.exists() and acknowledged.read_text() != "")
        plan.write_text('orders = "service"\n')
        wait_until(url, lambda said: said["at"]["orders"] == "service")
        services.kill("shop")  # A new shell knows where the orders are.
        services.start("shop")
        assert httpx.get(f"{url}/places").json()["at"]["orders"] == "service"
        plan.write_text('orders = "monolith"\n')
        wait_until(url, lambda said: said["at"]["orders"] == "monolith")

    async def live() -> None:
        buying = asyncio.create_task(load(url, tmp_path))
        await asyncio.to_thread(there_and_back)
        buying.cancel()
        with suppress(asyncio.CancelledError):
            await buying

    asyncio.run(live())
    assert check(url, tmp_path) == []
    wait_until(url, lambda _: sold(url))  # The catalog has read the orders' topic.
    plan.write_text('basket = "service"\n')
    said = wait_until(url, lambda said: said["wrong"])
    assert said["wrong"] == "no service 'basket' runs"
    assert said["at"]["basket"] == "monolith"


def test_a_move_goes_on_after_the_monolith_has_failed(plan, monkeypatch) -> None:
    failures = [ConnectionShutdown("a node was killed")]  # The driver lets this one through.

    async def monolith(scope, receive, send) -> None:
        if failures:
            raise failures.pop()
        await JSONResponse([])(scope, receive, send)

    monkeypatch.setattr("shell.Store", lambda *_: SimpleNamespace(run=lambda *_: []))
    monkeypatch.setenv("ORDERS_URL", "http://orders")
    plan.write_text('\ufefforders = "service"\n')
    empty = httpx.MockTransport(lambda _: httpx.Response(200, json=[]))

    async def live() -> None:
        shell = Shell(monolith, plan)
        shell._services["orders"] = httpx.AsyncClient(transport=empty, base_url="http://orders")
        shop = httpx.AsyncClient(transport=httpx.ASGITransport(shell), base_url="http://shop")
        while (await shop.get("/places")).json()["at"]["orders"] != "service":
            assert not shell._mover.done()
            await asyncio.sleep(0.05)

    asyncio.run(asyncio.wait_for(live(), TIMEOUT_S))


def test_the_drivers_call_after_a_node_has_failed_asks_the_next_one() -> None:
    policy = AskAnotherNode()
    choices = [
        policy.on_request_error(None, 4, error=OSError(), retry_num=n)[0] for n in (0, 2)
    ]
    assert choices == [policy.RETRY_NEXT_HOST, policy.RETHROW]


def test_the_story_ends_with_every_order_there_once() -> None:
    story = [sys.executable, str(Path(__file__).with_name("story.py"))]
    ended = subprocess.run(story, capture_output=True, text=True, check=False)
    assert "No order was lost" in ended.stdout, ended.stderr
