"""What the clients of one node may take together, whatever door they came through.

Connections are bounded by the files that the process may open. The bytes that wait in buffers,
of requests that have not come whole and of answers that their clients do not read, are bounded
by a setting: past it the connection with most of them is closed. And clients that send large
requests are read a few at a time, so that a crowd of them leaves room for small ones.
"""

import asyncio
import logging
from collections import deque
from typing import Protocol

from anel.errors import AnelError, Overloaded
from anel.limits import CLIENT_BUFFER_BYTES_MAX, CLIENT_UPLOADS_PER_TURN

_log = logging.getLogger("anel.listener")


class Door(Protocol):
    """One door's port."""

    @property
    def connections(self) -> int:
        """How many clients are connected."""

    def make_room(self) -> bool:
        """Close an idle client for a new one; False when there is none."""


class Client(Protocol):
    """One client's connection.

    Attributes:
        is_weighed: Something waits there, as the quota knows.
    """

    is_weighed: bool

    @property
    def client(self) -> str:
        """The client's address, as people write it."""

    @property
    def buffer_bytes(self) -> int:
        """What waits there."""

    def relieve(self, reason: AnelError) -> None:
        """Close, so that buffers are free again; a client that reads is told why."""

    def read_on(self) -> None:
        """Go on with a large request."""


class ClientQuota:
    """Bounds over all doors of a node.

    Args:
        connections_max: As many clients are connected at once; None: any number.
        buffer_bytes_max: So much may wait in buffers.

    Attributes:
        doors: Those that share it.
        buffer_bytes: What waits in buffers.
        relieved: How many connections were closed for it.
    """

    def __init__(
        self,
        connections_max: int | None = None,
        buffer_bytes_max: int = CLIENT_BUFFER_BYTES_MAX,
    ) -> None:
        self._connections_max = connections_max
        self._buffer_bytes_max = buffer_bytes_max
        self._weights: dict[Client, int] = {}
        self._uploads: deque[Client] = deque()
        self.doors: list[Door] = []
        self.buffer_bytes = 0
        self.relieved = 0

    def has_room(self) -> bool:
        """Return whether one more client may connect, for whom an idle one may be closed."""
        return (
            self._connections_max is None
            or sum(door.connections for door in self.doors) < self._connections_max
            or any(door.make_room() for door in self.doors)
        )

    def weigh(self, connection: Client) -> None:
        """Note what waits at a connection, and close the heaviest ones if all is too much."""
        self._note(connection, connection.buffer_bytes)
        if self.buffer_bytes <= self._buffer_bytes_max:
            return
        for each in list(self._weights):  # Some have read meanwhile.
            self._note(each, each.buffer_bytes)
        while self.buffer_bytes > self._buffer_bytes_max:
            heaviest = max(self._weights, key=self._weights.__getitem__)
            weight = self._weights[heaviest]
            self._note(heaviest, 0)
            self.relieved += 1
            _log.warning(
                "client buffers full: closed client=%s with %d bytes buffered",
                heaviest.client,
                weight,
            )
            heaviest.relieve(
                Overloaded(
                    f"client buffers exceed {self._buffer_bytes_max} bytes "
                    "(limits.client_buffer_bytes) and this connection holds the most, "
                    f"{weight} bytes: closing it"
                )
            )

    def read_later(self, connection: Client, loop: asyncio.AbstractEventLoop) -> None:
        """Resume reading a connection in a later turn of the loop, after those before it."""
        if not self._uploads:
            loop.call_soon(self._read_on, loop)
        self._uploads.append(connection)

    def _read_on(self, loop: asyncio.AbstractEventLoop) -> None:
        for _ in range(min(len(self._uploads), CLIENT_UPLOADS_PER_TURN)):
            self._uploads.popleft().read_on()
        if self._uploads:
            loop.call_soon(self._read_on, loop)

    def forget(self, connection: Client) -> None:
        """A connection is gone."""
        self._note(connection, 0)

    def _note(self, connection: Client, weight: int) -> None:
        self.buffer_bytes += weight - self._weights.pop(connection, 0)
        if weight:
            self._weights[connection] = weight
        connection.is_weighed = weight > 0
