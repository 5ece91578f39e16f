"""`make shop`: runs the shop as one program and as services, breaks both, and writes what came."""

import argparse
import asyncio
import os
import platform
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

import httpx
from buy import check, load
from shell import MONOLITH, PARTS, SERVICE
from usage import usage

from anel import Client
from anel.chaos.prober import Prober, summary
from anel.chaos.programs import BrokenPrograms
from anel.chaos.storm import Storm
from anel.chaos.strikes import PROGRAM_KINDS, draw_strikes
from anel.errors import AnelError
from anel.services import Registration, register
from anel.testing.programs.plan import read_plan
from anel.testing.programs.running import Services

HERE = Path(__file__).parent
PAGE = HERE.parents[1] / "build/shop.md"
LOOK_S = 6.0  # How long a measurement without faults lasts.
ROUTED_S = 1.5  # Traefik hears of new keys at once, and gathers them for 0.2 s.
# A move needs both sides for a while, which faults may deny it for as long as they go on.
FAULTS_S = 180
MOVED_S = FAULTS_S + 120.0
AWAY_S = 60.0
SEED = 2
STRUCK = ("shop", "catalog", "orders", "basket", "ring")


def say(text: str) -> None:
    """Tell what happens meanwhile."""
    print(f"{time.strftime('%H:%M:%S')}  {text}", flush=True)


def ask(
    port: int,
    path: str,
    seconds: float = LOOK_S,
    *,
    tries: int = 1,
    pace_s: float = 0.02,
    meanwhile: Callable[[], object] = lambda: None,
) -> dict[str, Any]:
    """Ask for a path all the time while something happens; return what users saw."""
    prober = Prober(port, path, tries=tries, pace_s=pace_s)
    with ThreadPoolExecutor() as pool:
        asked = pool.submit(asyncio.run, prober.work(seconds))
        time.sleep(1)
        meanwhile()
        asked.result()
    return summary(prober.probes)


@contextmanager
def running(name: str) -> Iterator[Services]:
    """Run the programs of a file."""
    say(f"starting the programs of {name}")
    with Services(read_plan(HERE / name)) as services:
        yield services


# -- The monolith


def monolith(told: dict[str, Any]) -> None:
    """Measure the shop in one program: its cost, its replacement, its death."""
    with running("monolith.toml") as services:
        port = services.port("shop")
        told["monolith"] = ask(port, "/catalog")
        told["monolith_mb"] = usage(services, "shop", "ring").mb

        def replace() -> None:
            services.kill("shop")
            services.start("shop")

        say("the monolith is replaced")
        told["replaced"] = ask(port, "/catalog", 3 * LOOK_S, tries=2, meanwhile=replace)
    with running("monoliths.toml") as services:
        told["monoliths"] = _catalog_load(services, "shop")


def _catalog_load(services: Services, name: str) -> dict[str, Any]:
    """Ask only for the catalog, twice as often; return the cost of that."""
    before = usage(services, name)
    seen = ask(services.port(name), "/catalog", 2 * LOOK_S, pace_s=0.01)
    after = usage(services, name)
    cpu_ms = 1000 * (after.cpu_s - before.cpu_s) / seen["answered"]
    return {"mb": after.mb, "cpu_ms": cpu_ms, "seen": seen}


# -- The services


class Routes:
    """What Traefik is told: first everything goes to the monolith."""

    def __init__(self, services: Services, stack: ExitStack) -> None:
        self._services = services
        self._stack = stack
        self._nodes = services.judge_variables()["RING_REDIS"].split(",")
        self._ring = stack.enter_context(Client(*self._nodes))
        self._direct: dict[str, Registration] = {}
        self._register("shop", "shop", rule="PathPrefix(`/`)")
        time.sleep(ROUTED_S)

    def without_shell(self) -> None:
        """Send every request to its service, and end the monolith."""
        for name in (*PARTS, "identity"):
            self._direct[name] = self._register(name, name)
        time.sleep(ROUTED_S)
        self._services.kill("shop")

    def with_shell(self) -> None:
        """Start the monolith again, and send every request to it."""
        self._services.start("shop")
        for name in self._direct:
            for key in ("rule", "service"):
                with_retries(partial(self._ring.delete, f"traefik/http/routers/{name}/{key}"))
        time.sleep(ROUTED_S)  # Else a route would lead to a service without a copy.
        for registration in self._direct.values():
            with_retries(registration.close)
        self._direct.clear()

    def versions(self) -> None:
        """Register both versions of the catalog, with routes that nobody uses."""
        for version, name in (("catalog_v1", "catalog"), ("catalog_v2", "catalog_v2")):
            self._register(version, name, rule=f"PathPrefix(`/{version}`)")

    def share(self, old: int, new: int) -> None:
        """Share the catalog's requests between its two versions, by weight."""
        values = {
            "services/versions/weighted/services/0/name": "catalog_v1",
            "services/versions/weighted/services/0/weight": str(old),
            "services/versions/weighted/services/1/name": "catalog_v2",
            "services/versions/weighted/services/1/weight": str(new),
            "routers/versions/service": "versions",
            "routers/versions/rule": "PathPrefix(`/catalog`)",
        }
        for key, value in values.items():
            if self._ring.put(f"traefik/http/{key}", value) is not None:
                self._ring.update(f"traefik/http/{key}", value)
        time.sleep(ROUTED_S)

    def _register(self, name: str, service: str, *, rule: str = "") -> Registration:
        url = self._services.url(service)
        begin = partial(register, name, url, *self._nodes, rule=rule)
        return self._stack.enter_context(with_retries(begin))


