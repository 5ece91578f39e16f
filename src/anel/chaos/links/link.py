"""A client's connection to one node, which fails over to the next node."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from anel.env import Address

type Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class Failed(Exception):  # noqa: N818 - What a client is told, not a fault of its own.
    """A request failed in a way that the injected faults can explain.

    Attributes:
        name: A short, stable description, by which failures are counted.
        is_nothing_done: Whether the request certainly had no effect, and will have none.
    """

    def __init__(self, name: str, *, is_nothing_done: bool = False) -> None:
        super().__init__(name)
        self.name = name
        self.is_nothing_done = is_nothing_done


class Unexpected(Failed):
    """A node gave an error that no fault explains, and that would stop a real client."""


class Link:
    """A connection that carries one request at a time.

    Args:
        doors: The address of each node; entries change as nodes are replaced.
        home: The index in `doors` of the node to connect to first.
    """

    timeout_s = 10.0  # Longer than a node's own timeout, so that its error arrives.

    def __init__(self, doors: Sequence[Address], home: int = 0) -> None:
        self._doors = doors
        self.place = self._home = home % len(doors)
        self._is_due_home = False
        self._holds_state = False  # The next request needs this same connection.
        self._streams: Streams | None = None

    def go_home(self) -> None:
        """Reconnect to the home node soon, as drivers do, so that a recovered node is used."""
        self._is_due_home = True

    def close(self) -> None:
        """Close the connection; the next request opens another."""
        streams, self._streams, self._holds_state = self._streams, None, False
        if streams is not None:
            streams[1].close()

    @asynccontextmanager
    async def _exchange(self, timeout_s: float | None = None) -> AsyncIterator[Streams]:
        """Lend the connection for one request, and move to the next node if that fails."""
        timeout_s = timeout_s or self.timeout_s
        if self._is_due_home and not self._holds_state:
            self._is_due_home = False
            if self.place != self._home:
                self.close()
                self.place = self._home
        try:
            async with asyncio.timeout(timeout_s):
                if self._streams is None:
                    self._streams = await asyncio.open_connection(*self._doors[self.place])
                    await self._greet(self._streams)
                yield self._streams
        except (Failed, OSError, EOFError) as error:
            self.close()
            self.place = (self.place + 1) % len(self._doors)
            if isinstance(error, Failed):
                raise
            if isinstance(error, ConnectionRefusedError):
                raise Failed("no connection", is_nothing_done=True) from error
            is_late = isinstance(error, TimeoutError)
            raise Failed(f"no answer in {timeout_s:.0f} s" if is_late else "cut off") from error

    async def _greet(self, streams: Streams) -> None:
        """Perform the protocol's handshake on a new connection."""
