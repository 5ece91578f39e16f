"""The second connection of a link, which carries its bulk data (`anel.internode.lanes`).

It is dialled to the same port when the first bulk message is queued, and ends with the link. If it
breaks, it breaks the link, so that the node learns that messages were lost. If the dial fails,
bulk messages go on the main connection after all others.
"""

from collections import deque
from typing import Protocol

from msgspec.structs import replace

from anel.errors import PeerRefused
from anel.internode.handshake import Hello, Lane, Refusal
from anel.limits import FRAME_TARGET_BYTES
from anel.runtime.net.link import Dialled, DialOwner


class LaneOwner(Protocol):
    """The part of `anel.runtime.net.transport.Transport` that a bulk lane needs."""

    dialled: dict[Dialled, None]

    def own_hello(self) -> Hello: ...

    def dial_for(self, owner: DialOwner, main: Dialled) -> Dialled: ...

    def connected(self, connection: Dialled) -> None: ...

    def check_user(self, connection: Dialled) -> None: ...

    def refused(self, connection: Dialled, refusal: Refusal) -> None: ...

    def writable(self, connection: Dialled) -> None: ...


class BulkLane:
    """The bulk messages that wait for one peer, and the connection that takes them."""

    __slots__ = ("_dial", "_main", "_outlet", "_owner", "queue", "queued_bytes")

    def __init__(self, owner: LaneOwner) -> None:
        self._owner = owner
        self._main: Dialled | None = None
        self._dial: Dialled | None = None
        self._outlet: Dialled | None = None
        self.queue: deque[bytes] = deque()
        self.queued_bytes = 0

    def outlet(self, main: Dialled) -> Dialled | None:
        """Return the connection for bulk messages, or None while it is being dialled."""
        if self._main is None:
            self._main = main
            self._dial = self._owner.dial_for(self, main)
        return self._outlet

    def take_frame(self) -> list[bytes]:
        """Remove and return the messages of the next frame."""
        queue = self.queue
        messages = [queue.popleft()]
        size = len(messages[0]) + 4
        while queue and size + len(queue[0]) <= FRAME_TARGET_BYTES:
            messages.append(queue.popleft())
            size += len(messages[-1]) + 4
        self.queued_bytes -= size
        return messages

    def close(self) -> None:
        """Discard the queue and the connection, because the link has ended."""
        self.queue.clear()
        self.queued_bytes = 0
        self.disconnect()

    def disconnect(self) -> None:
        """Close the connection, and keep the queue for the next link."""
        dial, self._dial, self._main, self._outlet = self._dial, None, None, None
        if dial is not None:
            dial.abandon()

    def detach(self, main: Dialled) -> list[Dialled]:
        """Use the main connection from now on, and hand over the lane's own if it is open."""
        own = [self._dial] if self._dial is not None and self._dial is self._outlet else []
        if own:
            self._dial = None
        self.disconnect()
        self._main = self._outlet = main
        return own

    # Called by its connection; see `DialOwner`.

    def own_hello(self) -> Hello:
        return replace(self._owner.own_hello(), lane=Lane.BULK)

    def connected(self, connection: Dialled) -> None:
        self._owner.connected(connection)

    def answered(self, connection: Dialled, hello: Hello) -> None:
        assert self._main is not None
        self._owner.check_user(connection)
        if hello.process != self._main.process:
            raise PeerRefused("the peer has restarted")
        self._outlet = connection
        self.writable(connection)

    def refused(self, connection: Dialled, refusal: Refusal) -> None:
        self._owner.refused(connection, refusal)

    def writable(self, connection: Dialled) -> None:
        if connection is self._dial and self._main is not None:
            self._owner.writable(self._main)

    def lost(self, connection: Dialled) -> None:
        self._owner.dialled.pop(connection, None)
        if connection is not self._dial or self._main is None:
            return
        if connection is self._outlet:
            self._main.abort()
        else:
            self._outlet = self._main
            self._owner.writable(self._main)