def with_retries[T](step: Callable[[], T]) -> T:
    """Do something with the ring, again while monkeys keep it away."""
    until = time.monotonic() + AWAY_S
    while True:
        try:
            return step()
        except AnelError:
            if time.monotonic() > until:
                raise
            time.sleep(0.2)


def move(services: Services, part: str, to: str) -> None:
    """Change one line of the plan, and wait until the part has moved."""
    say(f"moving the {part} to the {to}")
    plan = Path(os.environ["PLAN"])
    other = SERVICE if to == MONOLITH else MONOLITH
    plan.write_text(plan.read_text().replace(f'{part} = "{other}"', f'{part} = "{to}"'))
    until = time.monotonic() + MOVED_S
    while time.monotonic() < until:
        with suppress(httpx.HTTPError, ValueError, KeyError):
            answer = httpx.get(f"{services.url('shop')}/places", timeout=2).json()
            if answer["at"][part] == to:
                return
        time.sleep(0.2)
    raise TimeoutError(f"{part} has not moved to the {to} in {MOVED_S:.0f} s")


def services(told: dict[str, Any]) -> None:
    """Measure the shop as services: their cost, two versions, a death."""
    with running("services.toml") as shop, ExitStack() as stack:
        routes = Routes(shop, stack)
        port = shop.port("gateway")
        move(shop, "catalog", SERVICE)
        told["services"] = ask(port, "/catalog")
        told["services_mb"] = usage(
            shop, *(name for name in shop.plan.services if name != "catalog_v2"), "ring"
        ).mb
        told["copies"] = _catalog_load(shop, "catalog")
        told["copies"]["mb"] += usage(shop, "shop").mb
        say("two versions at once")
        routes.versions()

        def replace() -> None:
            routes.share(1, 0)
            routes.share(1, 1)
            answers = [httpx.get(f"{shop.url('gateway')}/catalog").json() for _ in range(20)]
            told["versions"] = sorted({answer["version"] for answer in answers})
            routes.share(0, 1)
            shop.kill("catalog")

        told["upgraded"] = ask(port, "/catalog", 2 * LOOK_S, meanwhile=replace)
        shop.start("catalog")
        routes.share(1, 0)
        say("one copy is killed")
        killed = ask(
            port, "/catalog", LOOK_S, tries=2, meanwhile=lambda: shop.kill("catalog.1")
        )
        told["one_killed"] = killed


def steps() -> str:
    """Go from the monolith to services without it, and back, while customers buy."""
    with running("services.toml") as shop, ExitStack() as stack:
        moved = _there_and_back(shop, Routes(shop, stack))
    verdict = "; ".join(moved["wrong"]) or "none lost, none doubled"
    return (
        f"## Steps 1 to 5, and back to 1\n{moved['orders']} orders were acknowledged while the "
        f"parts moved and {moved['strikes']} faults struck: {verdict}.\n"
        + ("" if moved["under_faults"] else "The faults had to end before the moves did.\n")
    )


def _there_and_back(shop: Services, routes: Routes) -> dict[str, Any]:
    say("steps 1 to 5 and back, under load and monkeys")
    folder = shop.data / "customers"
    folder.mkdir()
    places = [place for place in shop.places if place.service in STRUCK]
    groups = [place.service for place in places]
    strikes = draw_strikes(SEED, groups, FAULTS_S * 1000, PROGRAM_KINDS)

    async def live() -> dict[str, Any]:
        storm = Storm(BrokenPrograms(shop, places), strikes, FAULTS_S, say)
        buying = asyncio.create_task(load(shop.url("gateway"), folder))
        faults = asyncio.create_task(storm.blow())
        moving = asyncio.create_task(asyncio.to_thread(there_and_back))
        await asyncio.wait([moving, faults], return_when=asyncio.FIRST_COMPLETED)
        under_faults = moving.done()
        await moving
        for task in (faults, buying):
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task
        return {"strikes": len(storm.hits), "under_faults": under_faults}

    def there_and_back() -> None:
        for part in PARTS:
            move(shop, part, SERVICE)
        say("the shell is deleted")
        routes.without_shell()
        time.sleep(LOOK_S)
        say("the shell is back")
        routes.with_shell()
        for part in reversed(PARTS):
            move(shop, part, MONOLITH)

    found = asyncio.run(live())
    shop.heal()
    wrong = check(shop.url("gateway"), folder)
    orders = len((folder / "acknowledged").read_text().split())
    return {**found, "orders": orders, "wrong": wrong}


# -- Anybody's programs


