"""One imagined machine: what `anel.runtime` takes for the computer under it.

It outlives the lives of its node: its disk, its clock's error and its chance go on.
"""

import asyncio  # determinism: its types only, the loop is our own
from collections.abc import Coroutine
from functools import partial
from random import Random
from typing import Any, cast

import mmh3

from anel.env import Address
from anel.runtime.machine import MemorySync
from anel.runtime.net.sockets import Bound
from anel.simulation.world import EPOCH_US
from tests.kit.streams.disk import SimulatedDisk
from tests.kit.streams.network import Network, Port, ProtocolFactory


class SimulatedMachine:
    """`anel.runtime.machine.Machine` in the imagined world.

    Args:
        network: What it is connected to.
        host: Its name there.

    Attributes:
        skew_us: How far its wall clock is off.
        disk: Where its syncs go.
        loop: The world's loop, as this machine's programs see it.
    """

    def __init__(self, network: Network, host: str) -> None:
        self._network = network
        self._loop = network.loop
        seed = mmh3.hash64(host.encode(), network.seed & 0xFFFFFFFF, signed=False)[0]
        random = Random(seed)
        self.host = host
        self.host_name = ""
        self.boot_id = b""
        self.skew_us = 0
        self.draw = random.randbytes
        self.disk = SimulatedDisk(self._loop, Random(seed + 1))
        self.memory_sync: MemorySync | None = self.disk.sync
        self.loop = cast("asyncio.AbstractEventLoop", MachineLoop(network, host))

    def thread_times_ns(self) -> tuple[int, int]:
        """Return no time: simulated programs neither compute nor wait for a processor."""
        return 0, 0

    def now_ns(self) -> int:
        """Return the world's time."""
        return self._loop.now_ns

    uptime_ns = now_ns

    def wall_ns(self) -> int:
        """Tell this machine's wall clock, which may be off."""
        return (EPOCH_US + self.skew_us) * 1000 + self._loop.now_ns

    def bind(self, setting: str, address: Address) -> Bound:
        """Take an address of this machine, which has one host."""
        port = self._network.bind(setting, (self.host, address[1]))
        return cast("Bound", port)  # It does what the shell asks of a bound socket.


class MachineLoop:
    """The world's loop as one machine's programs see it: they connect from this machine.

    It has what the runtime's shell uses, and nothing more.
    """

    def __init__(self, network: Network, host: str) -> None:
        loop = network.loop
        self._network = network
        self._host = host
        self.time = loop.time
        self.call_soon = partial(self._call, loop.call_soon)
        self.create_future = loop.create_future

    def call_soon_threadsafe(self, *call: Any) -> asyncio.Handle:
        return self.call_soon(*call)

    def call_later(self, delay: float, *call: Any) -> asyncio.Handle:
        return self._call(partial(self._network.loop.call_later, delay), *call)

    def call_at(self, when: float, *call: Any) -> asyncio.Handle:
        return self._call(partial(self._network.loop.call_at, when), *call)

    def _call(self, schedule: Any, callback: Any, *arguments: Any) -> asyncio.Handle:
        """Schedule a callback, which then waits for the machine's processor, if it has one."""

        def run() -> None:
            if not handle.cancelled():
                callback(*arguments)

        def become_due() -> None:
            processor = self._network.processors.get(self._host)
            processor.run(run) if processor else run()

        handle = schedule(become_due)
        return handle

    def create_task[T](self, coroutine: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Run a coroutine."""
        return self._network.loop.create_task(coroutine)

    async def create_server(
        self, factory: ProtocolFactory, *, sock: Port, backlog: int = 0
    ) -> Port:
        """Accept on a bound port; what is given back can be closed, as asyncio's can."""
        del backlog  # The port has its own.
        sock.accept_with(factory)
        return sock

    async def create_connection(
        self, factory: ProtocolFactory, host: str, port: int
    ) -> tuple[asyncio.Transport, asyncio.Protocol]:
        """Connect to an address.

        Raises:
            ConnectionRefusedError: Nobody listens there.
        """
        end = await self._network.connect(self._host, (host, port), factory)
        return end, cast("asyncio.Protocol", end.get_protocol())
