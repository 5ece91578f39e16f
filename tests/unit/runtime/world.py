"""Two or more real transports on one loop, with the least of a node behind each."""

import asyncio
from collections.abc import Awaitable, Callable
from random import Random

from msgspec.structs import replace

from anel.env import Address, NodeId
from anel.internode.handshake import Hello
from anel.runtime.env import RuntimeEnv
from anel.runtime.net.certificates import NodeGuard
from anel.runtime.net.sockets import address_of, bind
from anel.runtime.net.transport import Transport

WALL_US = 10**15
TIMEOUT_S = 60.0  # Far above what is needed: machines that test are slow and shared.


class FakeClock:
    """A clock that the test sets."""

    def __init__(self) -> None:
        self.last_us = WALL_US
        self.merged: list[int] = []
        self.wall_us = 0
        self.merged_walls: list[int] = []
        self.believes = True

    def for_frame(self) -> tuple[int, int]:
        return self.last_us, self.wall_us

    def merge(self, peer_us: int, peer_wall_us: int) -> bool:
        self.merged.append(peer_us)
        self.merged_walls.append(peer_wall_us)
        return self.believes


class Peer:
    """A transport and what it told its node."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        index: int,
        generation: int = 1,
        guard: NodeGuard | None = None,
    ) -> None:
        self.id = NodeId(bytes([index]) * 16)
        self.clock = FakeClock()
        self.received: list[tuple[NodeId, bytes]] = []
        self.up: list[NodeId] = []
        self.down: list[NodeId] = []
        self.address: Address = ("127.0.0.1", 0)
        self.hello = Hello(
            cluster_name="anel",
            ring_id=b"",
            node_id=self.id,
            generation=generation,
            process=Random(index * 1000 + generation).randbytes(8),
            host="127.0.0.1",
            port=1,
            clock_us=WALL_US,
            release="test",
        )
        self.transport = Transport(loop, lambda: self.hello, Random(index), guard)
        self.env = RuntimeEnv(loop, self.transport)

    async def start(self, port: int = 0, **changes: object) -> None:
        taken = bind("listen.internode", ("127.0.0.1", port))
        self.address = address_of(taken)
        await self.transport.start(self, taken)
        self.set_hello(port=self.address[1], **changes)

    def set_hello(self, **changes: object) -> None:
        self.hello = replace(self.hello, **changes)

    def receive(self, peer: NodeId, message: bytes) -> None:
        self.received.append((peer, message))

    def link_up(self, peer: NodeId, address: Address) -> None:
        assert address[1] > 1
        self.up.append(peer)

    def link_down(self, peer: NodeId) -> None:
        self.down.append(peer)


type MakePeer = Callable[..., Awaitable[Peer]]


async def until(condition: Callable[[], object]) -> None:
    """Wait for something that must happen soon."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + TIMEOUT_S
    while not condition():
        assert loop.time() < deadline, "it did not happen in time"
        await asyncio.sleep(0.001)