def monkeys() -> str:
    """Let `anel chaos --exec` judge two programs of others, and the shop with a planted bug."""
    bug = {"FORGETS_NUMBERS": "1"}
    runs = {
        "`redis-server` with a replica": ("../chaos/redis.toml", {}),
        "`etcd`": ("../chaos/etcd.toml", {}),
        "the shop's orders": ("orders.toml", {}),
        "the same, ignoring the numbers of orders": ("orders.toml", bug),
        "the same seed again": ("orders.toml", bug),
    }
    page = "## Monkeys for anybody's programs\n"
    page += f"| `anel chaos --exec`, seed {SEED}, half a minute | |\n|---|---|\n"
    for name, (file, variables) in runs.items():
        say(f"anel chaos --exec {file} {' '.join(variables)}")
        command = "from anel.cli.main import main; main()"
        options = ["--exec", str(HERE / file), "--minutes", "0.5", "--seed", str(SEED)]
        ended = subprocess.run(
            [sys.executable, "-c", command, "chaos", *options],
            env=os.environ | variables,
            stdout=subprocess.PIPE,
            text=True,
            check=False,
        )
        lines = [
            line for line in ended.stdout.splitlines() if "orders" in line or "writes" in line
        ]
        said = lines[-2:][0].strip() if lines else f"exit code {ended.returncode}"
        page += f"| {name} | {said if ended.returncode else 'kept every promise'} |\n"
    return page


# -- The page


def costs() -> str:
    """Measure the monolith and the services, and compare them."""
    told: dict[str, Any] = {}
    monolith(told)
    services(told)
    one, many = told["monolith"], told["services"]
    replaced, upgraded, killed = told["replaced"], told["upgraded"], told["one_killed"]
    copies, monoliths = told["copies"], told["monoliths"]
    return f"""## No silver bullet
At a light load, 50 requests a second for the catalog:

| | memory, with the ring | half answered within | 99 % within |
|---|---|---|---|
| monolith, 1 node | {told["monolith_mb"]:.0f} MB | {one["p50_ms"]} ms | {one["p99_ms"]} ms |
| services, 3 nodes | {told["services_mb"]:.0f} MB | {many["p50_ms"]} ms | {many["p99_ms"]} ms |

## A feature is replaced
| | requests failed | longest outage | |
|---|---|---|---|
| monolith | {replaced["failed"]} of {replaced["failed"] + replaced["answered"]} | {replaced["longest_outage_ms"] / 1000:.1f} s | all parts are away |
| services | {upgraded["failed"]} of {upgraded["failed"] + upgraded["answered"]} | {upgraded["longest_outage_ms"] / 1000:.1f} s | {" and ".join(told["versions"])} answered at once |

## Only the catalog is busy
100 requests a second for the catalog:

| | memory of the programs | processor time a request |
|---|---|---|
| 3 copies of the monolith | {monoliths["mb"]:.0f} MB | {monoliths["cpu_ms"]:.1f} ms |
| 1 monolith and 3 copies of the catalog | {copies["mb"]:.0f} MB | {copies["cpu_ms"]:.1f} ms |

## A process is killed
| | requests failed | longest outage |
|---|---|---|
| the one monolith | {replaced["failed"]} of {replaced["failed"] + replaced["answered"]} | {replaced["longest_outage_ms"] / 1000:.1f} s |
| one of 3 copies of the catalog | {killed["failed"]} of {killed["failed"] + killed["answered"]} | {killed["longest_outage_ms"] / 1000:.1f} s |

Each request is made twice before it counts as failed.
"""


PARTS_OF_IT = {"costs": costs, "steps": steps, "monkeys": monkeys}


def main() -> None:
    """Measure, and write a page with the figures of this run."""
    parser = argparse.ArgumentParser(prog="measure.py", description=__doc__)
    parser.add_argument("only", nargs="*", metavar="PART", help=" or ".join(PARTS_OF_IT))
    chosen = parser.parse_args().only or list(PARTS_OF_IT)
    if unknown := set(chosen) - PARTS_OF_IT.keys():
        parser.error(f"no part {min(unknown)!r}: use {', '.join(PARTS_OF_IT)}")
    PAGE.parent.mkdir(exist_ok=True)
    PAGE.unlink(missing_ok=True)
    sections = []
    with tempfile.TemporaryDirectory() as folder:
        plan = Path(folder, "shop.toml")
        os.environ["PLAN"] = str(plan)
        for name in chosen:
            plan.write_text("".join(f'{part} = "{MONOLITH}"\n' for part in PARTS))
            sections.append(PARTS_OF_IT[name]())
            head = (
                f"# What the shop measured\n\nMeasured by `make shop` on {os.cpu_count()} cores "
                f"with a load average of {os.getloadavg()[2]:.0f}, {platform.machine()}, "
                f"Python {platform.python_version()}.\n"
            )
            PAGE.write_text("\n".join([head, *sections]))
    print(PAGE.read_text())
    say(f"written: {PAGE}")


if __name__ == "__main__":
    with suppress(KeyboardInterrupt):
        main()
