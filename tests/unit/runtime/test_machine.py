"""A node takes clocks, chance and ports from its machine, and from nowhere else."""

import asyncio
import socket
import time
from pathlib import Path

from anel.config import NodeConfig
from anel.env import Address
from anel.runtime.machine import THIS_MACHINE, MemorySync, RealMachine
from anel.runtime.server import NodeServer


class OddMachine(RealMachine):
    """A machine whose clocks and chance are plain to see."""

    def __init__(self) -> None:
        super().__init__()
        self.bound: list[str] = []
        self.now_ns = lambda: 7
        self.wall_ns = lambda: 9_000
        self.draw = bytes
        self.memory_sync: MemorySync | None = None

    def bind(self, setting: str, address: Address) -> socket.socket:
        self.bound.append(setting)
        return super().bind(setting, address)


def test_this_machines_clocks_are_the_processs_own() -> None:
    assert THIS_MACHINE.now_ns is time.monotonic_ns
    assert THIS_MACHINE.wall_ns is time.time_ns
    assert THIS_MACHINE.memory_sync is None


def test_a_node_in_memory_uses_its_machine_and_leaves_no_file(
    tmp_path: Path, loop: asyncio.AbstractEventLoop
) -> None:
    machine = OddMachine()
    listen = {"resp": "127.0.0.1:0", "internode": "127.0.0.1:0"}
    config = NodeConfig(data=str(tmp_path / "node"), listen=listen)
    server = NodeServer(config, loop, store="memory", machine=machine)

    async def scenario() -> None:
        await server.start()
        assert (server.running.env.now_ns(), server.running.env.wall_us()) == (7, 9)
        assert machine.bound == ["listen.internode", "listen.resp"]
        first = server.node.settings
        assert (first.node, first.generation) == (bytes(16), 1), "its id was drawn"
        server.kill()
        await server.start()
        assert server.node.settings.node == first.node
        assert server.node.settings.generation == 2
        server.stop()
        await asyncio.sleep(0.01)

    loop.run_until_complete(scenario())
    assert not (tmp_path / "node").exists()
