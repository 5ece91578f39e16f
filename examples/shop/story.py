"""A part of the monolith becomes a service, fails alone, and returns, while customers buy."""

import asyncio
import os
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import httpx
from buy import check, load
from measure import move, running, say
from shell import MONOLITH, SERVICE

from anel.testing.programs.running import Services

TIMEOUT_S = 120
ORDERS_PER_STEP = 20


def story(services: Services, acknowledged: Path) -> None:
    def count() -> int:
        return len(acknowledged.read_text().split()) if acknowledged.exists() else 0

    def await_orders() -> None:
        wanted, deadline_s = count() + ORDERS_PER_STEP, time.monotonic() + TIMEOUT_S
        while count() < wanted:
            if time.monotonic() > deadline_s:
                raise TimeoutError(f"the shop has taken too few orders in {TIMEOUT_S} s")
            time.sleep(0.1)
        say(f"  {count()} orders so far")

    say("The shop is one program, a monolith. Six customers buy from now on.")
    await_orders()
    say("The orders move out into a microservice, with their data, while the shop stays open.")
    move(services, "orders", SERVICE)
    await_orders()
    say("That service is killed. Orders must wait, but the rest of the shop goes on.")
    services.kill("orders")
    catalog = httpx.get(f"{services.url('shop')}/catalog", timeout=TIMEOUT_S).raise_for_status()
    say(f"  the catalog still lists {len(catalog.json()['products'])} products")
    say("Only that service is started again. The customers retry their orders.")
    services.start("orders")
    await_orders()
    say("The orders move back into the monolith.")
    move(services, "orders", MONOLITH)
    await_orders()


@contextmanager
def customers(url: str, folder: Path) -> Iterator[None]:
    """Let the customers buy in a thread, so that Ctrl-C reaches the story."""
    leave = threading.Event()

    async def buy() -> None:
        buying = asyncio.create_task(load(url, folder))
        await asyncio.to_thread(leave.wait)
        buying.cancel()
        with suppress(asyncio.CancelledError):
            await buying

    with ThreadPoolExecutor(1) as thread:
        bought = thread.submit(asyncio.run, buy())
        try:
            yield
        finally:
            leave.set()
    bought.result()


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="anel-example-") as name:
        folder = Path(name)
        os.environ["PLAN"] = str(folder / "shop.toml")
        (folder / "shop.toml").write_text(f'orders = "{MONOLITH}"\n')
        with running("moving.toml") as services:
            with customers(services.url("shop"), folder):
                story(services, folder / "acknowledged")
            if wrong := check(services.url("shop"), folder):
                sys.exit(f"The example has failed: {'; '.join(wrong)}")
    say("No order was lost, and none is there twice. For all five services: make shop-up")


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit(130)
