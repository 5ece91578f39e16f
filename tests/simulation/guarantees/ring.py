"""A healthy ring of whole nodes in virtual time, and the ways to run its clients concurrently."""

import asyncio
from contextlib import asynccontextmanager
from random import Random

from tests.simulation.liveness.run import Plan
from tests.simulation.liveness.stage import Stage

_LOOK_S = 0.1


class Ring(Stage):
    def __init__(self, seed, nodes):
        plan = Plan(seed, nodes, "fresh", skew=0, groups="per-set", purge_s=3_600, apps="")
        super().__init__(plan, Random(seed))
        self._last_node = None

    @asynccontextmanager
    async def connection(self, door, node=None):
        """Connect to a node; by default to a random one, other than that of the last connection."""
        if node is None:
            node = self.random.choice([n for n in self.living() if n != self._last_node])
        self._last_node, reader = node, asyncio.StreamReader()
        protocol = asyncio.StreamReaderProtocol(reader)
        end = await self.network.connect("client", self.address(node, door), lambda: protocol)
        try:
            yield reader, end.write
        finally:
            end.close()

    async def stay_down(self, seconds):
        """Stop all nodes, and start them again so much later. That time costs no computing."""
        for server in self.servers:
            await server.drain(0.5)
            server.stop()
        await asyncio.sleep(0.2)
        self._skipped_us += seconds * 10**6
        for node, machine in enumerate(self.machines):
            machine.skew_us += seconds * 10**6
            self.start(node)
        await self.recover()


async def together(count, work):
    """Run `work(0)` to `work(count - 1)` at once, and return their results."""
    return await asyncio.gather(*map(work, range(count)))


async def race(lead_ms, first, second):
    """Run two requests, the first one earlier by `lead_ms`, which may be negative."""

    async def after(delay_ms, request):
        await asyncio.sleep(max(delay_ms, 0) / 1_000)
        return await request

    return await asyncio.gather(after(-lead_ms, first), after(lead_ms, second))


@asynccontextmanager
async def meanwhile(count, step, pause_s=0):
    """Let so many clients repeat `step()` until the block ends, and await their last steps."""
    has_ended = False

    async def repeat(_):
        while not has_ended:
            await step()
            await asyncio.sleep(pause_s)

    running = asyncio.create_task(together(count, repeat))
    try:
        yield
    finally:
        has_ended = True
        await running


async def until(look, seconds=30):
    """Wait until `look()` gives something true."""
    async with asyncio.timeout(seconds):
        while not await look():
            await asyncio.sleep(_LOOK_S)
