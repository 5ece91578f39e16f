"""One run: applications start, the ring has its past, and they go on while it is healthy."""

import asyncio
import logging
from contextlib import contextmanager, suppress
from logging.handlers import BufferingHandler
from random import Random
from typing import NamedTuple

import pytest

from anel.runtime.host import running_node
from anel.runtime.host.start_doubt import DOUBT_MS
from anel.simulation.world import uncollected
from tests.kit.streams.connection import Endpoint
from tests.simulation.liveness.apps import aws, backlogs, cql, kafka, redis
from tests.simulation.liveness.clients import RequestError
from tests.simulation.liveness.ledger import POLL, PROMPT, Due, Ledger
from tests.simulation.liveness.stage import PASTS, Stage
from tests.simulation.pairs.gate import Gate, _Lua

APPS = {
    app.__name__: app for module in (redis, cql, aws, kafka, backlogs) for app in module.APPS
}
_BUSY_MS, _QUIET_MS = 8_000, 10_000  # After the past: new work, then only what has become due.
_RUN_MS_MAX = 300_000


class Plan(NamedTuple):
    seed: int
    nodes: int
    past: str
    skew: int  # Between the fastest and the slowest clock; resp.md allows under 500 ms.
    groups: str
    purge_s: int
    apps: str


def draw(seed):
    """Leave most applications out, since the traffic of one can wake what another awaits."""
    random = Random(seed)
    apps = random.sample(list(APPS), 5)
    if "flushes" in apps:  # It would delete the others' keys.
        apps = [name for name in apps if name == "flushes" or APPS[name] not in redis.APPS]
    return Plan(
        seed,
        nodes=random.choice((1, 3, 3, 3, 5)),
        past=PASTS[seed % len(PASTS)],
        skew=random.choice((0, 0, 20, 400)),
        groups=random.choice(("per-set", "per-set", "per-primary")),
        purge_s=random.choice((3_600, 3_600, 5)),
        apps=",".join(apps),
    )


class Run:
    """What one application sees of its run."""

    def __init__(self, stage, ledger, name):
        self.stage, self.ledger, self.now = stage, ledger, stage.now
        self.random = Random(f"{stage.seed} {name}")
        self.is_prepared, self.tasks = asyncio.Event(), []

    async def past(self):
        """Let the ring have its past, once all applications are here."""
        self.is_prepared.set()
        await self.stage.is_healthy.wait()

    async def sleep(self, least, most=None):
        await asyncio.sleep(self.random.uniform(least, most or least) / 1_000)

    def spawn(self, work):
        async def guarded():
            with suppress(RequestError):  # The ledger has it.
                await work

        self.tasks.append(asyncio.create_task(guarded()))
        return self.tasks[-1]

    def forever(self, step, pause=0):
        async def repeat():
            while True:
                try:
                    await step()
                    await self.sleep(pause)
                except RequestError:
                    await self.sleep(100)

        self.spawn(repeat())

    async def arrivals(self, act, gap, old=0):
        """Call `act(name, life_ms)` `old` times before the past, and then about every `gap`."""
        for number in range(old):
            await act(f"old{number}", self.random.randint(3_000, 15_000))
        await self.past()
        while (elapsed := self.now() - self.ledger.healthy) < _BUSY_MS:
            self.spawn(act(f"new{elapsed:.0f}", self.random.randint(1_000, 3_000)))
            await self.sleep(2, 2 * gap)

    @contextmanager
    def causes(self, kind, name, after=0, within=PROMPT, is_stored=True):
        """If the enclosed requests succeed, something must be seen `after` so many ms."""
        began, skew = self.now(), self.ledger.skew * (after > 0)
        yield
        first, last = began + after - skew, self.now() + after + skew
        self.ledger.expect(kind, name, Due(first, last, within, is_stored))

    def saw(self, kind, name):
        self.ledger.saw(kind, name, self.now())

    def poll(self, kind, look):
        """Note each name when `look` first returns it."""
        known = set()

        async def step():
            for name in sorted(set(await look()) - known):
                known.add(name)
                self.saw(kind, name)

        self.forever(step, POLL)


async def _direct(stage, ledger):
    runs = []
    # SQS's retention needs a head start, in which the others' data would expire.
    for name in sorted(stage.plan.apps.split(","), key=lambda name: name != "retention"):
        run = Run(stage, ledger, name)
        runs.append(run)
        run.spawn(APPS[name](run)).add_done_callback(lambda _, run=run: run.is_prepared.set())
        if name == "retention":
            await run.is_prepared.wait()
    for run in runs:
        await run.is_prepared.wait()
    ledger.troubled = stage.now()
    await getattr(stage, stage.plan.past)()
    await stage.recover()
    if stage.plan.past == "weekend":  # After a long stop, deletions by age wait for NTP.
        await asyncio.sleep(DOUBT_MS / 1_000)
    ledger.healthy = stage.now()
    stage.is_healthy.set()
    await asyncio.sleep((_BUSY_MS + _QUIET_MS) / 1_000)
    ledger.close(stage.now())
    for task in (task for run in runs for task in run.tasks):
        if not task.cancel():
            task.result()  # Raises an application's own error.


def play(plan):
    """Return the ledger of one run."""
    ledger, log = Ledger(plan.skew), BufferingHandler(10_000)
    with pytest.MonkeyPatch.context() as patch, uncollected():
        patch.setattr(logging.getLogger(), "handlers", [log])
        patch.setattr(running_node, "LuaProcesses", lambda loop, _: _Lua(loop, Gate()))
        patch.setattr(Endpoint, "write_eof", Endpoint.close)  # The kit has no half-close.
        if "backlog" in plan.apps:
            backlogs.slow_down(patch)
        stage = Stage(plan, Random(plan.seed))
        directing = stage.loop.create_task(_direct(stage, ledger))
        assert stage.loop.run(_RUN_MS_MAX, directing.done), "the ring did not recover"
        directing.result()
        logged = [log.format(each) for each in log.buffer if each.exc_info]
        for complaint in stage.complaints() + logged:
            ledger.check("node", "raised", complaint)
        stage.close()
    return ledger
