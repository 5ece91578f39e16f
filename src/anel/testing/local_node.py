"""One node of a ring in this process: started, broken and mended from any thread."""

import asyncio
from collections.abc import Callable
from typing import Any

from msgspec.structs import asdict, replace

from anel.config import NodeConfig
from anel.env import Address, NodeId
from anel.errors import AnelError, NotReady
from anel.registry import DOORS, INTERNODE
from anel.runtime.machine import Machine
from anel.runtime.net.faults import NO_FAULTS
from anel.testing.between import WatchedServer
from anel.testing.log_tap import LogTap
from anel.testing.loop_thread import LoopThread

SERVING_SECONDS_MAX = 30.0
DRAIN_SECONDS_MAX = 3.0  # As a process has.
CHANGE_SECONDS_MAX = 120.0  # As long as a node may take to join or to leave.


class LocalNode:
    """A node that runs in a `LocalRing`.

    Attributes:
        index: Its place in `ring.nodes`.
        config: Its settings.
        server: The node itself, for tests that look inside; touch it on the ring's loop only.
    """

    def __init__(
        self,
        index: int,
        config: NodeConfig,
        thread: LoopThread,
        tap: LogTap,
        *,
        store: str,
        machine: Machine,
    ) -> None:
        self.index = index
        self.server = WatchedServer(
            config,
            thread.loop,
            store="memory" if store == "memory" else "rocks",
            machine=machine,
        )
        self.config = config
        self._thread = thread
        self._tap = tap
        self._is_paused = False

    def __repr__(self) -> str:
        return f"<node {self.index}: {self.state}, {self.url('resp')}>"

    @property
    def id(self) -> NodeId:
        """The node's name for life."""
        node = self.config.id
        assert node is not None
        return node

    @property
    def datacenter(self) -> str:
        """Where the node stands."""
        return self.config.datacenter

    @property
    def state(self) -> str:
        """`serving`, `starting`, `paused`, `stopped` or, for good, `left`."""
        if self.server.departure is not None:
            return "left"
        if not self.server.is_running:
            return "stopped"
        if self._is_paused:
            return "paused"
        return "serving" if self.server.is_serving else "starting"

    def address(self, door: str = "resp") -> Address:
        """Return where a door listens: (host, port), the same through all restarts."""
        address = self.config.address(door)
        assert address is not None
        return address

    def url(self, door: str = "resp") -> str:
        """Write where a door listens as a URL."""
        address = "{}:{}".format(*self.address(door))
        return f"tcp://{address}" if door == INTERNODE else DOORS[door].url(address)

    def log_lines(self) -> list[str]:
        """Return the node's last log lines, oldest first."""
        return self._tap.lines(self.index)

    def kill(self) -> None:
        """End the node as `kill -9` would: no flush, no goodbye. Nothing happens if it is."""
        self._is_paused = False
        self._call(self.server.kill)

    def stop(self) -> None:
        """End the node in order: what is under way ends, all is on disk. Or nothing happens.

        Raises:
            AnelError: Its last writes could not be put on disk.
        """
        if self.server.is_running:
            self.resume()
            self._thread.wait(self._drain())
            self._call(self.server.stop)

    async def _drain(self) -> None:
        self._tap.set_node(self.index)
        await self.server.drain(DRAIN_SECONDS_MAX)

    def start(self) -> None:
        """Start a stopped node; returns when it serves.

        Raises:
            AnelError: It cannot start, or does not serve in time.
        """
        self._thread.wait(self.begin())

    def pause(self) -> None:
        """Be silent with all connections open, as a stopped process would."""
        self._is_paused = True
        self._call(self.server.pause)

    def resume(self) -> None:
        """Go on after `pause`."""
        self._is_paused = False
        self._call(self.server.resume)

    def leave(self) -> None:
        """Hand over all that it holds and leave the ring for good; returns once it has.

        Raises:
            AnelError: It is the last one that holds rows, or could not leave in time.
        """
        self._thread.wait(self._leave())
        if not self._thread.until(lambda: not self.server.is_running, CHANGE_SECONDS_MAX):
            raise NotReady(f"node {self.index} has not left; its log_lines() may say why")

    async def _leave(self) -> None:
        outcome: asyncio.Future[AnelError | None] = self._thread.loop.create_future()
        self.server.node.change_requests.leave(self.id, outcome.set_result)
        refusal = await outcome
        if refusal is not None:
            raise refusal

    def suffer(self, **changes: Any) -> None:
        """Change what it suffers (`anel.runtime.net.faults.Faults`); lasts through restarts."""
        faults = replace(self.server.faults, **changes)
        if faults != self.server.faults:
            self._call(lambda: self.server.suffer(faults))

    def recover(self) -> None:
        """Suffer nothing any more."""
        was_full = self.server.faults.full_disk
        self.suffer(**asdict(NO_FAULTS))
        if was_full:  # It refuses writes until it is started again.
            self.kill()
            self.start()

    def _call(self, function: Callable[[], None]) -> None:
        def set_node() -> None:
            # What is set going here, such as callbacks that were held back, is the node's too.
            self._tap.set_node(self.index)
            function()

        self._thread.call(set_node)

    async def begin(self) -> None:
        """Start on the ring's loop, in a task of its own."""
        if self.server.is_running:
            return
        self._tap.set_node(self.index)
        await self.server.start()
        try:
            await self.server.serving(SERVING_SECONDS_MAX)
        except TimeoutError as error:
            raise NotReady(
                f"node {self.index} does not serve after {SERVING_SECONDS_MAX:.0f} s; "
                "its log_lines() may say why"
            ) from error
        if self.server.departure is not None:
            raise NotReady(f"node {self.index} does not serve: {self.server.departure.text}")
